package peer

import (
	"encoding/json"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
)

// Identity identifies an agent. The same host may return with another boot ID or data directory.
type Identity struct {
	Host        haven.HostID      `json:"host"`
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	Role        haven.Role        `json:"role"`
	Address     string            `json:"address"`
	ServerID    string            `json:"server_id"` // of its Raft server
	// UUID is the system UUID from the firmware, or empty if it cannot be read.
	UUID string `json:"uuid,omitempty"`
	// Version is the agent's version, for display. Level is the newest ledger level that it supports.
	Version string `json:"version,omitempty"`
	Level   int    `json:"level,omitempty"`
}

// Report is the status that an agent sends to the master several times a second.
type Report struct {
	Identity
	// Removable is set once the agent knows that its host is being removed, and has disarmed its watchdog.
	Removable bool `json:"removable,omitempty"`
	// HighestTerm is the newest term that the agent has seen.
	HighestTerm haven.Term `json:"highest_term"`
	// InventorySHA is the inventory's digest. Inventory is sent only when the master does not know
	// that digest.
	InventorySHA string           `json:"inventory_sha"`
	Inventory    *haven.Inventory `json:"inventory,omitempty"`
	// RunningFor is how long the VMs in Orders have been running. It is sent with Inventory, so that a new master can
	// date the end of their outages.
	RunningFor map[haven.VMID]client.Millis `json:"running_ms,omitempty"`
	Load       haven.HostLoad               `json:"load"`
	// Usage is sent once for each measurement.
	Usage *usage.Report `json:"usage,omitempty"`
	// CapabilitiesSHA is the digest of the host's capabilities, or empty while they are unknown. SentCapabilities is
	// sent like Inventory.
	CapabilitiesSHA  string                  `json:"offers_sha,omitempty"`
	SentCapabilities *haven.HostCapabilities `json:"offers,omitempty"`
	// ProtectedSHA is the digest of the list of protected VMs from an earlier Ack.
	ProtectedSHA string `json:"protected_sha,omitempty"`
	// RecordedSHA is the same for the list of recorded VMs.
	RecordedSHA string `json:"recorded_sha,omitempty"`
	// Ready holds the results of the readiness checks that the master requested.
	Ready []VMReady `json:"ready,omitempty"`
	// Trials holds the results of Ack.Trials, sorted.
	Trials []TrialResult `json:"trials,omitempty"`
	// GuestsSHA is the digest of what the host sees of its guests, or empty if that is nothing. SentGuests is sorted by
	// VM, and is sent like Inventory.
	GuestsSHA  string               `json:"guests_sha,omitempty"`
	SentGuests []gueststatus.Report `json:"guests,omitempty"`
	// DiskFaults are the disks of VMs here whose requests keep failing, sorted by VM.
	DiskFaults []haven.DiskFault `json:"disk_faults,omitempty"`
	// HungGuests are VMs that run here while their guests hang.
	HungGuests []haven.VMID        `json:"hung_guests,omitempty"`
	Orders     []haven.OrderReport `json:"orders,omitempty"`
	// Pace is nil while the settings come from a file.
	Pace *Pace `json:"pace,omitempty"`
	// WhyRefusesOrders is the reason why the agent accepts no orders now, or empty.
	WhyRefusesOrders string `json:"refuses,omitempty"`
	// StoppedByResponse are the VMs that the agent has stopped as its configured response to a failure, such as
	// isolation, so that they can restart elsewhere.
	StoppedByResponse []haven.VMID `json:"released,omitempty"`
	// MigratedAway are the VMs that migrated away, also in earlier boots. It is sent until the host is registered.
	MigratedAway haven.Departures `json:"departed,omitzero"`
	// PreviousBoot is sent for a short time after a reboot.
	PreviousBoot *PreviousBoot `json:"previous_boot,omitempty"`
	// Leaving is set by an agent's last reports.
	Leaving haven.LeaveReason `json:"leaving,omitempty"`
	// PoweringOff is set if the host's shutdown is known to be a power-off, and not a reboot.
	PoweringOff bool `json:"powering_off,omitempty"`
	// Number counts the reports of one incarnation. A higher number supersedes a lower one.
	Number uint64 `json:"number,omitempty"`
	// Watchdog is the watchdog deadline that the agent wants recorded in the ledger. The agent honours
	// the recorded one until an Ack shows the new one.
	Watchdog haven.Watchdog `json:"watchdog,omitzero"`
	// WatchdogSince is the number of the first report that requested this deadline, or 0 if no other
	// was ever requested. An older report must not be applied after it.
	WatchdogSince uint64 `json:"watchdog_since,omitempty"`
	// WatchdogRuns is set while the device runs, also before and after its deadline is declared.
	WatchdogRuns bool `json:"watchdog_runs,omitempty"`
	// WatchdogStandby echoes Ack.WatchdogStandby, if the host has a watchdog.
	WatchdogStandby string `json:"watchdog_standby,omitempty"`
	// Lease is what the host asks the ledger to record about its storage lease.
	Lease LeaseReport `json:"lease,omitzero"`
	// Observer is the health of the agent's own paths. Heartbeats are all hosts' heartbeats as it reads
	// them from the stores.
	Observer   ObserverView    `json:"observer"`
	Heartbeats []HeartbeatView `json:"beats,omitempty"`
	// CertificateEnds is when the agent's certificate expires.
	CertificateEnds time.Time `json:"certificate_ends,omitzero"`
	// RevokedSum is the checksum of the revocations that the agent enforces.
	RevokedSum string `json:"revoked_sum,omitempty"`
	// ConfigSHA is a fingerprint of the settings that must be the same on all hosts.
	ConfigSHA string `json:"config_sha,omitempty"`
	// Settings is the version of the cluster's settings that the agent runs.
	Settings SettingsState `json:"settings,omitzero"`
	// LostAutostarts names unprotected VMs here whose autostart Haven has left off.
	LostAutostarts []string `json:"lost_autostarts,omitempty"`
	// LostPaths are the network paths from this host that have failed.
	LostPaths []LostPath `json:"lost_paths,omitempty"`
	// BrokenJumboPaths are the paths from this host that carry small packets, and drop large ones.
	BrokenJumboPaths []JumboPath `json:"broken_jumbo_paths,omitempty"`
	// Unmounted are the mount points that the host needs now, and on which nothing is mounted.
	Unmounted []Unmounted `json:"unmounted,omitempty"`
	// StaleMounts are the mounts with stores or disks whose server no longer accepts their file handles.
	StaleMounts []Unmounted `json:"stale_mounts,omitempty"`
	// Setup has the faults in the host's set-up.
	Setup Setup `json:"setup,omitzero"`
	// Ceph says whether the Ceph daemons on the host may stop. It is zero if there are none, or the agent is too old to look.
	Ceph cephhost.Answer `json:"ceph,omitzero"`
	// UnlistedAddresses has, by storage fence device, an address from which the host reaches that storage and
	// which its settings lack.
	UnlistedAddresses map[string]netip.Addr `json:"unlisted_addresses,omitempty"`
	// KernelParts is nil while the host has no recent reading.
	KernelParts *KernelParts `json:"kernel_parts,omitempty"`
	// DataDisk is set while the host's data disk is nearly full or full.
	DataDisk *DataDisk `json:"data_disk,omitempty"`
	// Ledger is the latest checksum of the agent's own copy of the ledger.
	Ledger LedgerMark `json:"ledger,omitzero"`
	// DiskSums holds the disk checksums of the hosts in Ack.WatchedHosts, and this host's own if they are new.
	DiskSums []DiskSums `json:"disk_sums,omitempty"`
	// Startup tells a master whose agent has just restarted how long the cluster has been running.
	Startup Startup `json:"startup,omitzero"`
}

// Unmounted is a mount point that needs a mount: it has none, or a stale one.
type Unmounted struct {
	Point string `json:"point"`
	// Store is set if a heartbeat store belongs on this mount. Disks is set if a VM that is waiting to start has
	// a disk there or, for a stale mount, any VM.
	Store bool `json:"store,omitempty"`
	Disks bool `json:"disks,omitempty"`
}

// Startup is what an agent knows about the start of the cluster.
type Startup struct {
	// Age is how long the cluster has had a master, apart from elections.
	Age client.Millis `json:"age_ms,omitempty"`
	// Complete is set if every hypervisor has been up since then, or is known to be down.
	Complete bool `json:"complete,omitempty"`
}

// LedgerMark is the fingerprint of a copy of the ledger just before one log entry was applied. All
// copies must have the same fingerprint at the same index.
type LedgerMark struct {
	Index uint64 `json:"index"`
	Sum   string `json:"sum"`
}

// VMReady says for how long a VM on the reporting host has met a condition that
// other VMs wait for.
type VMReady struct {
	VM    haven.VMID      `json:"vm"`
	Ready haven.Readiness `json:"ready"`
	For   client.Millis   `json:"for_ms"`
}

// ReadinessCheck asks an agent to check whether a VM on its host meets a condition.
type ReadinessCheck struct {
	VM    haven.VMID      `json:"vm"`
	Ready haven.Readiness `json:"ready"`
}

// TrialResult says whether a condition that other VMs would wait for after a failure can be met.
type TrialResult struct {
	VM    haven.VMID      `json:"vm"`
	Ready haven.Readiness `json:"ready"`
	// Failure is why the test of the condition keeps failing. It is empty if the test has passed.
	Failure string `json:"failure,omitempty"`
	// Subnet is set if the test has passed through the host's own address in that subnet.
	Subnet netip.Prefix `json:"subnet,omitzero"`
}

// ObserverView is the state of an agent's own network, detection loop and stores. It tells the master
// whether to trust what the agent observes about other hosts.
type ObserverView struct {
	Majority haven.Tri   `json:"majority"`
	LoopOK   haven.Tri   `json:"loop_ok"`
	Stores   []StoreView `json:"stores,omitempty"`
}

// StoreView is the health of one heartbeat store as one agent sees it: whether the agent reads its
// own heartbeat back, and whether the heartbeats of other hosts change.
type StoreView struct {
	Store        string    `json:"store"`
	ID           string    `json:"id,omitempty"` // empty if it is unknown
	OwnReadBack  haven.Tri `json:"own_back"`
	OthersMoving haven.Tri `json:"others"`
	Hung         bool      `json:"hung,omitempty"`
	Why          string    `json:"why,omitempty"`
	// Mirror names the mirror between the hosts on which the store lies, such as "DRBD".
	Mirror string `json:"mirror,omitempty"`
	// ReadMicros and WriteMicros are how long the latest read and write took. They are for display only.
	ReadMicros  int64 `json:"read_us,omitempty"`
	WriteMicros int64 `json:"write_us,omitempty"`
}

// HeartbeatView is one host's heartbeat on one store as one agent reads it. Ages are measured by that
// agent's clock when it sends them.
type HeartbeatView struct {
	Store   string `json:"store"`
	StoreID string `json:"store_id,omitempty"` // the identity of what was read
	// Verified means that the record was intact, and that the same read returned the reader's own
	// heartbeat.
	Verified bool `json:"vouched,omitempty"`
	// Lease is set if the record says that the host holds a storage lease.
	Lease bool `json:"lease,omitempty"`
	// Watchdog is the bound of the armed watchdog in the record, or 0 for none.
	Watchdog    client.Millis     `json:"watchdog_ms,omitempty"`
	Host        haven.HostID      `json:"host"`
	Helper      bool              `json:"helper,omitempty"` // written by the helper
	Absent      bool              `json:"absent,omitempty"`
	Moving      haven.Tri         `json:"moving"`
	Still       bool              `json:"still,omitempty"`   // overdue, and this reader never saw it change
	Undated     bool              `json:"undated,omitempty"` // see storagebeat.View
	Late        client.Millis     `json:"late_ms,omitempty"` // likewise
	Took        client.Millis     `json:"took_ms,omitempty"` // likewise
	ReadAge     client.Millis     `json:"read_age_ms"`
	ReadTook    client.Millis     `json:"read_took_ms,omitempty"` // of the last read
	ChangedAge  client.Millis     `json:"changed_age_ms"`
	Boot        haven.BootID      `json:"boot,omitempty"`
	Interval    client.Millis     `json:"interval_ms,omitempty"`
	Isolated    haven.Tri         `json:"isolated"`
	SeesOthers  haven.Tri         `json:"sees_others"`
	LeaveReason haven.LeaveReason `json:"left,omitempty"`
	// State, Incarnation and Sequence, with Boot, identify the record.
	State       haven.StateID     `json:"state,omitempty"`
	Incarnation haven.Incarnation `json:"incarnation,omitempty"`
	Sequence    uint64            `json:"sequence,omitempty"`
	// FormerBoot is another boot ID that was still writing this heartbeat FormerAge ago, before Boot replaced
	// it.
	FormerBoot haven.BootID  `json:"former_boot,omitempty"`
	FormerAge  client.Millis `json:"former_age_ms,omitempty"`
}

// Ack is the master's answer to a report.
type Ack struct {
	Master haven.HostID `json:"master"`
	Term   haven.Term   `json:"term"`
	// GuardSum is the checksum of the current GuardList.
	GuardSum string `json:"guard_sum,omitempty"`
	// RevokedSum is the checksum of the master's revocations. An agent with a different checksum exchanges
	// revocations with the master.
	RevokedSum string `json:"revoked_sum,omitempty"`
	// SettledPaceID is the ID of a Pace that all live hosts run.
	SettledPaceID string `json:"settled,omitempty"`
	// Transition is the change of timing or stores that is in progress. It is sent to an agent that does not
	// know of it, because that agent may become the next master.
	Transition *config.Transition `json:"transition,omitempty"`
	// Registered means that the ledger has the agent's current identity. Until then the agent accepts
	// no orders. Rejected is the reason if it will never be registered.
	Registered bool   `json:"registered"`
	Rejected   string `json:"rejected,omitempty"`
	// NameContested means that another machine may be running under this name. The agent pauses its heartbeats.
	NameContested bool `json:"contested,omitempty"`
	// WantInventory requests the inventory, the host's capabilities and its guests in the next report.
	WantInventory bool `json:"want_inventory,omitempty"`
	// Protected lists the protected VMs that are defined on the host. SetAside lists those whose
	// definitions the host must set aside, because they run elsewhere.
	Protected []haven.VMAssignment `json:"protected,omitempty"`
	SetAside  []haven.VMID         `json:"set_aside,omitempty"`
	// ProtectedSHA is the digest of Protected, which is omitted if the report had the same digest.
	ProtectedSHA string `json:"protected_sha,omitempty"`
	// Recorded lists the host's recorded VMs. It is omitted if the report had the same RecordedSHA, which is
	// empty for an empty list.
	Recorded    []RecordedVM `json:"recorded,omitempty"`
	RecordedSHA string       `json:"recorded_sha,omitempty"`
	// LeaveRunning is the reason why the agent must not stop VMs if it is isolated: recovery is
	// disarmed, or its host is in maintenance. If empty, the configured response applies.
	LeaveRunning string `json:"leave_running,omitempty"`
	// WatchedHosts lists the hosts whose heartbeats must always be reported. Other hosts are reported only
	// when their heartbeats stop.
	WatchedHosts []haven.HostID `json:"watch,omitempty"`
	// Ready lists the readiness checks that the master requests.
	Ready []ReadinessCheck `json:"ready,omitempty"`
	// Trials lists the conditions that no VM may be waiting for now, but that are to be tried once.
	Trials []ReadinessCheck `json:"trials,omitempty"`
	// Settings names the ledger's settings. An agent that has others fetches them.
	Settings SettingsID `json:"settings,omitzero"`
	// Drained says that the host is about to be removed, and must disarm its watchdog.
	Drained bool `json:"drained,omitempty"`
	// PowersOff says that a cluster shutdown is about to power the host off. It disarms its watchdog.
	PowersOff bool `json:"powers_off,omitempty"`
	// Slot is the agent's slot on stores with numbered slots, or 0 for none.
	Slot uint16 `json:"slot,omitempty"`
	// Watchdog is the ledger's record of the agent's watchdog for this boot.
	Watchdog haven.Watchdog `json:"watchdog,omitzero"`
	// WatchdogStandby, if not empty, asks the agent to stop its watchdog, and explains why a reset would
	// not help. Otherwise the agent arms it.
	WatchdogStandby string `json:"watchdog_standby,omitempty"`
	// HelperMayFeed allows the helper's heartbeats to keep the watchdog fed. The former version
	// waits for it, so every master sets it.
	HelperMayFeed bool `json:"helper_counts,omitempty"`
	// Lease is about the storage lease of the agent's boot. It is set also if the agent is not registered.
	Lease LeaseAnswer `json:"lease,omitzero"`
	// LeadershipCheckAge is the time since the master began its latest successful leadership check with a
	// majority. It is negative if there was none, or if the field is absent.
	LeadershipCheckAge client.Millis `json:"verified_ms"`
	// ReportInterval is how long to wait before the next report.
	ReportInterval client.Millis `json:"every_ms"`
	// Startup is what the master knows about the cluster's start, in case the agent becomes the next master.
	Startup Startup `json:"startup,omitzero"`
}

// UnmarshalJSON treats an Ack without LeadershipCheckAge, as another version may send, as coming from a
// master that was never verified. Such an Ack does not count as liveness (P2).
func (a *Ack) UnmarshalJSON(data []byte) error {
	type plain Ack
	p := plain{LeadershipCheckAge: -1}
	if err := json.Unmarshal(data, &p); err != nil {
		return err
	}
	*a = Ack(p)
	return nil
}

// DataDisk describes a data directory that is short of space or cannot be written.
type DataDisk struct {
	// Full means that writes fail. Otherwise the disk is nearly full.
	Full bool `json:"full,omitempty"`
	// Detail names the directory, and gives the free space or the error.
	Detail string `json:"detail"`
}

// PreviousBoot says how long ago a host last ran before its reboot, and with which VMs.
type PreviousBoot struct {
	Boot     haven.BootID  `json:"boot"`
	Age      client.Millis `json:"age_ms"`
	VMs      []haven.VMID  `json:"vms,omitempty"`
	Complete bool          `json:"complete,omitempty"`
}
