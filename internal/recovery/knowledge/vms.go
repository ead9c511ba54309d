package knowledge

import (
	"iter"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// HadVM answers whether a boot of the host had a VM after t. Only heartbeats give a definite answer, because a
// report has no earliest time.
func (h *Host) HadVM(boot haven.BootID, vm haven.VMID, t time.Time) Answer {
	if b := h.current(); b != nil && b.Boot == boot && b.Listed.Earliest.After(t) {
		switch {
		case slices.Contains(b.VMs, vm):
			return Answer{haven.Yes, ByHeartbeat}
		case h.RawInventory.Has(vm) == haven.Yes && h.ReportedAfter(b.Listed.Earliest): // It may have arrived since.
			return Answer{haven.Unknown, Listed}
		}
		return Answer{haven.No, ByHeartbeat}
	}
	// No VM starts after a shutdown. One that the final heartbeat lists may have stopped or moved since.
	if b := h.final(boot); b != nil && !slices.Contains(b.VMs, vm) && !h.ListedInUnregisteredBoot(vm) {
		return Answer{haven.No, ByFinalHeartbeat}
	}
	if h.staysEmpty(boot) {
		return Answer{haven.No, ByHeartbeat}
	}
	for id := range h.LastListed() {
		if id == vm {
			return Answer{haven.Unknown, Listed}
		}
	}
	return Answer{haven.Unknown, NotObserved}
}

// InInventory answers whether a VM is in an inventory. A host whose libvirt is not running can still rule out a
// VM of which it has no files, because nothing would start it there.
func InInventory(inv haven.Inventory, vm haven.VMID) Answer {
	switch has := inv.Has(vm); {
	case has != haven.Unknown:
		return Answer{has, ByReport}
	case inv.Dormant && !slices.Contains(inv.Known, vm):
		return Answer{haven.No, ByFiles}
	}
	return Answer{haven.Unknown, NotObserved}
}

// HadVMSinceReport is HadVM for the registered boot and the time of its last report.
func (h *Host) HadVMSinceReport(vm haven.VMID) Answer {
	return h.HadVM(h.Ledger.Boot, vm, h.Observed.ReportAt)
}

// Suggested reports whether the answer of HadVM is yes, or is unknown although a list names the VM.
func (a Answer) Suggested() bool { return a.Is == haven.Yes || a.Why == Listed }

// KeptVM reports whether a boot had a VM after t, and was not migrating it away.
func (h *Host) KeptVM(boot haven.BootID, vm haven.VMID, t time.Time) bool {
	return h.HadVM(boot, vm, t).Is == haven.Yes && !h.current().MayDepart
}

// LastListed yields the VMs that the host's last report and last heartbeats name, however old these are. A VM may
// appear more than once. A VM that is missing may be on the host nonetheless; see LastListsComplete.
func (h *Host) LastListed() iter.Seq[haven.VMID] {
	return func(yield func(haven.VMID) bool) {
		for id := range Named(h.RawInventory) {
			if !yield(id) {
				return
			}
		}
		for _, o := range h.RawOrders {
			if !o.Status.Final() && !yield(o.VM) {
				return
			}
		}
		for i := range h.Observed.Heartbeats {
			// The helper's list does not replace the agent's, which also has the starts in progress.
			b := &h.Observed.Heartbeats[i]
			if h.ofEndedBoot(b) || h.replaced(b, b.ByAgent) {
				continue
			}
			for _, id := range b.VMs {
				if !yield(id) {
					return
				}
			}
		}
	}
}

// Named yields the VMs that an inventory has, or whose state it does not know.
func Named(inv haven.Inventory) iter.Seq[haven.VMID] {
	return func(yield func(haven.VMID) bool) {
		for i := range inv.VMs {
			info := &inv.VMs[i]
			if (info.State.Present() || info.State == haven.VMUnknown) && !yield(info.ID) {
				return
			}
		}
		for _, id := range inv.Processes {
			if !yield(id) {
				return
			}
		}
	}
}

// LastListsComplete answers whether LastListed has all VMs that the host had when it was last heard of. The answer
// is unknown if it has left neither a report nor a heartbeat.
func (h *Host) LastListsComplete() haven.Tri {
	var found, complete, truncated bool
	var latest time.Time
	for i := range h.Observed.Heartbeats {
		b := &h.Observed.Heartbeats[i]
		if h.ofEndedBoot(b) || h.replaced(b, false) {
			continue
		}
		found, latest = true, later(latest, b.Listed.Latest)
		complete = complete || b.Complete
		truncated = truncated || b.Truncated
	}
	switch {
	case !found && !h.HasReported():
		return haven.Unknown
	case h.RawInventory.Complete && latest.Before(h.Observed.ReportAt.Add(h.Liveness)): // The report is as new as any heartbeat.
		return haven.Yes
	}
	return haven.TriOf(complete && !truncated)
}

func (h *Host) ofEndedBoot(b *Heartbeat) bool {
	return h.Ledger != nil && slices.Contains(h.Ledger.PastBoots, b.Boot)
}

// replaced reports whether the host is known to have written another heartbeat well after b. With byAgent, only the
// agent's heartbeats count.
func (h *Host) replaced(b *Heartbeat, byAgent bool) bool {
	for i := range h.Observed.Heartbeats {
		other := &h.Observed.Heartbeats[i]
		counts := other.ByAgent || !byAgent
		if counts && !h.ofEndedBoot(other) && other.AppearedAt.After(b.Listed.Latest.Add(h.Liveness)) {
			return true
		}
	}
	return false
}
