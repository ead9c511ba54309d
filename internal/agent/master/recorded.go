package master

import (
	"context"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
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

// recordedLists caches each host's list of recorded VMs, which goes with every answer to a report. The zero value is
// ready for concurrent use.
type recordedLists struct {
	mu     sync.Mutex
	byHost map[haven.HostID]recordedList
}

// recordedList is a result of recordedOn, which is never modified. sha is empty for an empty list.
type recordedList struct {
	from recordedSource
	vms  []peer.RecordedVM
	sha  string
}

// recordedSource identifies the ledger and the inventory that a list was made from.
type recordedSource struct {
	generation   uint64
	at           ledger.Position
	inventorySHA string
	// listed is 0 while the master still lacks the inventory with that digest.
	listed int
}

// of returns the list of a report's host, and its digest.
func (rl *recordedLists) of(s *ledger.State, at ledger.Position, rep *evidence.HostReport) ([]peer.RecordedVM, string) {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	list := rl.byHost[rep.Host]
	from := recordedSource{s.Generation, at, rep.InventorySHA, len(rep.LastInventory.VMs)}
	if list.from == from {
		return list.vms, list.sha
	}
	list.from = from
	switch vms := recordedOn(s, rep.Host, rep.LastInventory); {
	case len(vms) == 0:
		list.vms, list.sha = nil, ""
	case !slices.Equal(vms, list.vms):
		list.vms, list.sha = vms, evidence.Fingerprint(vms)
	}
	if rl.byHost == nil {
		rl.byHost = map[haven.HostID]recordedList{}
	}
	rl.byHost[rep.Host] = list
	return list.vms, list.sha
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
			EndedBoots: peer.EndedBootsOf(recovery.LastBootsOfFormerHosts(s, vm)),
			Firmware:   vm.Facts.Needs.FirmwareState, FirmwareDigest: vm.Firmware.Digest,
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

// cancelDeferredStart keeps the host of an unprotected VM that is shut off from starting it because it has just booted.
func (op *vmOperation) cancelDeferredStart(ctx context.Context) error {
	if !op.info.Persistent || op.info.Manager != "" || op.sv.d.Ledger.Level() < ledger.RecordedLevel {
		return nil
	}
	q := peer.ShutDownRequest{VM: op.VM, Boot: op.inventory.Boot, Term: op.term.Term, StayOff: true, CancelOnly: true}
	_, err := op.sv.d.Peers.ShutDown.Call(ctx, op.Host, q)
	if refusedAsBusy(err) {
		return op.awaitStart()
	}
	return op.hostError(err)
}
