package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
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
	// MigrationChecks has the latest checks of VMs that were to migrate; see MigrationCheckOf. It is never modified.
	MigrationChecks map[haven.VMID]MigrationCheck
}

// HostView is the master's current knowledge of one host.
type HostView struct {
	// Boot is the boot that the verdict is about. The verdict is ignored unless the ledger has this boot.
	Boot         haven.BootID
	Verdict      haven.Verdict
	Explanation  string
	Evidence     []haven.Evidence
	SuspectedFor time.Duration
	Hold         haven.Hold // the detector's hold for this host only
	// InTwoHostCluster is set in a cluster of two hosts with a store as the third voter. No host other than the master can then
	// probe this host (P3).
	InTwoHostCluster bool
	// NoFenceReason is why the detector forbids a power-off now, regardless of the verdict. It is empty if one is allowed.
	NoFenceReason string
	Leave         haven.LeaveReason
	// Off is set if the power readings confirm that the host is off (P2). After a clean shutdown, that alone does not
	// make the verdict dead.
	Off bool
	// MayWrite is set if its VMs wrote to their disks after it had stopped responding, and have not been seen idle since.
	MayWrite bool
	// Connected is set if the agent reports to this master, with the boot and agent state registered in the ledger.
	Connected bool
	// Inventory is the VM list of the last report. It is only a hint, because the report may have been delayed.
	Inventory haven.Inventory
	Load      haven.HostLoad
	// Usage is its measured load, or nil. It is never modified.
	Usage *usage.Report
	// Capabilities holds the host's capabilities: CPU models, machine types and networks.
	Capabilities haven.HostOffers
	// UnmetNeeds holds the needs of VMs that the host was found not to meet. It is never modified.
	UnmetNeeds map[haven.Need]haven.NeedCheck
	// StorageFaults holds the disks whose storage is not known to work there. It is never modified.
	StorageFaults StorageFaults
	// Ready records since when the host's VMs have met the conditions that other VMs wait for. A missing condition is
	// unmet or unknown.
	Ready map[haven.VMID]map[haven.Readiness]time.Time
	// HungGuests lists the running VMs whose guests fail the health check. Only VMs whose policy enables it are
	// checked.
	HungGuests []haven.VMID
	// DiskFaults are the disks of its VMs whose requests keep failing, sorted by VM.
	DiskFaults []haven.DiskFault
	// RefusalReason is why the agent accepts no start orders now, or empty.
	RefusalReason string
	Orders        []haven.OrderReport
	// StoppedByHaven are the VMs that Haven, and not their users, has stopped or is stopping on this host, for
	// example as the response to isolation or for planned work.
	StoppedByHaven []haven.VMID
	// HungStore names a store on which the host's I/O hangs. While it is set, a VM whose process has exited may still have
	// writes in flight.
	HungStore string
	// Quarantine is why the host is the last choice for VMs although it is healthy, or empty.
	Quarantine string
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
	// Dump is what its crash kernel has reported.
	Dump Dump
	// DevicesAnswer is set if the fence devices of one level have answered since the host was
	// first suspected, and have not failed since.
	DevicesAnswer bool
	// BMC is set for a host with an open incident.
	BMC BMCState
	// NameContested is set if the host's heartbeats may come from another machine that uses its name.
	NameContested bool
	// Rebooted is set if its heartbeats come from a new boot that is accepted as this host's, but whose agent has not
	// registered.
	Rebooted bool
	// ShutdownOverdue is set if the host did not return from a shutdown in time; see OverdueShutdowns.
	ShutdownOverdue bool
	// Managed is set if a cloud manager recovers its own guests from the host; see package takeover.
	Managed bool
	// Observed has its heartbeats and the time of its last report. Read it only through Known.
	Observed knowledge.Observations

	staleReported bool // its report lists a stale copy as present; see maskStaleCopies
}

// Known returns what is known about the host at the time now. h is its record in the ledger, and liveness is
// Config.DarkAfter.
func (v *HostView) Known(h *ledger.Host, now time.Time, liveness time.Duration) *knowledge.Host {
	k := &knowledge.Host{
		Ledger: h, At: now, Liveness: liveness,
		Boot: v.Boot, Verdict: v.Verdict, Hold: v.Hold, Evidence: v.Evidence,
		ShutdownOverdue: v.ShutdownOverdue, InTwoHostCluster: v.InTwoHostCluster,
		Connected: v.Connected, Inventory: v.Inventory, Orders: v.Orders, Observed: v.Observed,
	}
	if h != nil {
		k.ID = h.ID
	}
	return k
}
