package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Problem is the body of every error answer (RFC 9457).
type Problem struct {
	Type   string       `json:"type,omitempty"`
	Title  string       `json:"title"`
	Status int          `json:"status"`
	Detail string       `json:"detail,omitempty"`
	Master haven.HostID `json:"master,omitempty"` // the current master, for a "not the master" error
	// BMCKey is set if an invitation needs the operator to accept the key of the host's BMC.
	BMCKey *BMCKey `json:"bmc_key,omitempty"`
	// Causes say the same as Detail, if that names a flag of the command line or begins with the path of a setting.
	Causes []ErrorCause `json:"causes,omitempty"`
}

// ProblemBusy is the Type of a refusal that changed nothing, and that may end once the host has
// finished starting other VMs.
const ProblemBusy = "urn:haven:problem:busy"

// Member is one host as the gossip layer sees it.
type Member struct {
	Host     haven.HostID      `json:"host"`
	Address  string            `json:"address"`
	State    string            `json:"state"` // alive, dead, left, unknown
	Since    Millis            `json:"since_ms"`
	Left     haven.LeaveReason `json:"left,omitempty"` // the reason that its agent announced for leaving
	Role     haven.Role        `json:"role"`
	Zone     string            `json:"zone,omitempty"`
	Master   bool              `json:"master"`
	Voter    bool              `json:"voter"`
	Boot     haven.BootID      `json:"boot,omitempty"`
	Stranger string            `json:"stranger,omitempty"` // why the member is not accepted as part of the cluster
	Version  string            `json:"version,omitempty"`  // of its agent
}

// Members is the answer of /v1/members: this agent's own view.
type Members struct {
	Cluster     string       `json:"cluster"`
	Self        haven.HostID `json:"self"`
	Master      haven.HostID `json:"master,omitempty"`
	Term        haven.Term   `json:"term"`
	HealthScore int          `json:"health_score"` // 0 is healthy
	Members     []Member     `json:"members"`
}

// PathView is the state of one source of evidence about a host, for display.
type PathView struct {
	State string `json:"state"` // alive, silent, dead, stale, unknown, none
	Age   Millis `json:"age_ms,omitempty"`
	Why   string `json:"why,omitempty"`
}

// Host is one host as the master sees it.
type Host struct {
	Host      haven.HostID `json:"host"`
	Role      haven.Role   `json:"role"`
	Zone      string       `json:"zone,omitempty"`
	Address   string       `json:"address"`
	Boot      haven.BootID `json:"boot,omitempty"`
	Connected bool         `json:"connected"`
	// Registered is false for a configured host that never took part.
	Registered  bool             `json:"registered"`
	Verdict     haven.Verdict    `json:"verdict"`
	VerdictAge  Millis           `json:"verdict_age_ms"`
	Explanation string           `json:"explanation"`
	Missing     []string         `json:"missing,omitempty"` // the evidence that the detector still waits for
	Hold        haven.Hold       `json:"hold,omitzero"`
	Evidence    []haven.Evidence `json:"evidence,omitempty"`
	Network     PathView         `json:"network"`
	Storage     PathView         `json:"storage"`
	Helper      PathView         `json:"helper"`
	Power       PathView         `json:"power"`
	// PowerTrusted is set if, by current knowledge, "off" readings from all of the host's fence devices
	// would confirm it off.
	PowerTrusted bool `json:"power_trusted"`
	// PowerGUID is the GUID of the host's first fence device, recorded while the host was alive. Later
	// masters use it to recognise the device.
	PowerGUID string            `json:"power_guid,omitempty"`
	Left      haven.LeaveReason `json:"left,omitempty"` // the reason that its agent announced for leaving
	Incident  haven.IncidentID  `json:"incident,omitempty"`
	Proof     *haven.Proof      `json:"proof,omitempty"`
	VMs       int               `json:"vms"` // protected VMs that it owns
	Load      haven.HostLoad    `json:"load"`
	// GuestNetworks has the state of the networks that protected VMs use.
	GuestNetworks []GuestNetwork `json:"guest_networks,omitempty"`
	// CutOffMarks lists the networks for which the host is the last choice, because it has cut a guest off.
	CutOffMarks []CutOffMark `json:"cut_off_marks,omitempty"`
	// Hardware is nil if nothing is known about its parts.
	Hardware *Hardware `json:"hardware,omitempty"`
	// Networks lists the networks that VMs can use on the host. It is nil if the host did not report them.
	Networks    []string     `json:"networks,omitzero"`
	Refuses     string       `json:"refuses,omitempty"` // why the host accepts no new VMs, if so
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// Removing is set while it is being removed.
	Removing bool `json:"removing,omitempty"`
	// Vote is "master" or "voter", and empty for other hosts.
	Vote string `json:"vote,omitempty"`
	// Quarantine is the reason why a healthy host gets no VMs, or is the last choice for them.
	Quarantine string `json:"quarantine,omitempty"`
	// Watchdog is the host's declared watchdog deadline, or nil if it has none.
	Watchdog *HostWatchdog `json:"watchdog,omitempty"`
	// WatchdogMayRun is set if the agent reports that the device runs, even without a declared deadline.
	WatchdogMayRun bool `json:"watchdog_may_run,omitempty"`
	// WatchdogStandby is the reason why the master has asked the host to stop its watchdog for now.
	WatchdogStandby string `json:"watchdog_standby,omitempty"`
	// Lease is the state of its storage lease. It is nil for a witness, and while fencing.lease is off and it has none.
	Lease *HostLease `json:"lease,omitempty"`
	// UUID is the system UUID from the firmware, or empty if it is unknown.
	UUID string `json:"uuid,omitempty"`
	// StorageCut is set while it may be cut off from its storage, or may run stale copies of VMs.
	StorageCut *haven.Hold `json:"storage_cut,omitempty"`
	// Fenced is set if the host was fenced and waits for an operator to release it.
	Fenced *Fenced `json:"fenced,omitempty"`
	// Impostor says why another machine that runs under this name is refused. Signs of life may be that machine's.
	Impostor string `json:"impostor,omitempty"`
	// WrongDevice is set if the host is not fenced because one of its devices seems to belong to another host.
	WrongDevice string `json:"wrong_device,omitempty"`
	// CertificateEnds is when the agent's certificate expires, or zero if that was not reported.
	CertificateEnds time.Time `json:"certificate_ends,omitzero"`
	// ActionRequired is what waits for an operator because of this host.
	ActionRequired []ActionRequired `json:"action_required,omitempty"`
	// Devices are its fence devices with their latest tests.
	Devices []DeviceStatus `json:"devices,omitempty"`
	// Summary describes its state. ExplanationText and HoldText are Explanation and Hold in plain words.
	Summary         Summary `json:"summary,omitzero"`
	ExplanationText string  `json:"explanation_text,omitempty"`
	HoldText        string  `json:"hold_text,omitempty"`
	// QuarantineText and WrongDeviceText repeat Quarantine and WrongDevice.
	QuarantineText  string `json:"quarantine_text,omitempty"`
	WrongDeviceText string `json:"wrong_device_text,omitempty"`
}

// HostWatchdog is the ledger's record of a host's armed watchdog, and the state of the master's countdown.
// The watchdog resets the host once liveness events stop: reports that the master acknowledged, and written heartbeats.
type HostWatchdog struct {
	// Bound is the maximum time from the host's last liveness event to its reset; see [haven.Watchdog].
	Bound Millis `json:"bound_ms"`
	// Stores lists the stores whose heartbeats count as liveness events, by name if that is known.
	Stores []string `json:"stores"`
	// State is armed while the host is alive. Otherwise it is waiting, unknown, not-armed or proved, as
	// Why explains.
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
	// Stopped is set if the ledger is out of date: the host is off, or its last heartbeat withdrew the deadline.
	Stopped bool `json:"stopped,omitempty"`
	// Left is the minimum remaining time until the host is confirmed off, in the state waiting.
	Left Millis `json:"left_ms,omitempty"`
	// WhyText repeats Why.
	WhyText string `json:"why_text,omitempty"`
}

// ReasonHostOff is the Reason of a VM whose host is off. Clients compare it, so it must not change.
const ReasonHostOff = "host is off"

// ReasonDefinitionLost is the Reason of an unprotected VM whose host has lost its definition, as with a new system disk.
const ReasonDefinitionLost = "host has lost its definition"

// ReasonHeartbeat is the Reason of a VM whose state is known only from its host's storage heartbeat.
const ReasonHeartbeat = "by heartbeat"

// VM is one VM as the ledger has it.
type VM struct {
	VM        haven.VMID        `json:"vm"`
	Name      string            `json:"name"`
	Protected bool              `json:"protected"`
	Desired   string            `json:"desired"`
	Phase     string            `json:"phase"` // owned, freed, ordered
	Owner     haven.HostID      `json:"owner"`
	Epoch     haven.Epoch       `json:"epoch"`
	State     haven.VMState     `json:"state"`            // as its owner reports it; unknown if it does not
	Reason    string            `json:"reason,omitempty"` // libvirt's reason for the state
	MemoryMiB uint64            `json:"memory_mib"`
	VCPUs     int               `json:"vcpus"`
	Hold      haven.Hold        `json:"hold,omitzero"`
	Order     haven.OrderStatus `json:"order,omitempty"`
	Incident  haven.IncidentID  `json:"incident,omitempty"`
	Migration *Migration        `json:"migration,omitempty"` // the latest
	// Starting is set while its start is in progress. libvirt may report no State meanwhile.
	Starting bool `json:"starting,omitempty"`
	// StopRequested is set for a protected VM while an operator's request to shut it down is in force.
	StopRequested bool `json:"stop_requested,omitempty"`
	// Stale is set if no master answered, so that this is only what the agent last knew.
	Stale bool `json:"stale,omitempty"`
	// PendingMove is an operator's request to migrate the VM, until the migration begins.
	PendingMove *PendingMove `json:"pending_move,omitempty"`
	// ToMove is set while an operator's request to migrate the VM is pending.
	ToMove bool   `json:"to_move,omitempty"`
	Why    string `json:"why,omitempty"` // why it is not protected, or why it waits
	// Manager is the cloud manager that owns it, if any.
	Manager haven.Manager `json:"manager,omitempty"`
	// RecoveredBy is that manager, if Haven would ask it to recover the guest. Name is then the
	// manager's name for it, and Domain libvirt's.
	RecoveredBy haven.Manager `json:"recovered_by,omitempty"`
	Domain      string        `json:"domain,omitempty"`
	// NotProtected is a code for why the VM is not protected. If Protected is also set, its protection is ending.
	NotProtected string         `json:"not_protected,omitempty"`
	Priority     haven.Priority `json:"priority,omitempty"`
	// Obstacles are the reasons why the VM can run only on its current host.
	Obstacles []haven.Obstacle `json:"obstacles,omitempty"`
	// Failover says whether it could start on another host, and FailoverProblems what other
	// hosts lack. Only the master knows these, and only for protected VMs that are to run.
	Failover         FailoverState     `json:"failover,omitempty"`
	FailoverProblems []FailoverProblem `json:"failover_problems,omitempty"`
	// Verification is that of the restart or migration that began its present run on this host, or nil.
	Verification *Verification `json:"verification,omitempty"`
	// Readiness says whether the VM would be restarted. Unlike Failover, it also considers fencing, the quorum and capacity.
	Readiness *VMReadiness `json:"readiness,omitempty"`
	// Guest says whether its guest works. It is nil for a VM that does not run, unless that is in a crash loop.
	Guest *GuestStatus `json:"guest,omitempty"`
	// NetworkProblem is set while one of its networks is down on its host. NetworkResponse says
	// whether Haven moves it.
	NetworkProblem  string `json:"network_problem,omitempty"`
	NetworkResponse string `json:"network_response,omitempty"`
	// StorageProblem is set while the storage of its disks does not work on its own host, or its disk
	// requests keep failing. It is then not healthy, whatever its State. StorageFix says what to do.
	StorageProblem string `json:"storage_problem,omitempty"`
	StorageFix     string `json:"storage_remedy,omitempty"`
	// FirmwareSaved is when its UEFI variables and TPM state were last replicated.
	FirmwareSaved time.Time `json:"firmware_saved,omitzero"`
	// FirmwareStates lists the earlier UEFI and TPM states, oldest first. FirmwareWarning is set after a state
	// was replaced unexpectedly, and during FirmwareRestore.
	FirmwareStates  []FirmwareState  `json:"firmware_states,omitempty"`
	FirmwareWarning string           `json:"firmware_warning,omitempty"`
	FirmwareRestore *FirmwareRestore `json:"firmware_restore,omitempty"`
	// Backups is zero for a VM without snapshots and backup checkpoints.
	Backups Backups `json:"backups,omitzero"`
	// Adapted says how the running VM differs from its definition, since Haven started it.
	Adapted string `json:"adapted,omitempty"`
	// Failback describes the pending migration back, after a failure displaced the VM.
	Failback string `json:"failback,omitempty"`
	// MigrationTargets says where it could migrate. It is set only if the request asked for that check.
	MigrationTargets []MigrationTargets `json:"migration_targets,omitempty"`
	// Remediations lists the remediations of the VM while it was paused or hung, newest first.
	Remediations []Treatment `json:"treated,omitempty"`
	// Crashes counts the VM's unexpected stops in the last hour, and CrashesText describes them.
	Crashes     *Crashes `json:"crashes,omitempty"`
	CrashesText string   `json:"crashes_text,omitempty"`
	// LeftSaved is set while the VM stays off because its memory was saved to disk when its host went down.
	LeftSaved *LeftSaved `json:"left_saved,omitempty"`
	// HoldText is Hold in plain words.
	HoldText string `json:"hold_text,omitempty"`
}

// Treatment records one remediation: an attempt by Haven to resume, reset or stop a paused or hung VM.
type Treatment struct {
	At     time.Time    `json:"at"`
	Host   haven.HostID `json:"host"`
	Do     string       `json:"do"`     // resume, reset or stop
	For    string       `json:"for"`    // the reason of the hold that it was meant to resolve
	Result string       `json:"result"` // done, failed or under way
	Detail string       `json:"detail,omitempty"`
	// DetailText repeats Detail.
	DetailText string `json:"detail_text,omitempty"`
}

// Raft is the answer of /v1/raft: this agent's own view.
type Raft struct {
	Self         haven.HostID `json:"self"`
	State        string       `json:"state"`
	Leader       haven.HostID `json:"leader,omitempty"`
	Term         uint64       `json:"term"`
	Generation   uint64       `json:"generation"`
	LastIndex    uint64       `json:"last_index"`
	CommitIndex  uint64       `json:"commit_index"`
	AppliedIndex uint64       `json:"applied_index"`
	Snapshot     uint64       `json:"snapshot_index"`
	Servers      []RaftServer `json:"servers"`
	// NewerVoters is set if there is no leader, and another host's newer log has other voters than Servers.
	NewerVoters []haven.HostID `json:"newer_voters,omitempty"`
	// Store is set if a store votes, or should and cannot.
	Store *StoreVote `json:"store,omitempty"`
}

// StoreVote describes the store that casts the third vote in a cluster of two hosts, as one host sees it.
type StoreVote struct {
	// Store is empty if none votes.
	Store string `json:"store,omitempty"`
	// Error says why this host could not lead with the vote, or why there is none.
	Error string `json:"error,omitempty"`
}

// RaftServer is one server of the Raft configuration.
type RaftServer struct {
	ID          string       `json:"id"`
	Host        haven.HostID `json:"host,omitempty"`
	Address     string       `json:"address"`
	Voter       bool         `json:"voter"`
	Leader      bool         `json:"leader"`
	LastContact *Millis      `json:"last_contact_ms,omitempty"`
}

// Status is an overview of the cluster.
type Status struct {
	Cluster    string       `json:"cluster"`
	Self       haven.HostID `json:"self"`
	Master     haven.HostID `json:"master,omitempty"`
	Term       haven.Term   `json:"term"`
	Version    string       `json:"version"`
	Armed      bool         `json:"armed"`
	DisarmedBy string       `json:"disarmed_by,omitempty"`
	DisarmedAt time.Time    `json:"disarmed_at,omitzero"`
	// DisarmReason is the reason that the operator gave. DisarmPending describes the work that must finish
	// before disarming takes effect, and is empty afterwards.
	DisarmReason  string `json:"disarm_reason,omitempty"`
	DisarmPending string `json:"disarm_pending,omitempty"`
	// Sentence is the health of the cluster in one sentence.
	Sentence string       `json:"sentence"`
	Healthy  bool         `json:"healthy"`
	Holds    []haven.Hold `json:"holds,omitempty"`
	// Readiness says whether a failover would work.
	Readiness *Readiness `json:"readiness,omitempty"`
	// Held lists all holds: those on the cluster, on incidents, on hosts and on VMs.
	Held      []Held `json:"held,omitempty"`
	Hosts     int    `json:"hosts"`
	HostsUp   int    `json:"hosts_up"`
	VMs       int    `json:"vms"`
	VMsUp     int    `json:"vms_up"`
	Incidents int    `json:"incidents_open"`
	// VMsUnknown counts the protected VMs that should run and are in an unknown state. VMsUp does not count them.
	VMsUnknown int `json:"vms_unknown,omitempty"`
	// VMsNotWorking counts the VMs, protected or not, whose guests do not work. VMsUp may count them too.
	VMsNotWorking int `json:"vms_not_working,omitempty"`
	// ActionRequired lists what waits for an operator, at most 50 entries.
	ActionRequired []ActionRequired `json:"action_required,omitempty"`
	// Summaries describe what is wrong now and what ended in the last hour, the most urgent first.
	// SummariesOmitted counts those beyond the first ten.
	Summaries        []Summary `json:"summaries,omitempty"`
	SummariesOmitted int       `json:"summaries_omitted,omitempty"`
	// Timers are the first ten waits that delay a restart now: those of hosts, then those of VMs.
	Timers []Timer `json:"timers,omitempty"`
	// PowerDowns says how much of fencing.limit is used up.
	PowerDowns PowerDowns `json:"power_downs,omitzero"`
	// Level is the ledger's feature level. Upgrade names the hosts, if any, that keep it from rising.
	Level   int    `json:"level,omitempty"`
	Upgrade string `json:"upgrade,omitempty"`
	// PlannedWork describes the roll or cluster shutdown that is in progress.
	PlannedWork string `json:"planned_work,omitempty"`
	// Policies lists up to 20 problems with VM policies.
	Policies []string `json:"policies,omitempty"`
	// NoNotifications means that no notification target is set.
	NoNotifications bool `json:"no_notifications,omitempty"`
	// Capacity is nil while the master does not know it, or does not watch it.
	Capacity *CapacityBrief `json:"capacity,omitempty"`
	// Rebalance is a sentence while migrations are suggested, or are being made.
	Rebalance string `json:"rebalance,omitempty"`
	// Certificates lists the host certificates that have expired or expire within 30 days.
	Certificates []string `json:"certificates,omitempty"`
	// Local is what the answering agent knows about itself.
	Local SelfView `json:"local,omitzero"`
	// OtherDashboards are those of up to six other hosts than the answering one, voters first.
	OtherDashboards []Dashboard `json:"other_dashboards,omitempty"`
	// Stale is set if the agent could not reach the master, so the answer may be outdated.
	Stale bool `json:"stale,omitempty"`
}

// Dashboard is the address of a host's dashboard.
type Dashboard struct {
	Host haven.HostID `json:"host"`
	URL  string       `json:"url"`
}

// PowerDowns counts the power-offs within the window of fencing.limit. At the limit, the next power-off waits.
type PowerDowns struct {
	Used   int    `json:"used"`
	Limit  int    `json:"limit"`
	Window Millis `json:"window_ms"`
}

// SelfView is what an agent knows about its own network.
type SelfView struct {
	State    string    `json:"state"` // connected, alone, partitioned, isolated
	Since    time.Time `json:"since,omitzero"`
	Why      string    `json:"why,omitempty"`
	Reached  int       `json:"reached"` // hosts, itself included
	Hosts    int       `json:"hosts"`   // hosts that are not confirmed off
	Majority haven.Tri `json:"majority"`
	// Watchdog is nil where there is none.
	Watchdog *WatchdogView `json:"watchdog,omitempty"`
	// Lease is nil while fencing.lease is off, and no lease is in force.
	Lease *LeaseView `json:"lease,omitempty"`
}

// WatchdogView is the state of an agent's own watchdog.
type WatchdogView struct {
	State    string         `json:"state"` // off, armed, silent, disarming, left-armed
	Device   string         `json:"device,omitempty"`
	Declared haven.Watchdog `json:"declared,omitzero"` // the reset deadline that the agent announces
	// Agreed is set if the master's last response confirmed Declared.
	Agreed  bool   `json:"agreed,omitempty"`
	LifeAge Millis `json:"life_age_ms,omitempty"` // time since the last acknowledged report or written heartbeat
	// ResetsIn is the time until the reset. It is set while liveness events have stopped.
	ResetsIn Millis `json:"resets_in_ms,omitempty"`
	Why      string `json:"why,omitempty"` // what is wrong
	// Standby explains why the watchdog is stopped for now, when a reset would not help.
	Standby string `json:"standby,omitempty"`
}

// Act is the request body of an operator's action. Most fields apply only to certain actions.
type Act struct {
	By     string `json:"by"`
	Reason string `json:"reason,omitempty"`
	// Force overrides the action's safety check, such as that a host shows no sign of life.
	Force bool `json:"force,omitempty"`
	// Tokens makes a revocation also cover the bearer tokens and join tokens that were created with the
	// revoked credential.
	Tokens bool `json:"tokens,omitempty"`
	// VMs is the action for the VMs of a host that enters maintenance: migrate, shutdown, or empty to leave them.
	VMs string `json:"vms,omitempty"`
	// To is the target of a migration, or empty for any suitable host. Cancel withdraws the request.
	To     haven.HostID `json:"to,omitempty"`
	Cancel bool         `json:"cancel,omitempty"`
	// StartOn is the host on which a VM is to start, or empty for Haven's choice.
	StartOn haven.HostID `json:"start_on,omitempty"`
	// WhenPossible accepts a migration or maintenance although a VM cannot migrate now. The VM migrates once it can.
	WhenPossible bool `json:"when_possible,omitempty"`
	// Again repeats a shutdown request to the guest. It neither renews nor prolongs the earlier request.
	Again bool `json:"again,omitempty"`
	// FirmwareState is the number of the earlier UEFI and TPM state to restore or discard.
	FirmwareState int `json:"firmware_state,omitempty"`
	// AcceptFirmwareLoss lets a retry start the VM with outdated or blank UEFI variables and TPM state.
	AcceptFirmwareLoss bool `json:"accept_firmware_loss,omitempty"`
	// AcceptChangedDisks lets a retry start the VM from other files on shared storage than it last ran with.
	AcceptChangedDisks bool `json:"accept_changed_disks,omitempty"`
	// AcceptOldDisks lets a retry start the VM from its recorded disks although it seems to have newer ones.
	AcceptOldDisks bool `json:"accept_old_disks,omitempty"`
	// DefinitionFrom makes a retry replace the VM's recorded definition with the one on this host.
	DefinitionFrom haven.HostID `json:"definition_from,omitempty"`
	// Now makes disarming also stop the recovery that is in progress.
	Now bool `json:"now,omitempty"`
	// Light is how many seconds the identify light blinks, up to MaxBlinkSeconds; 0 turns it off. The default is
	// MaxBlinkSeconds, or the device's own duration if that cannot be set.
	Light *int `json:"light_s,omitempty"`
	// Drain migrates a host's VMs before the host is removed. Cancel stops a removal.
	Drain bool `json:"drain,omitempty"`
	// Stopped makes the removal of a host also forget the VMs that are stopped on it.
	Stopped bool `json:"stopped,omitempty"`
	// Key and Fingerprint identify a gossip key. Installing without a Key generates a new one.
	Key         SecretKey `json:"key,omitempty"`
	Fingerprint string    `json:"fingerprint,omitempty"`
	// File is a backup that is to be restored.
	File []byte `json:"file,omitempty"`
}

// MaxBlinkSeconds is the longest that a light is made to blink, in seconds: IPMI's
// Chassis Identify has one byte for it.
const MaxBlinkSeconds = 255
