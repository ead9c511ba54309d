package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// protectWithin is how long a claim is kept for a running VM that is not in the ledger, to give Haven time
// to protect the VM.
const protectWithin = 10 * time.Second

// claimTracker ends claims that are no longer needed. A claim is the ledger's record that a host, the
// claimant, is starting a VM by hand. It prevents a second start elsewhere.
//
// libvirt marks a domain as active before it calls the hook that makes the claim. So if an inventory that
// was requested after the claim lacks the VM, that start is over, however slow it was.
type claimTracker struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator

	seen map[haven.VMID]seenClaim
}

// seenClaim records since when this master has known a claim.
type seenClaim struct {
	index uint64
	since time.Time
}

func (ct *claimTracker) step(s *ledger.State) {
	maps.DeleteFunc(ct.seen, func(id haven.VMID, c seenClaim) bool { return s.Claims[id].Index != c.index })
	for _, id := range slices.Sorted(maps.Keys(s.Claims)) {
		c := s.Claims[id]
		if _, known := ct.seen[id]; !known {
			ct.seen[id] = seenClaim{c.Index, ct.now}
		}
		switch {
		case s.ClaimOn(id).Host == "": // Its host has failed, perhaps after the guest began to run.
			ct.propose(ledger.EndClaim{VM: id, Index: c.Index, Ran: true})
		case ct.ended(s, c):
			info, _ := ct.inventory(c).Find(id)
			ct.propose(ledger.EndClaim{VM: id, Index: c.Index, Ran: ranAfterStart(info), Saved: info.Reason == "saved"})
		}
	}
}

// inventory returns the claimant's inventory from after the claim, or an incomplete one.
func (ct *claimTracker) inventory(c ledger.Claim) haven.Inventory {
	if !ct.in.Hosts[c.Host].Connected {
		return haven.Inventory{}
	}
	since := ct.seen[c.VM].since
	answered, _ := ct.inventories.lastAnswer(c.Host).Find(c.VM)
	if reported, _ := ct.currentInventory(c.Host).Find(c.VM); reported.State != answered.State {
		since = later(since, ct.now.Add(-queryEvery)) // The answer may be outdated.
		ct.wake(queryEvery)
	}
	if inv, ok := ct.inventories.query(c.Host, since); ok && inv.Boot == c.Boot {
		return inv
	}
	return haven.Inventory{}
}

// ended reports whether a claim can be dropped: the start has failed, or the VM runs and the master knows
// that without the claim.
func (ct *claimTracker) ended(s *ledger.State, c ledger.Claim) bool {
	has := ct.inventory(c).Has(c.VM)
	if has != haven.Yes || ct.currentInventory(c.Host).Has(c.VM) != haven.Yes {
		return has == haven.No
	}
	if info, _ := ct.inventory(c).Find(c.VM); info.Reason == "starting-up" { // The start can still fail.
		return false
	}
	if vm := s.VMs[c.VM]; vm != nil {
		return mayRun(s, vm) && vm.Owner == c.Host
	}
	return ct.now.Sub(ct.seen[c.VM].since) > protectWithin
}

// ranAfterStart reports whether a VM's state after a start shows that its guest has run. A start that fails or is
// refused leaves the reason "failed".
func ranAfterStart(info haven.VMInfo) bool {
	if info.State == haven.VMShutOff {
		return info.Reason != "failed" && info.Reason != ""
	}
	return info.State != ""
}

// adoptIfStarted checks whether a stopped VM was started by hand on a host other than its owner, and now runs
// there. If so, it proposes that host as the new owner and returns true.
func (ct *claimTracker) adoptIfStarted(s *ledger.State, vm *ledger.VM) bool {
	c := s.ClaimOn(vm.ID)
	if c.Host == "" || c.Host == vm.Owner || !s.StoppedAndClaimedBy(vm, c.Host) {
		return false
	}
	if info, _ := ct.inventory(c).Find(vm.ID); info.State != haven.VMRunning {
		return false
	}
	ct.locations.adopt(s, vm, presence{present: []haven.HostID{c.Host}}, "now")
	return true
}
