package recovery

import (
	"fmt"
	"strconv"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// firmwareKey names an earlier firmware state.
type firmwareKey struct {
	vm haven.VMID
	n  int
}

// watchFirmware notifies once in each term of a UEFI and TPM state that was replaced unexpectedly.
func (al *alerter) watchFirmware(s *ledger.State) {
	before := al.replacedFirmware
	al.replacedFirmware = map[firmwareKey]bool{}
	for _, id := range al.vmIDs {
		vm := s.VMs[id]
		for _, e := range vm.FirmwareHistory.States {
			if !e.Unresolved {
				continue
			}
			key := firmwareKey{id, e.N}
			al.replacedFirmware[key] = true
			if !before[key] {
				what, do := FirmwareWarning(vm, e)
				al.notice(Notice{Kind: "vm-firmware-replaced", Alarm: true, Host: e.Host, VM: id, DedupKey: strconv.Itoa(e.N), Text: what, Advice: do})
			}
		}
	}
}

// FirmwareWarning describes the unexpected replacement of a VM's UEFI and TPM state, and what an operator
// can do about it. e is the saved state from before the replacement.
func FirmwareWarning(vm *ledger.VM, e ledger.EarlierFirmware) (what, do string) {
	what = fmt.Sprintf("The UEFI and TPM state of %s was replaced. State %d is the one from %s", vm.Name, e.N, FirmwareOrigin(e))
	do = fmt.Sprintf("If the guest needs nothing from it, 'haven vm firmware discard' ends this warning. "+
		"To go back to it, shut the VM down and run: haven vm firmware restore %s %d", vmArgument(vm.Name), e.N)
	return what, do
}

// FirmwareOrigin says where an earlier state is from.
func FirmwareOrigin(e ledger.EarlierFirmware) string {
	host := string(e.Host)
	return map[ledger.FirmwareCause]string{
		ledger.FirmwareChanged:      "before a change by the guest",
		ledger.FirmwareStopped:      "a shutdown on " + host,
		ledger.FirmwareBackup:       "a restored backup of the ledger",
		ledger.FirmwareManualStart:  "before a start by hand on " + host,
		ledger.FirmwareNewTPM:       "before its TPM was reset or removed on " + host,
		ledger.FirmwareRemoved:      "before its definition lost UEFI and TPM",
		ledger.FirmwareLossAccepted: "before a start with --accept-firmware-loss",
		ledger.FirmwareRestored:     "before a restore",
	}[e.Cause]
}

// arrivedLive reports whether a VM came to a host by a live migration, which brings its UEFI and TPM state
// along. libvirt's state reason "migrated" is overwritten if the VM is paused afterwards, so the ledger's
// Migrating flag counts too.
func (vl *vmLocator) arrivedLive(vm *ledger.VM, host haven.HostID) bool {
	info, _ := vl.inventories.lastAnswer(host).Find(vm.ID)
	return isMigratedCopy(vm, info)
}

// isMigratedCopy reports whether a copy of a VM came by a live migration, and was not booted where it is.
func isMigratedCopy(vm *ledger.VM, info haven.VMInfo) bool {
	switch {
	case vm.Desired != ledger.DesiredRunning:
		return false
	case info.Reason == "migrated":
		return true
	}
	return vm.Migrating && info.Reason != "booted"
}
