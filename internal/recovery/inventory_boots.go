package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// helperGrace is how long a new master waits for the helpers of hosts that run without their
// agents. It must first see their heartbeats advance, or stop.
const helperGrace = 30 * time.Second

// helperList is the VM list of a boot that has not registered.
type helperList struct {
	boot haven.BootID
	vms  []haven.VMID
}

// unregisteredVMs returns the VMs of a host that has rebooted and runs without its agent. Somebody
// started them by hand, and the host's helper listed them (P1). They count as running until the
// host is confirmed off (P2). known is false while this master may not have read the list yet.
func (ic *inventoryCache) unregisteredVMs(s *ledger.State, host haven.HostID) (vms []haven.VMID, known bool) {
	h := s.Hosts[host]
	if !h.ConfirmedOff() || ic.in.Hosts[host].Connected {
		delete(ic.helperLists, host)
		return nil, true
	}
	if boot, vms := ic.known(h).CurrentList(); h.Unregistered(boot) {
		vms = slices.Concat(vms, ic.known(h).ListedNowIn(boot)) // Its agent may have announced a deferred start.
		slices.Sort(vms)
		vms = slices.Compact(vms)
		ic.helperLists[host] = helperList{boot, vms}
		return vms, true
	}
	if slices.Contains(h.OffBoots, ic.helperLists[host].boot) {
		ic.helperLists[host] = helperList{}
	}
	left := helperGrace - ic.now.Sub(ic.firstStep)
	if left <= 0 || !ic.helperMayList(h) {
		return ic.startedByHand(h), true
	}
	ic.handOver(s)
	ic.addTimer(Timer{Kind: TimerHelperList, Host: host}, left)
	return nil, false
}

// helperMayList reports whether a host that is confirmed off may be running in a new boot, with a list of VMs that
// this master has never read.
func (ic *inventoryCache) helperMayList(h *ledger.Host) bool {
	_, read := ic.helperLists[h.ID]
	rebooted := h.Proof != nil && h.Proof.Kind == haven.ProofReboot
	return rebooted && !read && !ic.known(h).HeartbeatsStopped()
}

// listingBoot returns the boot whose heartbeats can show that a host lacks a VM. After a reboot that
// is the new one, unless the ledger ties the VM to the old one, which then needs a proof (P1).
func (sc *stepContext) listingBoot(s *ledger.State, vm *ledger.VM, h *ledger.Host) haven.BootID {
	if sc.in.Hosts[h.ID].Rebooted && s.WhyMustConfirm(vm, h) == "" {
		return sc.known(h).ListingBoot()
	}
	return h.Boot
}

// startedByHand returns the VMs that a host last had in boots that never registered, from this
// master's memory and from heartbeats that may have stopped under an earlier master.
func (ic *inventoryCache) startedByHand(h *ledger.Host) []haven.VMID {
	vms, k := ic.helperLists[h.ID].vms, ic.known(h)
	for _, boot := range OpenBoots(k) {
		vms = slices.Concat(vms, k.ListedIn(boot))
	}
	return vms
}

// OpenBoots returns, sorted, a host's boots that wrote heartbeats, never registered and are not
// confirmed off. It returns nil unless the host's registered boot has ended.
func OpenBoots(k *knowledge.Host) []haven.BootID {
	if !k.Ledger.ConfirmedOff() {
		return nil
	}
	return slices.DeleteFunc(k.UnregisteredBoots(), func(boot haven.BootID) bool { return slices.Contains(k.Ledger.OffBoots, boot) })
}
