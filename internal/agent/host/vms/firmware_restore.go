package vms

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmwaresync"
	"github.com/haven-ha/haven/internal/api/peer"
)

const firmwareRestoreTimeout = 5 * time.Second

// restoreFirmware handles this host's stopped VMs for which an operator has restored an earlier firmware state in
// the ledger. It writes that state to the local files, so that "virsh start" uses it too.
func (od *Orders) restoreFirmware(ctx context.Context) {
	wanted := od.definitions.protectedVMs()
	if wanted == nil {
		return
	}
	for _, w := range *wanted {
		if !w.RestoreFirmware {
			continue
		}
		if err := od.restoreFirmwareOf(ctx, w.VM); err != nil {
			od.d.Log.Debug("cannot complete the restore of firmware state with the master", "vm", w.VM, "error", err)
		}
	}
}

func (od *Orders) restoreFirmwareOf(ctx context.Context, id haven.VMID) error {
	ctx, cancel := context.WithTimeout(ctx, firmwareRestoreTimeout)
	defer cancel()
	master, ok := od.d.Consensus.Master()
	if !ok {
		return haven.ErrNotMaster
	}
	pending, err := od.d.Peers.RestoreFirmware.Call(ctx, master, peer.FirmwareRestoreReport{VM: id})
	if err != nil || pending.N == 0 {
		return err
	}
	report := peer.FirmwareRestoreReport{VM: id, N: pending.N}
	if err := od.writeFirmware(ctx, id, pending.Data); err != nil {
		if report.Problem = firmwaresync.ProblemText(err); report.Problem == pending.Problem {
			return nil
		}
	}
	_, err = od.d.Peers.RestoreFirmware.Call(ctx, master, report)
	return err
}

func (od *Orders) writeFirmware(ctx context.Context, id haven.VMID, sealed []byte) error {
	state, err := od.FirmwareKeys().Open(id, sealed)
	if err != nil {
		return err
	}
	xml, err := od.d.Hypervisor.Definition(ctx, id)
	if err != nil {
		return err
	}
	here, err := od.d.Firmware.Locate(ctx, xml)
	if err != nil {
		return err
	}
	if state, err = state.For(id, here, xml); err != nil {
		return err
	}
	if inv, _, _, _ := od.d.Inventory.Get(); inv.Has(id) != haven.No {
		return fmt.Errorf("the VM may be running on %s", od.d.Host)
	}
	return od.d.Firmware.Restore(ctx, state, false)
}
