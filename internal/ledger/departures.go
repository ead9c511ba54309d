package ledger

import "github.com/haven-ha/haven"

// MayHaveEvictedBefore reports whether a list is full, and a VM's departure is the oldest of its entries that the
// ledger can place. Older ones, as of unprotected VMs, may be just as recent. What happened just before may then be
// no longer listed.
func (s *State) MayHaveEvictedBefore(d haven.Departures, id haven.VMID) bool {
	if !d.Full() || !d.Has(id) {
		return false
	}
	older := d.OlderThan(id)
	for _, vm := range s.VMs {
		arrived := vm.Migration != nil && older.HasArrival(vm.ID, vm.Migration.N)
		if arrived || older.Has(vm.ID) {
			return false
		}
	}
	return true
}
