package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
)

// Input is all that the machine may know when it decides.
type Input struct {
	Now  time.Time // with a monotonic reading; all ages are differences of such times
	Self haven.HostID
	Term haven.Term
	// Brakes are the cluster-wide reasons not to fence (P6).
	Brakes []haven.Hold
	Hosts  map[haven.HostID]HostView
	// Starting is set while hosts may still be booting after the start of the cluster.
	Starting bool
	// Unjudged are the hosts of a cloud manager that the detector has no result for, and so no view.
	Unjudged []haven.HostID
	Done     []Done // actions that ended since the last step
	// DiskSums has the newest disk checksums of hosts that are not healthy, or have just changed them.
	DiskSums map[HostBoot]haven.DiskSums
	// AwaitingRelease are the VMs whose start would meet a lock that is about to be released.
	AwaitingRelease map[haven.VMID]bool
	// Releasing are the incidents whose lock release is not over.
	Releasing map[haven.IncidentID]bool
	// Networks says where the guests' networks work.
	Networks guestnet.State
	// MigrationChecks has the latest checks of VMs that were to migrate; see MigrationCheckOf. It is never modified.
	MigrationChecks map[haven.VMID]MigrationCheck
}

// HostView is what the master knows of a host right now.
type HostView struct {
	// Boot is the one that the verdict is about. A verdict about another boot
	// than the ledger's is none.
	Boot         haven.BootID
	Verdict      haven.Verdict
	Explanation  string
	Evidence     []haven.Evidence
	SuspectedFor time.Duration
	Hold         haven.Hold // the detector's, about this host alone
	// Pair is set in a cluster of two hosts whose store votes. Only the master can probe this one (P3).
	Pair bool
	// NoFence says why the detector would not have this host powered off now,
	// whatever its verdict; empty when it would.
	NoFence string
	Leave   haven.LeaveReason
	// Off says that all conditions of a proof by power hold (P2). A host that shut down
	// is not dead by that.
	Off bool
	// MayOutlive says that a heartbeat of a boot that is proved over may be younger than the proof.
	MayOutlive bool
	// Connected says that its agent reports to this master, registered, in the
	// boot and with the agent state that the ledger knows.
	Connected bool
	// Reported is when its last report came; zero when this master had none.
	Reported time.Time
	// Inventory is the latest that it reported. It is a hint: it may have been
	// under way for long.
	Inventory haven.Inventory
	Load      haven.HostLoad
	// Usage is its measured load, or nil. It is never modified.
	Usage *usage.Report
	// Offers is what the host says that it has for VMs.
	Offers haven.HostOffers
	// Unmet holds the needs of VMs that the host was found not to meet. It is never modified.
	Unmet map[haven.Need]haven.NeedCheck
	// StorageFaults holds the disks whose storage is not known to work there. It is never modified.
	StorageFaults StorageFaults
	// Ready is since when VMs on the host have met conditions that others wait for.
	// What is missing is not met, or not known.
	Ready map[haven.VMID]map[haven.Readiness]time.Time
	// HungGuests are VMs that run on the host while their guests hang, as far as it can
	// tell. Only those are looked at whose policies ask for it.
	HungGuests []haven.VMID
	// DiskFaults are the disks of its VMs whose requests keep failing, sorted by VM.
	DiskFaults []haven.DiskFault
	// Refuses says why the agent takes no orders now; empty when it does.
	Refuses string
	Orders  []haven.OrderReport
	// Released are the VMs that its agent stopped for a configured response.
	Released []haven.VMID
	// Hung names a store of which an operation does not come back on the host. While
	// there is one, that a VM's process is gone does not prove that the VM is.
	Hung string
	// Quarantine says why it is the last choice for VMs although it is healthy, or is empty.
	Quarantine string
	// Watchdog says how its watchdog is counted down, and Fired is the proof that it
	// has reset the host, as soon as that must be so. Empty and nil when nothing is
	// counted.
	Watchdog string
	Fired    *haven.Proof
	// WatchdogStuck is set while the countdown of an armed watchdog cannot advance.
	WatchdogStuck bool
	// WatchdogWithdrawn is set if its agent has stopped the watchdog, and could announce that only in a heartbeat.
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
	// Disowned are the VMs of a host whose reports the ledger does not take, because
	// its boot is confirmed off, for example. They only show what runs twice.
	Disowned []haven.VMInfo
	// Beat is what the host's own heartbeats report of its VMs, for a host that does
	// not answer.
	Beat BeatList
	// Contested is set if the boot of Beat may be that of another machine with the host's name.
	Contested bool
	// Rebooted is set if the boot of Beat was accepted as a reboot of the host, and has not registered.
	Rebooted bool
	// Overdue is set if the host did not return from a shutdown in time; see OverdueShutdowns.
	Overdue bool
	// Managed is set if a cloud manager recovers its own guests from the host; see package takeover.
	Managed bool
	// Outdated is set if the detector has not evaluated the host lately.
	Outdated bool
	// Stored has the last heartbeats of a host that is suspected or not healthy.
	Stored StoredBeats
	// Departed is what the last heartbeats of that boot, however old, report of migrations away.
	Departed []Departed

	staleReported bool // its report lists a stale copy as present; see maskStaleCopies
}

// Departed are the departures in one heartbeat, and when this observer first read it.
type Departed struct {
	VMs  haven.Departures
	Read time.Time
}

// BeatList is the list of VMs in a host's heartbeat on a store.
type BeatList struct {
	Complete bool
	VMs      []haven.VMID
	// Since is a time before which the heartbeat cannot have been written, by this
	// observer's clock. Zero when no heartbeat was seen.
	Since time.Time
	Boot  haven.BootID
	// MayDepart says that a VM in the list may be leaving all the same.
	MayDepart bool
	// Releasing says that the agent itself wrote it, and that it is stopping its
	// VMs because it is isolated. Those that are not in the list are gone.
	Releasing bool
	// Farewell says that it is the last heartbeat of a host that shut down cleanly, however
	// old: nothing was started there since. It is not Complete: what was there may have moved.
	Farewell bool
	// AgentHad are the VMs that the host's agent listed last in this boot, however long
	// ago. It knows of starts that it has begun, and its helper does not.
	AgentHad []haven.VMID
	// OtherBoots has the VMs that the host's last heartbeats list, however old, in boots other than
	// the registered one.
	OtherBoots map[haven.BootID][]haven.VMID
}
