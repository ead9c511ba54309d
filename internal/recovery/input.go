package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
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
	// MayHaveOutlivedProof is set if a boot that was confirmed off may have written a heartbeat after the proof.
	MayHaveOutlivedProof bool
	// Connected is set if the agent reports to this master, with the boot and agent state registered in the ledger.
	Connected bool
	// LastReportAt is when the last report arrived, or zero if this master has received none.
	LastReportAt time.Time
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
	// Dump is what its crash kernel has reported.
	Dump Dump
	// DevicesAnswer is set if the fence devices of one level have answered since the host was
	// first suspected, and have not failed since.
	DevicesAnswer bool
	// BMC is set for a host with an open incident.
	BMC BMCState
	// RejectedReportVMs lists the VMs of a host whose reports the ledger rejects, for example because its boot is confirmed
	// off. They are used only to detect VMs that run twice.
	RejectedReportVMs []haven.VMInfo
	// Heartbeat is the VM list in the host's storage heartbeats. It is used if the host does not answer.
	Heartbeat HeartbeatList
	// NameContested is set if the heartbeats behind Heartbeat may come from another machine that uses the host's name.
	NameContested bool
	// Rebooted is set if Heartbeat comes from a new boot that is accepted as this host's, but whose agent has not
	// registered.
	Rebooted bool
	// ShutdownOverdue is set if the host did not return from a shutdown in time; see OverdueShutdowns.
	ShutdownOverdue bool
	// Managed is set if a cloud manager recovers its own guests from the host; see package takeover.
	Managed bool
	// VerdictOutdated is set if the detector has not evaluated the host lately.
	VerdictOutdated bool
	// LastHeartbeats has the last heartbeats of a host that is suspected or not healthy.
	LastHeartbeats StoredHeartbeats
	// OutgoingMigrations holds the outgoing migrations in the last heartbeats of Boot, however old these are.
	OutgoingMigrations []HeartbeatDepartures

	staleReported bool // its report lists a stale copy as present; see maskStaleCopies
}

// HeartbeatDepartures holds the outgoing migrations in one heartbeat, and when this agent first read it.
type HeartbeatDepartures struct {
	VMs  haven.Departures
	Read time.Time
}

// HeartbeatList is the list of VMs in a host's heartbeat on a store.
type HeartbeatList struct {
	Complete bool
	VMs      []haven.VMID
	// Since is the earliest time at which the heartbeat can have been written, by this agent's clock. It is zero if no
	// heartbeat was seen.
	Since time.Time
	Boot  haven.BootID
	// MayDepart is set if a listed VM may be migrating away.
	MayDepart bool
	// StoppingForIsolation is set if the agent wrote the list while stopping its VMs because it is isolated. VMs that are not
	// listed have stopped.
	StoppingForIsolation bool
	// Final is set for the final heartbeat of a clean shutdown, however old: no VM has started there since. Such a
	// list is not Complete, because the listed VMs may have moved.
	Final bool
	// LastAgentVMs is the agent's last list in this boot, however old. Unlike the helper's list, it includes starts in
	// progress.
	LastAgentVMs []haven.VMID
	// UndatedVMs has the VMs that the last heartbeats of the registered boot list, however old, while the list is
	// neither Complete nor Final. An agent that has just started needs several reads before it can date a list.
	UndatedVMs []haven.VMID
	// OtherBoots has the VMs that the host's last heartbeats list, however old, in boots other than
	// the registered one.
	OtherBoots map[haven.BootID][]haven.VMID
}
