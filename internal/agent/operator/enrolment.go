package operator

import (
	"cmp"
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// trackUnprotectedVM prepares the migration of an unprotected VM, which must be in the ledger while it moves. It checks
// that the VM can move, has its host disable the VM's autostart, and returns the command that adds the VM
// to the ledger. If that command is never committed, the host restores the autostart.
func (cm *Commands) trackUnprotectedVM(ctx context.Context, vm client.VM, q client.Act) (ledger.Command, error) {
	m := cm.d.Consensus.Leading()
	if m == nil {
		return nil, haven.ErrNotMaster
	}
	info, listed := cm.d.Evidence.LastInventoryOf(vm.Owner).Find(vm.VM)
	why := "it is not on any reachable host"
	if listed && (vm.State == haven.VMUnknown || vm.Reason == client.ReasonHeartbeat) {
		why = string(vm.Owner) + " does not report its state"
	} else if listed {
		why = recovery.WhyNotTrackable(info)
	}
	if why != "" {
		return nil, api.Refused("%s cannot move: %s", cmp.Or(vm.Name, string(vm.VM)), why)
	}
	ctx, cancel := context.WithTimeout(ctx, master.FetchTimeout)
	defer cancel()
	fetch, d := recovery.FetchDefinition{Host: vm.Owner, VM: vm.VM}, recovery.Done{}
	if cm.d.Actions.FetchDefinition(ctx, fetch, &d); d.Err != nil {
		return nil, d.Err
	}
	if d.Info.DefinitionSHA != d.Definition.SHA {
		return nil, api.Refused("the definition of %s is changing; try again", vm.Name)
	}
	unlisted := &ledger.VM{
		ID: vm.VM, Name: vm.Name, Owner: vm.Owner, OwnerBoot: d.Boot, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning,
		MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, Facts: d.Facts, Unprotected: true,
	}
	if err := cm.checkMove(ctx, vm.Name, vm.VM, unlisted, q); err != nil {
		return nil, err
	}
	record := fetch.Record(d, true)
	var err error
	record.Autostart, err = cm.d.Actions.DisableAutostart(ctx, m, recovery.DisableAutostart{Host: vm.Owner, VM: vm.VM})
	return record, err
}
