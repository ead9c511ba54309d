package knowledge

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Heartbeat is the last heartbeat of one writer on one store.
type Heartbeat struct {
	Store string
	Boot  haven.BootID
	// ByAgent is false for the helper. Only the agent lists the starts that it has begun.
	ByAgent bool

	VMs []haven.VMID
	// Complete is set if VMs lists all VMs. Truncated is set if they did not fit.
	Complete, Truncated bool
	// Listed is when VMs was true. Its earliest time is known only while the writer advances, from the third record
	// that the reader has seen.
	Listed Span
	// Uptime is the host's uptime before the writer's latest complete list, or 0. It orders the lists of one boot.
	Uptime time.Duration
	// AppearedAt is when the reader saw the record replace another. It is zero for a record that was there at the
	// first read, or after a gap in the reads.
	AppearedAt time.Time
	// Advancing is set if the writer may have written lately.
	Advancing bool

	// MayDepart is set if a listed VM may be migrating away.
	MayDepart bool
	// StoppingForIsolation is set if the agent wrote the list while it stopped its VMs because it is isolated.
	StoppingForIsolation bool
	// SeesMaster is set if the writer knew of a master.
	SeesMaster bool
	// Final is set if the store holds the record intact, and the agent wrote it at the end of a clean shutdown.
	Final bool
}

// Departure holds the outgoing migrations in one heartbeat, and when this agent first read it.
type Departure struct {
	VMs  haven.Departures
	Read time.Time
}

// current returns the best list that is complete and dated, or nil. That is the newest one, unless the agent is
// stopping its VMs: the helper does not know of those stops.
func (h *Host) current() (best *Heartbeat) {
	for i := range h.Observed.Heartbeats {
		b := &h.Observed.Heartbeats[i]
		switch {
		case !b.Complete || b.Listed.Earliest.IsZero():
		case best == nil:
			best = b
		case b.StoppingForIsolation != best.StoppingForIsolation:
			if b.StoppingForIsolation {
				best = b
			}
		case b.Listed.Earliest.After(best.Listed.Earliest):
			best = b
		}
	}
	return best
}

// final returns the last heartbeat of a boot that has shut down cleanly, or nil. It returns nil once the host is
// up again, because it may then have VMs that this heartbeat does not list (P1).
func (h *Host) final(boot haven.BootID) (found *Heartbeat) {
	shutDown := h.Verdict == haven.VerdictShutdown || h.ShutdownOverdue
	if !shutDown || h.current() != nil {
		return nil
	}
	for i := range h.Observed.Heartbeats {
		switch b := &h.Observed.Heartbeats[i]; {
		case b.Boot == boot && b.Final && b.Complete:
			found = b
		case b.Boot != boot && b.Advancing && !b.ByAgent:
			return nil
		}
	}
	return found
}

// ShutDownCleanly reports whether the registered boot has shut down and left a final list of its VMs.
func (h *Host) ShutDownCleanly() bool { return h.final(h.Ledger.Boot) != nil }

// CurrentList returns the boot and the VMs of the host's newest heartbeat that is complete and dated. The boot is
// empty if there is none, and the VMs are then unknown.
func (h *Host) CurrentList() (haven.BootID, []haven.VMID) {
	if b := h.current(); b != nil {
		return b.Boot, b.VMs
	}
	return "", nil
}

// ListingBoot returns the boot of CurrentList.
func (h *Host) ListingBoot() haven.BootID {
	boot, _ := h.CurrentList()
	return boot
}

// HeartbeatsStopped reports whether a store that works shows that the host writes nothing. False is no sign of life.
func (h *Host) HeartbeatsStopped() bool { return h.Observed.HeartbeatsStopped }

// StoreWithHeartbeats returns a store to which the host may still be writing, or "".
func (h *Host) StoreWithHeartbeats() string {
	for i := range h.Observed.Heartbeats {
		if b := &h.Observed.Heartbeats[i]; b.Advancing {
			return b.Store
		}
	}
	return ""
}

// SeesMaster reports whether the host writes heartbeats now, and knows of a master.
func (h *Host) SeesMaster() bool {
	return slices.ContainsFunc(h.Observed.Heartbeats, func(b Heartbeat) bool { return b.Advancing && b.SeesMaster })
}

// StopsVMsForIsolation reports whether the registered boot says that it is isolated and is stopping its VMs.
func (h *Host) StopsVMsForIsolation() bool {
	b := h.current()
	return b != nil && b.StoppingForIsolation && b.Boot == h.Ledger.Boot
}

// UnregisteredBoots returns, sorted, the boots that have left a heartbeat and never registered.
func (h *Host) UnregisteredBoots() (boots []haven.BootID) {
	for i := range h.Observed.Heartbeats {
		if boot := h.Observed.Heartbeats[i].Boot; h.unregistered(boot) {
			boots = append(boots, boot)
		}
	}
	slices.Sort(boots)
	return slices.Compact(boots)
}

// ListedIn returns the VMs that the last heartbeats of one boot list, however old they are.
func (h *Host) ListedIn(boot haven.BootID) (vms []haven.VMID) {
	for i := range h.Observed.Heartbeats {
		if b := &h.Observed.Heartbeats[i]; b.Boot == boot {
			vms = append(vms, b.VMs...)
		}
	}
	return vms
}

// ListedNowIn returns the VMs in those heartbeats of one boot that still advance. Unlike CurrentList, it does not miss
// a start that only the agent lists so far.
func (h *Host) ListedNowIn(boot haven.BootID) (vms []haven.VMID) {
	for i := range h.Observed.Heartbeats {
		if b := &h.Observed.Heartbeats[i]; b.Boot == boot && b.Advancing {
			vms = append(vms, b.VMs...)
		}
	}
	return vms
}

// HasInUnregisteredBoot reports whether a boot that has not registered lists a VM now.
func (h *Host) HasInUnregisteredBoot(vm haven.VMID) bool {
	return slices.ContainsFunc(h.UnregisteredBoots(), func(boot haven.BootID) bool {
		return slices.Contains(h.ListedNowIn(boot), vm)
	})
}

// ListedInUnregisteredBoot reports whether a heartbeat of a boot that never registered lists a VM, however old it is.
func (h *Host) ListedInUnregisteredBoot(vm haven.VMID) bool {
	return slices.ContainsFunc(h.Observed.Heartbeats, func(b Heartbeat) bool {
		return h.unregistered(b.Boot) && slices.Contains(b.VMs, vm)
	})
}

// AgentListed reports whether the last heartbeat of a boot's agent lists a VM, however old it is. Unlike the
// helper's, it includes starts in progress.
func (h *Host) AgentListed(boot haven.BootID, vm haven.VMID) bool {
	return slices.ContainsFunc(h.Observed.Heartbeats, func(b Heartbeat) bool {
		return b.ByAgent && b.Boot == boot && slices.Contains(b.VMs, vm)
	})
}

// HasDepartures reports whether the host's last heartbeats show any outgoing migration.
func (h *Host) HasDepartures() bool { return len(h.Observed.Departures) > 0 }

// MayHaveSentAway reports whether a heartbeat shows a VM as migrating away or gone, and may be newer than both t and
// the last report.
func (h *Host) MayHaveSentAway(vm haven.VMID, t time.Time) bool {
	t = later(t, h.Observed.ReportAt)
	return slices.ContainsFunc(h.Observed.Departures, func(d Departure) bool { return d.VMs.Has(vm) && d.Read.After(t) })
}

// MayHaveEvictedBefore reports whether a heartbeat's list may have lost the entries just before a VM's departure.
func (h *Host) MayHaveEvictedBefore(s *ledger.State, vm haven.VMID) bool {
	return slices.ContainsFunc(h.Observed.Departures, func(d Departure) bool { return s.MayHaveEvictedBefore(d.VMs, vm) })
}

// MayHaveLost reports whether one of a boot's last heartbeats lacks a VM, or cannot rule out that it is leaving. That
// also holds if a later boot has overwritten them all.
func (h *Host) MayHaveLost(boot haven.BootID, vm haven.VMID) bool {
	listed := false
	for _, b := range h.Observed.Heartbeats {
		if b.Boot != boot {
			continue
		}
		if b.MayDepart || !slices.Contains(b.VMs, vm) {
			return true
		}
		listed = true
	}
	return !listed
}

// SentOn reports whether the host's last report or heartbeats show that a VM arrived by a migration, and has migrated
// away since. The helper's heartbeats list no arrivals, so the two entries may come from different lists.
func (h *Host) SentOn(vm haven.VMID, migration int) bool {
	reported := h.RawInventory.Departed
	arrived, left := reported.HasArrival(vm, migration), false
	if arrived && reported.Has(vm) {
		return true
	}
	if h.Connected {
		return false // Its reports are newer than its heartbeats.
	}
	for _, d := range h.Observed.Departures {
		arrived = arrived || d.VMs.HasArrival(vm, migration)
		left = left || d.VMs.Has(vm)
	}
	return arrived && left
}
