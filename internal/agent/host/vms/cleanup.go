package vms

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// OwnersFunc asks the master to whom some VMs belong.
type OwnersFunc func(ctx context.Context, q peer.OwnersRequest) (peer.Owners, error)

// cleanJournalEvery is about how long the order of a VM that has left stays in the journal and in every report.
const cleanJournalEvery = time.Minute

// RunJournalCleanup removes the VMs that have left this host from the order journal, until ctx ends.
func (od *Orders) RunJournalCleanup(ctx context.Context) {
	for sleep.For(ctx, cleanJournalEvery) {
		inv, _, _, _ := od.d.Inventory.Get()
		if err := od.cleanJournal(ctx, inv); err != nil {
			od.d.Log.Debug("cannot clean up the order journal; trying again later", "error", err)
		}
	}
}

// cleanJournal forgets the orders and stop marks of the VMs that this host neither has nor owns.
func (od *Orders) cleanJournal(ctx context.Context, inv haven.Inventory) error {
	if !inv.Complete {
		return nil
	}
	orders, _ := od.d.Executor.Reports()
	orders = slices.DeleteFunc(orders, func(r haven.OrderReport) bool { return !r.Status.Final() })
	released := od.d.Executor.Released()
	ids := slices.Clone(released)
	for _, r := range orders {
		ids = append(ids, r.VM)
	}
	owners, err := od.d.ownersOf(ctx, inv, ids)
	if err != nil {
		return err
	}
	mayBeHere := func(id haven.VMID) bool { return owners[id] == od.d.Host }
	orders = slices.DeleteFunc(orders, func(r haven.OrderReport) bool { return mayBeHere(r.VM) })
	return od.d.Executor.Forget(orders, slices.DeleteFunc(released, mayBeHere))
}

// ownersOf returns the hosts of those VMs that still exist. That is this host for the VMs of its inventory, and the
// master is asked only about the others.
func (d *Deps) ownersOf(ctx context.Context, inv haven.Inventory, ids []haven.VMID) (map[haven.VMID]haven.HostID, error) {
	owners := map[haven.VMID]haven.HostID{}
	var unlisted []haven.VMID
	for _, id := range ids {
		if _, listed := inv.Find(id); listed {
			owners[id] = d.Host
		} else {
			unlisted = append(unlisted, id)
		}
	}
	for some := range slices.Chunk(unlisted, peer.MaxOwnersVMs) {
		ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
		answer, err := d.Owners(ctx, peer.OwnersRequest{VMs: some})
		cancel()
		if err != nil {
			return nil, err
		}
		maps.Copy(owners, answer.Hosts)
	}
	return owners, nil
}
