package master

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// FirmwareDigest returns the digest of a sealed state. It fails if no gossip key opens it.
func (ac *Actions) FirmwareDigest(vm haven.VMID, sealed []byte) (string, error) {
	keys := ac.d.Orders.FirmwareKeys()
	state, err := keys.Open(vm, sealed)
	if err != nil {
		return "", err
	}
	return keys.Digest(vm, state), nil
}

// ServeRestoreFirmware serves a host after an operator has restored an earlier firmware state of one of its VMs.
// If q.N is 0, it returns the state that the host must write, and the number of that restore. It verifies its
// leadership first, because the host will overwrite its files. Otherwise it records the host's result of restore q.N.
func (ac *Actions) ServeRestoreFirmware(ctx context.Context, from haven.HostID, q peer.FirmwareRestoreReport) (pending peer.PendingFirmware, err error) {
	leading := ac.d.Consensus.Leading()
	if leading == nil {
		return pending, haven.ErrNotMaster
	}
	if q.N != 0 {
		return pending, ac.d.Consensus.Propose(ctx, ledger.ReportFirmwareRestore{VM: q.VM, Host: from, N: q.N, Problem: q.Problem})
	}
	if err := ac.d.Consensus.VerifyLeadership(ctx, leading); err != nil {
		return pending, err
	}
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[q.VM]; vm != nil && vm.AwaitsFirmwareOn(from) {
			restore := vm.FirmwareHistory.Restore
			pending = peer.PendingFirmware{N: restore.N, Data: vm.Firmware.Data, Problem: restore.Problem}
		}
	})
	return pending, nil
}
