// Package knowledge answers two questions about a host: was it alive after some time, and did it have a VM
// after some time? Each answer is yes, no or unknown, and has a reason. Whatever permits something needs a
// definite answer (P5). See docs/dev/decisions/0043-one-value-for-each-host.md.
package knowledge

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Host is what an agent knows about one host at one moment. It is never modified.
type Host struct {
	ID haven.HostID
	// Ledger is the ledger's record of the host. It may be nil if no question is about the registered boot.
	Ledger *ledger.Host
	// At is the moment. The ages in Evidence count back from it.
	At time.Time
	// Liveness is the time within which a live host gives another sign of life.
	Liveness time.Duration

	// These are from the detector. Boot is the boot that it evaluated.
	Boot     haven.BootID
	Verdict  haven.Verdict
	Hold     haven.Hold
	Evidence []haven.Evidence
	// ShutdownOverdue is set if the host did not return from a shutdown in time.
	ShutdownOverdue bool
	// InTwoHostCluster is set if no host other than the master can probe this host.
	InTwoHostCluster bool

	// Connected is set if the agent reports now, in the boot that the ledger has.
	Connected bool
	// RawInventory and RawOrders are from the last report, however old. Only the code that builds a Host may touch them.
	RawInventory haven.Inventory
	RawOrders    []haven.OrderReport

	Observed Observations
}

// Observations are the facts that are easy to misread. Only the code that builds a Host may touch them.
type Observations struct {
	// ReportAt is when the last report arrived, or zero. That is the latest time at which the report was true.
	// There is no earliest, because a report can be delayed.
	ReportAt time.Time
	// RejectedVMs are the VMs in a recent report that the ledger rejects, for example because its boot is confirmed
	// off.
	RejectedVMs []haven.VMInfo

	// Heartbeats has the last heartbeat of each writer on each store, however old.
	Heartbeats []Heartbeat
	// HeartbeatsStopped is set if a store that works for the reader shows that the host writes nothing.
	HeartbeatsStopped bool
	// Departures are the outgoing migrations in the last heartbeats of the evaluated boot.
	Departures []Departure
	// LateHeartbeat is set if a boot that was confirmed off may have written a heartbeat after the proof.
	LateHeartbeat bool

	// VerdictOutdated is set if the detector has not evaluated the host lately.
	VerdictOutdated bool
}

// Span is the time in which an observation can have been true. Earliest is zero if it is not known.
type Span struct{ Earliest, Latest time.Time }

// Answer is yes, no or unknown, with its reason.
type Answer struct {
	Is  haven.Tri
	Why Reason
}

// Reason is the source of a definite answer, or what is missing for one.
type Reason uint8

// The reasons.
const (
	// NotObserved means that no observation is known to be new and complete enough.
	NotObserved Reason = iota
	// ByReport means that the host's agent says so in its reports.
	ByReport
	// ByFiles means that the host's libvirt is not running, and that the VM has neither a process nor a file there.
	ByFiles
	// ByHeartbeat means that a heartbeat says so, which is known to be new enough.
	ByHeartbeat
	// ByFinalHeartbeat means that the last heartbeat of a clean shutdown says so.
	ByFinalHeartbeat
	// ByDetector means that the verdict or its evidence says so.
	ByDetector
	// Listed means that the host's last report or heartbeats name the VM, but may be too old.
	Listed
	// LateHeartbeat means that a heartbeat was read after the time in question, but may be older.
	LateHeartbeat
	// RejectedReport means that an agent reports under the host's name, and the ledger does not accept it.
	RejectedReport
	// OutdatedVerdict means that the detector's result is old, or about another boot.
	OutdatedVerdict
)

// ReportedAfter reports whether a report of the host arrived after t.
func (h *Host) ReportedAfter(t time.Time) bool { return h.Observed.ReportAt.After(t) }

// HasReported reports whether any report of the host has arrived.
func (h *Host) HasReported() bool { return !h.Observed.ReportAt.IsZero() }

// CurrentInventory returns the inventory that the host reports now. If it is not connected, that is an empty and
// incomplete one, whose answer for every VM is unknown.
func (h *Host) CurrentInventory() haven.Inventory {
	if !h.Connected {
		return haven.Inventory{}
	}
	return h.RawInventory
}

// LastInventory returns the inventory of the last report, however old. It may be from a boot that has ended.
func (h *Host) LastInventory() haven.Inventory { return h.RawInventory }

// ReportedVMs returns the VMs that an agent reports under the host's name now. That includes reports that the
// ledger rejects, because a host that is confirmed off but alive still has its VMs.
func (h *Host) ReportedVMs() []haven.VMInfo {
	if h.Connected {
		return h.RawInventory.VMs
	}
	return h.Observed.RejectedVMs
}

// ReportsRejected reports whether an agent reports VMs under the host's name, and the ledger does not accept it.
func (h *Host) ReportsRejected() bool { return len(h.Observed.RejectedVMs) > 0 }

// RejectedVMs returns the VMs in such a report.
func (h *Host) RejectedVMs() []haven.VMInfo { return h.Observed.RejectedVMs }

// unregistered reports whether a boot has never registered. Without the ledger, any boot but the evaluated one counts.
func (h *Host) unregistered(boot haven.BootID) bool {
	if h.Ledger == nil {
		return boot != h.Boot
	}
	return h.Ledger.Unregistered(boot)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
