package recovery

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/hardware"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// Input is what a step of the Machine knows besides the ledger.
type Input struct {
	Now  time.Time // with a monotonic reading; all ages are differences of such times
	Self haven.HostID
	Term haven.Term
	// SafetyLimits are the cluster-wide safety limits that currently forbid fencing (P6).
	SafetyLimits []haven.Hold
	Hosts        map[haven.HostID]HostView
	// Starting is set while hosts may still be booting after the start of the cluster.
	Starting bool
	// CommitsPending is set while a commit that timed out may still be applied. The ledger may then lack a start order
	// or a migration, so no further VM is given to a host.
	CommitsPending bool
	// Unevaluated lists the cloud manager's hosts that are missing from Hosts because the detector has no result for
	// them.
	Unevaluated []haven.HostID
	Done        []Done // actions that ended since the last step
	// DiskSums has the newest checksums that identify which disks each VM uses. It covers the hosts that are not
	// healthy, and those whose checksums have just changed.
	DiskSums map[HostBoot]haven.DiskSums
	// AwaitingLockRelease are the VMs whose disks are still locked by a dead host, while Haven is about to release the
	// locks.
	AwaitingLockRelease map[haven.VMID]bool
	// LockReleasePending are the incidents whose lock release is not over.
	LockReleasePending map[haven.IncidentID]bool
	// PowerSigns has an entry for each incident whose host Haven may have to power on again.
	PowerSigns map[haven.IncidentID]PowerSigns
	// Networks says where the guests' networks work.
	Networks guestnet.State
	// Parts has an entry for each hypervisor, with the current readings of its parts. Read it through PartsOf.
	Parts map[haven.HostID]hardware.Readings
	// MigrationChecks has the latest checks of VMs that were to migrate; see MigrationCheckOf. It is never modified.
	MigrationChecks map[haven.VMID]MigrationCheck
}

// HostView is the master's knowledge of one host at the time Input.Now. Its fields are grouped by when they are valid.
// The zero value is a host about which nothing is known.
//
// Invariants:
//   - If Connected is set, the fields of the last report are from the boot that the ledger has.
//   - If Connected is not set, CurrentInventory is empty and incomplete, so it never rules out a VM.
//   - WatchdogProof is nil, or is about Boot.
//   - NameContested and Rebooted are never both set.
type HostView struct {
	// These are always valid.

	// Connected is set if the agent reports to this master now, with the boot and agent state that the ledger has.
	// It says nothing about the verdict: a connected host can have lost its storage, and a healthy one may not have
	// reported to a new master yet.
	Connected bool
	// Managed is set if a cloud manager recovers its own guests from the host; see package takeover.
	Managed bool
	// InTwoHostCluster is set in a cluster of two hosts with a store as the third voter. No host other than the master can then
	// probe this host (P3).
	InTwoHostCluster bool
	// Leave is why the host said that it leaves, in its last report or else in gossip or a heartbeat. It stays
	// valid when the host falls silent.
	Leave haven.LeaveReason
	// Observed has its heartbeats and the time of its last report. Read it only through Known, which dates them.
	Observed knowledge.Observations

	// These are from the latest result of the detector, and are valid with or without Connected. They describe Boot,
	// which lags behind the ledger for a moment after a new boot has registered.

	// Boot is the boot that the verdict is about. The verdict is ignored unless the ledger has this boot.
	Boot        haven.BootID
	Verdict     haven.Verdict
	Explanation string
	Evidence    []haven.Evidence
	Hold        haven.Hold // the detector's hold for this host only
	// NoFenceReason is why the detector forbids a power-off now, regardless of the verdict. It is empty if one is allowed.
	NoFenceReason string
	// Off is set if the power readings confirm that the host is off (P2). After a clean shutdown, that alone does not
	// make the verdict dead.
	Off bool
	// MayWrite is set if its VMs wrote to their disks after it had stopped responding, and have not been seen idle since.
	MayWrite bool
	// Quarantine is why the host is the last choice for VMs although it is healthy, or empty.
	Quarantine string
	// ShutdownOverdue is set if the host did not return from a shutdown in time; see OverdueShutdowns.
	ShutdownOverdue bool

	// These are valid only while the detector suspects the host, and are zero otherwise.

	// SuspectedFor is how long the detector has suspected the host.
	SuspectedFor time.Duration
	// Dump is what its crash kernel has reported.
	Dump Dump
	// DevicesAnswer is set if the fence devices of one level have answered since the host was
	// first suspected, and have not failed since.
	DevicesAnswer bool

	// These are from the last report, and describe the present only while Connected is set. Otherwise they keep their
	// last values, which may be from a boot that has ended. They are zero until the host has reported to this master.

	// RawInventory and RawOrders are read only through the methods below, which choose current or last.
	RawInventory haven.Inventory
	RawOrders    []haven.OrderReport
	Load         haven.HostLoad
	// Usage is its measured load, or nil. It is never modified.
	Usage *usage.Report
	// Capabilities holds the host's capabilities: CPU models, machine types and networks.
	Capabilities haven.HostCapabilities
	// Ready records since when the host's VMs have met the conditions that other VMs wait for. A missing condition is
	// unmet or unknown.
	Ready map[haven.VMID]map[haven.Readiness]time.Time
	// Trials says which of those conditions were found not to work while no VM waited for them. It is never modified.
	Trials []TrialResult
	// Addresses are the host's own IP addresses, or empty if they are unknown. It is never modified.
	Addresses []netip.Addr
	// HungGuests lists the running VMs whose guests fail the health check. Only VMs whose policy enables it are
	// checked.
	HungGuests []haven.VMID
	// Guests has what the host sees of its running VMs, sorted by VM. It is never modified. Read it through GuestReport.
	Guests []gueststatus.Report
	// DiskFaults are the disks of its VMs whose requests keep failing, sorted by VM.
	DiskFaults []haven.DiskFault
	// RefusalReason is why the agent accepts no start orders now, or empty.
	RefusalReason string
	// StoppedByHaven are the VMs that Haven, and not their users, has stopped or is stopping on this host, for
	// example as the response to isolation or for planned work.
	StoppedByHaven []haven.VMID
	// HungStore names a store on which the host's I/O hangs. While it is set, a VM whose process has exited may still have
	// writes in flight.
	HungStore     string
	staleReported bool // its report lists a stale copy as present; see maskStaleCopies

	// These are from the master's periodic checks of the host, and are not refreshed without Connected. A missing
	// entry does not show that the check has passed.

	// UnmetNeeds holds the needs of VMs that the host was found not to meet. It is never modified.
	UnmetNeeds map[haven.Need]haven.NeedCheck
	// StorageFaults holds the disks whose storage is not known to work there. It is never modified.
	StorageFaults StorageFaults
	// StorageUntested is set until this master has a result of the host's storage test.
	StorageUntested bool
	// SpaceShortages holds the disks whose file system is nearly full there. It is never modified.
	SpaceShortages SpaceShortages

	// These are from the master's countdowns, and are valid with or without Connected. They are zero until the detector
	// has run in this term. WatchdogStandby, Lease.WhyNot and Lease.Unfiltered also use the last report.

	// Watchdog describes the countdown to the host's watchdog deadline. WatchdogProof is the proof of the reset, once the
	// deadline has passed. Both are unset if there is no countdown.
	Watchdog      string
	WatchdogProof *haven.Proof
	// WatchdogStuck is set while the countdown of an armed watchdog cannot advance.
	WatchdogStuck bool
	// WatchdogWithdrawn is set if the host's agent has stopped the watchdog, and could announce that only in a
	// heartbeat. The ledger then still shows the watchdog as armed.
	WatchdogWithdrawn bool
	// WatchdogStandby is why its agent has stopped the watchdog for now; see WatchdogRule.
	WatchdogStandby string
	// Lease is what the master sees of its storage lease.
	Lease LeaseView

	// These compare fence devices and heartbeats with the ledger, and are valid with or without Connected.

	// BMC is set for a host with an open incident.
	BMC BMCState
	// NameContested is set if the host's heartbeats may come from another machine that uses its name.
	NameContested bool
	// Rebooted is set if its heartbeats come from a new boot that is accepted as this host's, but whose agent has not
	// registered.
	Rebooted bool
}

// CurrentInventory returns the inventory that the host reports now. If it is not connected, that is an empty and
// incomplete one, whose answer for every VM is unknown. A report can be delayed, so a restart needs the reply to a
// query; see inventoryCache.
func (v HostView) CurrentInventory() haven.Inventory {
	if !v.Connected {
		return haven.Inventory{}
	}
	return v.RawInventory
}

// LastInventory returns the inventory of the last report, however old. It may be from a boot that has ended.
func (v HostView) LastInventory() haven.Inventory { return v.RawInventory }

// CurrentOrders returns the status of the host's start orders, or nil if it is not connected.
func (v HostView) CurrentOrders() []haven.OrderReport {
	if !v.Connected {
		return nil
	}
	return v.RawOrders
}

// LastOrders returns the status of the start orders in the last report, however old.
func (v HostView) LastOrders() []haven.OrderReport { return v.RawOrders }

// GuestReport returns what the host reports now about the guest of a VM. found is false if it is not connected, or
// does not watch that guest.
func (v HostView) GuestReport(id haven.VMID) (_ gueststatus.Report, found bool) {
	i, found := slices.BinarySearchFunc(v.Guests, id, func(r gueststatus.Report, id haven.VMID) int { return cmp.Compare(r.VM, id) })
	if !found || !v.Connected {
		return gueststatus.Report{}, false
	}
	return v.Guests[i], true
}

// Known returns what is known about the host at the time now. h is its record in the ledger, and liveness is
// Config.DarkAfter.
func (v HostView) Known(h *ledger.Host, now time.Time, liveness time.Duration) *knowledge.Host {
	k := &knowledge.Host{
		Ledger: h, At: now, Liveness: liveness,
		Boot: v.Boot, Verdict: v.Verdict, Hold: v.Hold, Evidence: v.Evidence,
		ShutdownOverdue: v.ShutdownOverdue, InTwoHostCluster: v.InTwoHostCluster,
		Connected: v.Connected, RawInventory: v.RawInventory, RawOrders: v.RawOrders, Observed: v.Observed,
	}
	if h != nil {
		k.ID = h.ID
	}
	return k
}
