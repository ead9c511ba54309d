package knowledge

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// StoppedGuests reports whether a boot has stopped all its VMs in a shutdown. The agent ends before the guests do, so
// its final heartbeat still lists them. The helper outlives them, and its last list must be complete and empty.
//
// Every store must show that list: one that missed it may also have a guest's last writes pending. And the list must be
// newer than all of the agent's, because a helper may have been stopped long before, while the host was empty (P1).
func (h *Host) StoppedGuests(boot haven.BootID) bool {
	var agentListed, helperListed time.Duration // the host's uptime at the agent's newest list and the helper's oldest
	announced := false
	for i := range h.Observed.Heartbeats {
		switch b := &h.Observed.Heartbeats[i]; {
		case h.ofEndedBoot(b):
		case b.Boot != boot: // The host has booted again.
			return false
		case b.Uptime == 0: // The list cannot be dated.
			return false
		case b.ByAgent:
			announced = announced || b.Final
			agentListed = max(agentListed, b.Uptime)
		case !b.Complete || len(b.VMs) > 0:
			return false
		case helperListed == 0 || b.Uptime < helperListed:
			helperListed = b.Uptime
		}
	}
	return announced && helperListed > agentListed
}

// staysEmpty reports whether a boot is known to have had no VM since it stopped its guests. A store must have shown
// just now that the host has written nothing else.
func (h *Host) staysEmpty(boot haven.BootID) bool {
	return h.Verdict == haven.VerdictShutdown && h.HeartbeatsStopped() && h.StoppedGuests(boot)
}

// HadVMAtEnd reports whether the last complete list of a boot has a VM, be that a heartbeat or a report. It is for a
// boot that has died, and says nothing about the time after that list.
func (h *Host) HadVMAtEnd(boot haven.BootID, vm haven.VMID) haven.Tri {
	var last *Heartbeat
	for i := range h.Observed.Heartbeats {
		b := &h.Observed.Heartbeats[i]
		if b.Boot == boot && b.Complete && (last == nil || b.Uptime > last.Uptime) {
			last = b
		}
	}
	reported := h.RawInventory.Boot == boot && h.RawInventory.Complete
	switch {
	case last != nil && (!reported || last.Listed.Latest.After(h.Observed.ReportAt)):
		return haven.TriOf(slices.Contains(last.VMs, vm))
	case reported:
		return h.RawInventory.Has(vm)
	}
	return haven.Unknown
}
