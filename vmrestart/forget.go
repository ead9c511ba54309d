package vmrestart

import (
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// maxForgotten limits JournalState.Forgotten. An order that has left that list too is still not carried out, because
// the master does not confirm it (P1).
const maxForgotten = 256

// Forget removes finished orders and the marks of [Executor.Release] from the journal. The caller must have heard from
// the master, after each order was finished, that the VM no longer belongs to this host: until the ledger has an order's
// result, a repeated order must get the same one (P1).
//
// It also removes all that earlier boots have left, because their orders are refused anyway.
func (e *Executor) Forget(orders []haven.OrderReport, released []haven.VMID) error {
	if err := e.lock(); err != nil {
		return err
	}
	defer e.unlock()
	next := e.journal.clone()
	for _, report := range orders {
		r := next.VMs[report.VM]
		if r.Order.ID == report.Order && r.Status.Final() {
			delete(next.VMs, report.VM)
			next.Forgotten = append(next.Forgotten, ForgottenOrder{report.VM, r.Order.Term.Generation, r.Order.Epoch})
		}
	}
	next.Forgotten = next.Forgotten[max(0, len(next.Forgotten)-maxForgotten):]
	for _, id := range released {
		delete(next.Released, id)
	}
	maps.DeleteFunc(next.VMs, func(_ haven.VMID, r OrderRecord) bool { return r.Order.TargetBoot != e.cfg.Boot })
	maps.DeleteFunc(next.Released, func(_ haven.VMID, boot haven.BootID) bool { return boot != e.cfg.Boot })
	if len(next.VMs) == len(e.journal.VMs) && len(next.Released) == len(e.journal.Released) {
		return nil
	}
	return e.save(next)
}

// hasForgotten reports whether an order, or a newer one for its VM, is among the forgotten ones.
func (s JournalState) hasForgotten(o haven.Order) bool {
	return slices.ContainsFunc(s.Forgotten, func(f ForgottenOrder) bool {
		return f.VM == o.VM && !isNewer(o, f.Generation, f.Epoch)
	})
}
