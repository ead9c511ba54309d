package operator

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// restoreFirmware makes an earlier UEFI and TPM state the one that a VM starts with next.
func (cm *Commands) restoreFirmware(ctx context.Context, c *api.Call, q client.Act) error {
	vm, earlier, err := cm.findFirmware(c.Path("vm"), q.FirmwareState)
	if err != nil {
		return err
	}
	name := plain.ShellQuote(vm.Name)
	switch {
	case vm.Phase == string(ledger.PhaseOwned) && vm.Desired == string(ledger.DesiredRunning):
		return api.Refused("%s is not stopped; first run: haven vm shutdown %s --wait", vm.Name, name)
	case vm.State == haven.VMShutOff && vm.Reason == "saved":
		return api.Refused("%s is saved, and would resume with the state in its memory image; resume it with 'haven vm start %s', and shut it down first", vm.Name, name)
	}
	digest, err := cm.d.Actions.FirmwareDigest(vm.VM, earlier.Copy.Data)
	if err != nil {
		return api.Refused("cannot restore state %d of %s: %s", earlier.N, vm.Name, err)
	}
	return cm.audit.commitAudited(ctx, ledger.RestoreFirmware{VM: vm.VM, N: earlier.N, Digest: digest})
}

// discardFirmware deletes an earlier UEFI and TPM state.
func (cm *Commands) discardFirmware(ctx context.Context, c *api.Call, q client.Act) error {
	vm, earlier, err := cm.findFirmware(c.Path("vm"), q.FirmwareState)
	if err != nil {
		return err
	}
	return cm.audit.commitAudited(ctx, ledger.DiscardFirmware{VM: vm.VM, N: earlier.N})
}

func (cm *Commands) findFirmware(name string, n int) (vm client.VM, earlier ledger.EarlierFirmware, err error) {
	if vm, err = cm.d.Views.FindVM(name); err != nil {
		return vm, earlier, err
	}
	found := false
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if known := s.VMs[vm.VM]; known != nil {
			earlier, found = known.FirmwareHistory.Find(n)
		}
	})
	if !found {
		err = api.Refused("%s has no earlier UEFI and TPM state %d; to list its states, run: haven vm firmware list %s", vm.Name, n, plain.ShellQuote(name))
	}
	return vm, earlier, err
}
