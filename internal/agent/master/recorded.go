package master

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// copyDefinition reads the definition and facts of an unprotected VM from its host into d.
func (ac *Actions) copyDefinition(ctx context.Context, act recovery.CopyDefinition, d *recovery.Done) {
	answer, err := ac.d.Peers.CopyDefinition.Call(ctx, act.Host, act.VM)
	if err != nil {
		d.Err = err
		return
	}
	d.Err = ac.takeDefinition(answer, d)
}

// recordedOn returns the recorded VMs that belong to a host and are in its inventory.
func recordedOn(s *ledger.State, host haven.HostID, inv haven.Inventory) (all []peer.RecordedVM) {
	for i := range inv.VMs {
		vm := s.Recorded[inv.VMs[i].ID]
		if vm == nil || vm.Owner != host {
			continue
		}
		all = append(all, peer.RecordedVM{
			VM: vm.ID, Name: vm.Name, MayRunElsewhere: vm.MayRunElsewhere(),
			Firmware: vm.Facts.Needs.FirmwareState, FirmwareDigest: vm.Firmware.Digest,
		})
	}
	return all
}

// useStranded makes the ledger's copy of an unprotected VM the subject of the request, if the VM's host is lost. The
// ledger tracks the VM only once the request is committed, so a refusal changes nothing.
func (op *vmOperation) useStranded() error {
	var vm *ledger.VM
	op.sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		vm = s.Stranded(op.VM)
		if vm != nil && s.Recorded[op.VM] != nil {
			op.wasShutOff = s.Recorded[op.VM].IsStopped()
		}
	})
	if vm == nil || (vm.Owner == op.Host && op.info.Persistent) {
		return nil
	}
	err := op.check(func(s *ledger.State, in recovery.Input, cfg recovery.Config) error {
		return recovery.CheckStranded(s, in, cfg, op.VM)
	})
	if err != nil {
		return err
	}
	op.stranded = true
	op.inventory, op.info = haven.Inventory{}, haven.VMInfo{} // They may be of another host that has a definition.
	op.readRecord()
	return nil
}

// stateFor returns the state by which the request is decided.
func (op *vmOperation) stateFor(s *ledger.State) *ledger.State {
	if op.stranded {
		return s.WithStranded(op.VM)
	}
	return s
}
