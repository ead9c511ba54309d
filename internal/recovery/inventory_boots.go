package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// helperGrace is how long a new master waits for the helpers of hosts that run without their
// agents. It must first see their heartbeats advance, or stop.
const helperGrace = 30 * time.Second

// unregisteredVMs returns the VMs of a host that has rebooted and runs without its agent. Somebody
// started them by hand, and the host's helper listed them (P1). They count as running until the
// host is confirmed off (P2). known is false while this master may not have read the list yet.
func (ic *inventoryCache) unregisteredVMs(s *ledger.State, host haven.HostID) (vms []haven.VMID, known bool) {
	h, view := s.Hosts[host], ic.in.Hosts[host]
	if !h.ConfirmedOff() || view.Connected {
		delete(ic.helperLists, host)
		return nil, true
	}
	if b := view.Heartbeat; b.Complete && h.Unregistered(b.Boot) {
		ic.helperLists[host] = b
		return b.VMs, true
	}
	if slices.Contains(h.OffBoots, ic.helperLists[host].Boot) {
		ic.helperLists[host] = HeartbeatList{}
	}
	_, known = ic.helperLists[host]
	left := helperGrace - ic.now.Sub(ic.firstStep)
	if known || h.Proof == nil || h.Proof.Kind != haven.ProofReboot || view.LastHeartbeats.Stopped || left <= 0 {
		return ic.startedByHand(s, h), true
	}
	ic.handOver(s)
	ic.addTimer(Timer{Kind: TimerHelperList, Host: host}, left)
	return nil, false
}

// listingBoot returns the boot whose heartbeats can show that a host lacks a VM. After a reboot that
// is the new one, unless the ledger ties the VM to the old one, which then needs a proof (P1).
func listingBoot(s *ledger.State, vm *ledger.VM, h *ledger.Host, view *HostView) haven.BootID {
	if view.Rebooted && s.WhyMustConfirm(vm, h) == "" {
		return view.Heartbeat.Boot
	}
	return h.Boot
}

// startedByHand returns the VMs that a host last had in boots that never registered, from this
// master's memory and from heartbeats that may have stopped under an earlier master.
func (ic *inventoryCache) startedByHand(s *ledger.State, h *ledger.Host) []haven.VMID {
	vms, beats := ic.helperLists[h.ID].VMs, ic.in.Hosts[h.ID].Heartbeat
	for _, boot := range OpenBoots(s, h, beats) {
		vms = slices.Concat(vms, beats.OtherBoots[boot])
	}
	return vms
}

// OpenBoots returns, sorted, a host's boots that wrote heartbeats, never registered and are not
// confirmed off. It returns nil unless the host's registered boot has ended and the ledger's
// level can record a proof for such boots.
func OpenBoots(s *ledger.State, h *ledger.Host, beats HeartbeatList) (open []haven.BootID) {
	for boot := range beats.OtherBoots {
		if s.Level >= ledger.OffBootsLevel && h.ConfirmedOff() && h.Unregistered(boot) && !slices.Contains(h.OffBoots, boot) {
			open = append(open, boot)
		}
	}
	slices.Sort(open)
	return open
}
