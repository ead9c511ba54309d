package views

import (
	"bytes"
	"fmt"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// describeFirmware adds a VM's earlier UEFI and TPM states to its view.
func describeFirmware(v *client.VM, vm *ledger.VM) {
	for _, e := range vm.FirmwareHistory.States {
		v.FirmwareStates = append(v.FirmwareStates, client.FirmwareState{
			N: e.N, SavedAt: e.Copy.At, Cause: string(e.Cause), Text: recovery.FirmwareOrigin(e), Current: bytes.Equal(e.Copy.Data, vm.Firmware.Data),
		})
		if e.Unresolved && v.FirmwareWarning == "" {
			what, do := recovery.FirmwareWarning(vm, e)
			v.FirmwareWarning = what + ". " + do
		}
	}
	if r := vm.FirmwareHistory.Restore; vm.RestoresFirmware() {
		v.FirmwareRestore = &client.FirmwareRestore{N: r.N, Problem: r.Problem}
		v.FirmwareWarning = fmt.Sprintf("The restored UEFI and TPM state %d is not on %s yet, so do not start the VM with virsh", r.N, vm.LastHost)
		if r.Problem != "" {
			v.FirmwareWarning += ": " + r.Problem
		}
	}
}
