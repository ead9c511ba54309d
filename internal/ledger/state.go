package ledger

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/pki"
)

// Limits of the ledger. Histories are trimmed to their limits; hosts, VMs and definitions beyond
// theirs are rejected.
const (
	MaxHosts           = 1024
	MaxVMs             = 65536
	MaxDefinitionBytes = 1 << 20 // of one uncompressed definition
	// MaxPackedBytes limits a compressed definition. In base64 and with its envelope, it must fit into one
	// log entry of 512 KiB.
	MaxPackedBytes     = 300 << 10
	MaxClosedIncidents = 200
	MaxTimeline        = 128 // entries of one incident; the middle is dropped
	MaxFences          = 512 // incidents in which a host was powered down
	MaxFenceAttempts   = 64  // of one incident; the first ones are dropped
	MaxAttempts        = 128 // of one VM: enough for the most local restarts that a policy allows, plus starts elsewhere
	MaxPastBoots       = 32  // of one host, and agent states of one boot
	MaxEvidence        = 48  // of one entry
)

// State is the replicated state. It changes only through Apply, which is a
// pure function of the state and the command.
type State struct {
	Cluster    string `json:"cluster"`
	Generation uint64 `json:"generation"`
	// Level is the version of the ledger's format. Newer commands and fields are neither written nor
	// applied; see RaiseLevel.
	Level int `json:"level"`
	// Disarm is set while an operator has switched recovery off.
	Disarm *Disarm                `json:"disarm,omitempty"`
	Hosts  map[haven.HostID]*Host `json:"hosts"`
	VMs    map[haven.VMID]*VM     `json:"vms"`
	// Recorded has the persistent VMs that are not in VMs. Each is Unprotected and in PhaseOwned. Its owner is the host
	// that its definition was read from, and Desired says whether it was active there.
	Recorded map[haven.VMID]*VM `json:"recorded,omitempty" level:"8"`
	// Overrides holds the operators' overrides for individual VMs.
	Overrides map[haven.VMID]*Override       `json:"wishes,omitempty"`
	Incidents map[haven.IncidentID]*Incident `json:"incidents"`
	// Fences is the history that the power-off limit counts: one power-off for each incident, ordered by
	// its last attempt.
	Fences []Fence `json:"fences,omitempty"`
	// AuditLog is the audit log, oldest first.
	AuditLog []Act `json:"acts,omitempty"`
	// MaxRemovedEpoch is the highest epoch of any VM that has left the ledger. A VM that is protected again
	// continues above it, because agents remember the old epochs.
	MaxRemovedEpoch haven.Epoch `json:"forgotten,omitempty"`
	// LastSlot is the highest slot that was given to a host.
	LastSlot uint16 `json:"last_slot,omitempty"`
	// FreeSlots are the slots of removed hosts, in the order of reuse.
	FreeSlots []FreeSlot `json:"free_slots,omitempty" level:"3"`
	// Removed lists the recently removed hosts, oldest first.
	Removed []Removed `json:"removed,omitempty"`
	// Decisions lists the recent changes of verdicts, oldest first.
	Decisions []Decision `json:"decisions,omitempty"`
	// ClusterOutages and SentAlarms hold the recent records, oldest first.
	ClusterOutages []ClusterOutage `json:"cluster_outages,omitempty" level:"4"`
	SentAlarms     []SentAlarm     `json:"sent_alarms,omitempty" level:"4"`
	// Tokens are the bearer tokens by name, and RevokedTokenHashes the hashes of those that were
	// revoked last.
	Tokens             map[string]*Token `json:"tokens,omitempty"`
	RevokedTokenHashes []string          `json:"revoked,omitempty"`
	// Revocations lists the revoked certificates.
	Revocations pki.Revocations `json:"revocations,omitempty" level:"5"`
	// Invitations are those of hosts that may join, or have joined lately.
	Invitations map[haven.HostID]Invited `json:"invitations,omitempty" level:"3"`
	Signer      *Signer                  `json:"signer,omitempty" level:"3"`
	// Settings is nil while the cluster is configured by the hosts' files.
	Settings *Settings `json:"settings,omitempty" level:"3"`
	// Claims are the starts by hand that are in progress; see [State.ClaimOn].
	Claims map[haven.VMID]Claim `json:"claims,omitempty" level:"4"`
	// Rollout is the latest roll, and Shutdown the latest cluster shutdown.
	Rollout  *Rollout  `json:"rollout,omitempty" level:"4"`
	Shutdown *Shutdown `json:"shutdown,omitempty" level:"4"`
	// Rebalance is the latest run.
	Rebalance *Rebalance `json:"rebalance,omitempty" level:"4"`
}

// Host is the ledger's record of one host.
type Host struct {
	ID          haven.HostID      `json:"id"`
	Role        haven.Role        `json:"role"`
	Address     string            `json:"address"`
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	// Generation is the ledger's generation when the host last registered.
	Generation   uint64    `json:"generation"`
	RegisteredAt time.Time `json:"registered_at"`
	// Incident is the open incident about the present boot, if any. Older ones
	// may be open still, for VMs that wait.
	Incident haven.IncidentID `json:"incident,omitempty"`
	// Proof shows that a boot of this host has ended. It is valid while Proof.Boot equals Boot, and only
	// within its generation.
	Proof *haven.Proof `json:"proof,omitempty"`
	// ShutdownProof shows that the host is off after it announced its shutdown. It is valid while ShutdownProof.Boot equals
	// Boot, and until the host registers again.
	ShutdownProof *haven.Proof `json:"off,omitempty"`
	// PastBoots lists the recent boots that have ended, oldest first. They may not register again, so that
	// a delayed old registration cannot end the current boot.
	PastBoots []haven.BootID `json:"past_boots,omitempty"`
	// RebootedAt is when the present boot replaced the last of them.
	RebootedAt time.Time `json:"rebooted_at,omitzero" level:"4"`
	// OffBoots are the latest boots that never registered and are confirmed off: the VMs that
	// their last heartbeats list are gone.
	OffBoots []haven.BootID `json:"off_boots,omitempty" level:"2"`
	// Impostors are the latest boots of other machines that used this host's name.
	Impostors []Impostor `json:"impostors,omitempty" level:"4"`
	// PastStates lists the agent states (data directories) that were replaced during the current boot. One
	// that returns, for example from a backup, lacks later orders, and could report an order as refused
	// that was carried out.
	PastStates []haven.StateID `json:"past_states,omitempty"`
	// ReleasedBy names the operator who decided, after a restore, not to wait for this host.
	ReleasedBy string `json:"released,omitempty"`
	// Power is what was learnt about the host's BMC.
	Power PowerTrust `json:"power,omitzero"`
	// Slot is the host's heartbeat slot on stores that number them, from 1 to MaxHosts. It is 0 for a
	// witness, which writes no heartbeats.
	Slot uint16 `json:"slot,omitempty"`
	// Maintenance is set while an operator has the host in maintenance.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// Removal is set while the host is being removed.
	Removal *Removal `json:"removal,omitempty" level:"3"`
	// Watchdog is what the host has declared about its watchdog in this boot. WatchdogReportNumber is the number
	// of the report that declared it, within the agent's current run.
	Watchdog             haven.Watchdog `json:"watchdog,omitzero"`
	WatchdogReportNumber uint64         `json:"watchdog_asked,omitempty"`
	// Lease is the state of its storage lease in this boot.
	Lease HostLease `json:"lease,omitzero" level:"7"`
	// Fenced is set while a host that was fenced waits for an operator's release.
	Fenced *Fenced `json:"fenced,omitempty"`
	// UUID is the system UUID from the firmware, or empty if the agent cannot read it.
	UUID string `json:"uuid,omitempty"`
	// Version is that of the agent that registered last, and Level the newest level of
	// the ledger that it understands.
	Version string `json:"version,omitempty"`
	Level   int    `json:"level"`
	// MayHaveUnlistedDefinitions is set while it may have definitions that VMs left before level 3, which no LeftoverDefinitionHosts lists.
	MayHaveUnlistedDefinitions bool `json:"unswept,omitempty" level:"3"`
	// Guests are the cloud managers' guests that it ran when it last reported.
	Guests []Guest `json:"guests,omitempty" level:"3"`
	// Cut is set while it may be cut off from its storage. Cuts counts how often it was.
	Cut  *Cut `json:"cut,omitempty" level:"3"`
	Cuts int  `json:"cuts,omitempty" level:"3"`
	// StaleCopies are VMs that were freed from this boot while it may still run them. They cannot
	// write, so no start waits for the host to confirm that they are gone.
	StaleCopies []FencedVM `json:"stale_copies,omitempty" level:"3"`
	// Platform is what a cloud manager was asked to do about it.
	Platform *Platform `json:"platform,omitempty" level:"3"`
	// LockTests say how its storage locks can be released. LockTestsIndex is the log index of their last change.
	LockTests      LockTests `json:"lock_tests,omitzero" level:"4"`
	LockTestsIndex uint64    `json:"lock_tests_index,omitempty" level:"4"`
	// NFSLookups say which voters have found its NFS clients. A change of them counts for LockTestsIndex too.
	NFSLookups []NFSLookup `json:"nfs_lookups,omitempty" level:"8"`
	// CutOffMarks say from which networks it has cut guests off, oldest first.
	CutOffMarks []CutOffMark `json:"cut_off_marks,omitempty" level:"8"`
	// Hardware has the faults of its parts.
	Hardware Hardware `json:"hardware,omitzero" level:"8"`
	// PeakMiB is the most memory that its running VMs had together when one of them was stopped.
	PeakMiB uint64 `json:"peak_mib,omitempty" level:"6"`
	// Guard is what it last reported of its start guard.
	Guard Guard `json:"guard,omitzero" level:"4"`
}

// HasProof reports whether there is a Proof for the host's registered boot.
func (h *Host) HasProof() bool { return h.Proof != nil && h.Proof.Boot == h.Boot }

// OnlyCutOff reports whether the proof for the host's registered boot is one after which it may still be running.
func (h *Host) OnlyCutOff() bool {
	return h.HasProof() && (h.Proof.Kind == haven.ProofDevice || h.Proof.Kind == haven.ProofLease)
}

// PowerTrust is what the ledger remembers about a host's BMC across masters.
type PowerTrust struct {
	// GUID is the BMC's system GUID, as read while the host was alive.
	GUID string `json:"guid,omitempty"`
	// Distrust says why the BMC's reading is not a proof, until an operator
	// clears it. Empty means that it is trusted on the usual conditions.
	Distrust string `json:"distrust,omitempty"`
	// WrongTarget is set if the distrusted device showed another GUID. It identifies the device's address
	// in the settings of that time; see [RestoreTrust].
	WrongTarget string `json:"wrong_target,omitempty" level:"4"`
	// ClearCount counts how often an operator has cleared a distrust. When it grows, every agent drops its
	// local distrust too.
	ClearCount uint64 `json:"cleared,omitempty"`
	// Requested is an operator's trust that has not taken effect yet.
	Requested TrustRequest `json:"requested,omitzero" level:"6"`
	// Doubts are devices that seem to be another host's. While there is one, the
	// host is not fenced.
	Doubts []DeviceDoubt `json:"doubts,omitempty"`
	// AcceptedGUIDs lists the GUIDs that an operator has confirmed as this host's, despite any mismatch.
	AcceptedGUIDs []string `json:"accepted,omitempty"`
	// Storage holds the fingerprint of each trusted device of fencing.storage, by name; see [TrustStorage].
	Storage map[string]string `json:"storage,omitempty" level:"3"`
}

// Desired is the state in which a VM's user wants it.
type Desired string

// The desired states.
const (
	DesiredRunning Desired = "running"
	DesiredStopped Desired = "stopped"
)

// Phase says who may run a VM.
type Phase string

// The phases of a VM.
const (
	PhaseOwned   Phase = "owned"   // the owner runs it, or its user stopped it there
	PhaseFreed   Phase = "freed"   // no host may run it; it waits for a start
	PhaseOrdered Phase = "ordered" // the owner was ordered to start it
)

// VM is the ledger's record of one VM.
type VM struct {
	ID         haven.VMID `json:"id"`
	Name       string     `json:"name"`
	MemoryMiB  uint64     `json:"memory_mib"`
	VCPUs      int        `json:"vcpus"`
	Definition Definition `json:"definition"`
	// Facts are derived from the definition.
	Facts haven.VMFacts `json:"facts,omitzero"`
	// Revision shows whether the definition is still the newest.
	Revision VMRevision `json:"revision,omitzero" level:"4"`
	// Unprotected marks an unprotected VM. It is in State.VMs, as a tracked VM, only while Haven migrates it, shuts
	// it down, or starts it for an operator.
	Unprotected bool `json:"passenger,omitempty" level:"2"`
	// Autostart is set if the VM is to start with its host. The flag is restored in libvirt when the
	// protection ends.
	Autostart bool    `json:"autostart,omitempty"`
	Desired   Desired `json:"desired"`
	Phase     Phase   `json:"phase"`
	// Owner is the one host, in one boot, that may run the VM. In PhaseFreed it
	// is the last one.
	Owner     haven.HostID `json:"owner"`
	OwnerBoot haven.BootID `json:"owner_boot"`
	// OwnerState is the owner's agent state when a recorded VM's definition was read. It is empty in State.VMs.
	OwnerState haven.StateID `json:"owner_state,omitempty" level:"8"`
	// ListedInBoot is the latest boot of which a [NoteListed] says that it had the definition.
	ListedInBoot haven.BootID `json:"listed_in_boot,omitempty" level:"8"`
	// StartRequested is set while an operator's start overrides the priority off. It is never set in PhaseOwned.
	StartRequested bool `json:"start_requested,omitempty" level:"8"`
	// Epoch grows with each change of owner and each start.
	Epoch haven.Epoch `json:"epoch"`
	// Freed records why the VM lost its owner, in PhaseFreed.
	Freed *Freed `json:"freed,omitempty"`
	// Order is the latest order. In PhaseOrdered it is still pending.
	Order    *OrderRecord `json:"order,omitempty"`
	Attempts []Attempt    `json:"attempts,omitempty"`
	Hold     haven.Hold   `json:"hold,omitzero"`
	// Migrating is set if the VM was migrating when it was last seen. It is then not started until the
	// state of both the source and the target is known.
	Migrating bool `json:"migrating,omitempty"`
	// Migration is the latest migration that Haven initiated, MoveRequest an operator's pending request, and ReturnTo
	// the host to which the VM returns after planned work.
	Migration   *Migration   `json:"migration,omitempty"`
	MoveRequest *MoveRequest `json:"move,omitempty"`
	ReturnTo    *Departure   `json:"left,omitempty"`
	// DisplacedFrom is the host that it ran on before a failure, until it is back or is migrated.
	DisplacedFrom *Departure `json:"displaced,omitempty" level:"3"`
	// LostNetwork is the host that it last left because a network was down there.
	LostNetwork *Departure `json:"lost_network,omitempty" level:"4"`
	// Incident is the one whose proof freed the VM, until it runs again.
	Incident haven.IncidentID `json:"incident,omitempty"`
	// Remediations lists the recent remediations of the VM, oldest first.
	Remediations []Remediation `json:"remedies,omitempty"`
	// QueuedAt is when the VM began to wait for a start, and zero while it runs. Refused or failed starts
	// and the death of a target do not reset it, so every master computes the same waiting times.
	QueuedAt time.Time `json:"queued,omitzero"`
	// AttemptsResetEpoch is the epoch up to which attempts no longer count. GaveUp is set once the attempts are used up.
	AttemptsResetEpoch haven.Epoch `json:"forgiven,omitempty"`
	GaveUp             *GaveUp     `json:"gave_up,omitempty"`
	// LastHost is where the VM ran last. Unlike Owner, it does not follow starts that fail.
	LastHost haven.HostID `json:"last_host,omitempty" level:"3"`
	// LeftoverDefinitionHosts are the hosts on which it may have left its definition when it went elsewhere.
	LeftoverDefinitionHosts []haven.HostID `json:"stale_on,omitempty" level:"3"`
	// RequirementsEpoch is the epoch in which Facts.Needs, the VM's requirements of a host, was read; 0 if it was not.
	RequirementsEpoch haven.Epoch `json:"needs_epoch,omitempty" level:"3"`
	// Firmware is the copy of its UEFI variables and TPM state. FirmwareLossAccepted lets the
	// next start use an outdated copy, or blank state.
	Firmware             FirmwareCopy `json:"firmware,omitzero" level:"3"`
	FirmwareLossAccepted bool         `json:"firmware_loss_accepted,omitempty" level:"3"`
	// FirmwareHistory has the copies that Firmware replaced.
	FirmwareHistory FirmwareHistory `json:"firmware_history,omitzero" level:"4"`
	// ChangedDisksAccepted lets the next start use other files on shared storage than those that
	// the VM ran with, such as images that were restored.
	ChangedDisksAccepted bool `json:"changed_disks_accepted,omitempty" level:"3"`
	// Save is its latest stop with saved memory; see [VM.Saved].
	Save Save `json:"save,omitzero" level:"4"`
	// HandStart is its latest start by hand.
	HandStart HandStart `json:"hand_start,omitzero" level:"8"`
	// Stop is an operator's latest request to shut it down; see [VM.StopRequested].
	Stop StopRequest `json:"stop,omitzero" level:"5"`
	// ShutdownAskedUntil is when planned work ended that had asked its guest to shut down. It is zero unless the VM
	// has kept running since; see [VM.MayShutDownLate].
	ShutdownAskedUntil time.Time `json:"shutdown_asked_until,omitzero" level:"8"`
	// LastHostOnlyEpoch is the epoch up to which no host but LastHost can have started it since it went down
	// there; see [VM.MemoryCurrentOn].
	LastHostOnlyEpoch haven.Epoch `json:"last_host_only_epoch,omitempty" level:"8"`
	// RelocatedIn is the epoch that began with its latest move while stopped.
	RelocatedIn haven.Epoch `json:"relocated_in,omitempty" level:"5"`
	// SnapshotMetadata is the copy of its snapshot and checkpoint metadata.
	SnapshotMetadata HistoryCopy `json:"history,omitzero" level:"4"`
	// Outages lists the recent periods in which the VM was down, oldest first.
	Outages []Outage `json:"outages,omitempty" level:"3"`
	// OutagesCompleteSince is when its protection began, or the ledger was last upgraded or restored. Every later
	// outage was recorded, but may have been dropped for the limit. It is zero for an unprotected VM.
	OutagesCompleteSince time.Time `json:"outages_complete_since,omitzero" level:"8"`
	// Baseline is the traffic that its guest usually has.
	Baseline gueststatus.Baseline `json:"baseline,omitzero" level:"8"`
	// Verification is that of its latest restart or migration; see [VM.CurrentVerification].
	Verification *Verification `json:"verification,omitempty" level:"8"`
	// CutOff is set while its guest is cut off; see [VM.CurrentCutOff].
	CutOff *CutOff `json:"cut_off,omitempty" level:"8"`
	// CutOffOn has the hosts that it left while it was cut off, oldest first. A host leaves the list when the VM
	// arrives there, or when another guest that was cut off there works there.
	CutOffOn []Departure `json:"cut_off_on,omitempty" level:"8"`
}

// OrderRecord is an order and its status.
type OrderRecord struct {
	haven.Order
	CommittedAt time.Time         `json:"committed_at"`
	Status      haven.OrderStatus `json:"status"`
	ReportedAt  time.Time         `json:"reported_at,omitzero"`
	Detail      string            `json:"detail,omitempty"`
	Adapted     bool              `json:"adapted,omitempty" level:"3"` // as in haven.OrderReport
	// Absent lists the hosts that confirmed, before the commit, that they do not have the VM.
	Absent []Absence `json:"absent,omitempty"`
	// AbsenceChecksum summarizes the confirmations that are not listed.
	AbsenceChecksum Roll `json:"roll,omitzero" level:"2"`
	// Dark names the first few hosts that were not waited for.
	Dark []haven.HostID `json:"dark,omitempty" level:"3"`
	// Resumes is as in CommitOrder.
	Resumes bool `json:"resumes,omitempty" level:"8"`
}

// Absence is one host's confirmation that it does not have a VM.
type Absence struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
	Via  string       `json:"via"` // "inventory", "files", "heartbeat", "farewell" or "fenced"
}

// Incident is the durable record of one host's failure and the recovery from it.
type Incident struct {
	ID       haven.IncidentID `json:"id"`
	Host     haven.HostID     `json:"host"`
	Boot     haven.BootID     `json:"boot"`
	Step     haven.Step       `json:"step"`
	Verdict  haven.Verdict    `json:"verdict"`
	Hold     haven.Hold       `json:"hold,omitzero"`
	OpenedAt time.Time        `json:"opened_at"`
	// Cause is the first verdict that said what is wrong. Verdict is only the latest.
	Cause haven.Verdict `json:"cause,omitempty" level:"8"`
	// SuspectedAt is when the master first suspected the host.
	SuspectedAt time.Time    `json:"suspected_at,omitzero"`
	ClosedAt    time.Time    `json:"closed_at,omitzero"`
	Outcome     string       `json:"outcome,omitempty"`
	Proof       *haven.Proof `json:"proof,omitempty"`
	// PartialProof is the latest proof that freed some VMs without proving the host dead.
	PartialProof *haven.Proof `json:"partial,omitempty" level:"3"`
	// TakeoverOutcome is the outcome of the takeover by a cloud manager; empty until that is over.
	TakeoverOutcome string `json:"guests,omitempty" level:"3"`
	// Attempts are the latest power commands that were decided for this incident.
	Attempts []FenceAttempt `json:"attempts,omitempty"`
	// BMCLost is set if the host's power devices fell silent with it. BMCBackAt is when one of them
	// first reported "on" again.
	BMCLost   bool      `json:"bmc_lost,omitempty" level:"6"`
	BMCBackAt time.Time `json:"bmc_back_at,omitzero" level:"6"`
	// StaysOff says why the host is not powered on again, although its action is reboot.
	StaysOff string `json:"stays_off,omitempty" level:"6"`
	// ManualRelease says that the host, once it is fenced, waits for an operator's release.
	ManualRelease bool `json:"manual,omitempty"`
	// PowerOn is the power-on after the proof, with action reboot.
	PowerOn *PowerOn     `json:"on,omitempty"`
	VMs     []haven.VMID `json:"vms,omitempty"` // that the proof freed
	// Stopped are the protected VMs that were stopped on the host at the proof, and stay off.
	Stopped []StoppedVM `json:"stopped,omitempty" level:"4"`
	// Restarted says whether the guests work that were restarted. It keeps changing after the incident is closed.
	Restarted []RestartedGuest `json:"restarted,omitempty" level:"8"`
	// ReleasedNFSClients are the NFS clients whose locks the built-in release has ended.
	ReleasedNFSClients []ReleasedClient `json:"released,omitempty" level:"5"`
	// Response is the configured action that was begun on the host itself, if any. A VM that stops there
	// afterwards does not count as stopped by its user.
	Response string  `json:"response,omitempty"`
	Timeline []Entry `json:"timeline"`
	// Dropped counts the lines that were dropped from the middle of the time line.
	Dropped int `json:"dropped,omitempty"`
	Due     Due `json:"due,omitempty" level:"4"`
}

// ReleasedClient names a client identity on an NFS server.
type ReleasedClient struct {
	Server string `json:"server"`
	Owner  string `json:"owner"`
}

// Open reports whether the incident is not closed yet.
func (i *Incident) Open() bool { return i.Step != haven.StepClosed }

// PendingAttempt returns the fence attempt that has begun and not ended, if any.
func (i *Incident) PendingAttempt() (FenceAttempt, bool) {
	if n := len(i.Attempts); n > 0 && i.Attempts[n-1].EndedAt.IsZero() {
		return i.Attempts[n-1], true
	}
	return FenceAttempt{}, false
}

// NextAttempt returns the number of the fence attempt that may begin next.
func (i *Incident) NextAttempt() int {
	if n := len(i.Attempts); n > 0 {
		return i.Attempts[n-1].N + 1
	}
	return 1
}

// attempt finds a fence attempt by its number, unless it was dropped.
func (i *Incident) attempt(n int) *FenceAttempt {
	for k := range i.Attempts {
		if i.Attempts[k].N == n {
			return &i.Attempts[k]
		}
	}
	return nil
}

// FenceAttempt is one attempt to power a host off. It is recorded before the command is sent.
type FenceAttempt struct {
	N       int               `json:"n"` // from 1
	Action  haven.FenceAction `json:"action"`
	Term    haven.Term        `json:"term"`
	By      haven.HostID      `json:"by"`
	BegunAt time.Time         `json:"begun_at"`
	EndedAt time.Time         `json:"ended_at,omitzero"`
	Proved  bool              `json:"proved,omitempty"`
	Detail  string            `json:"detail,omitempty"`
	// NothingSent is set when the attempt ended and no power command can have left.
	NothingSent bool `json:"nothing_sent,omitempty" level:"3"`
	// Unsent is set until a device is about to get the power-off. Unlike NothingSent, it is also
	// known for an attempt whose master has failed.
	Unsent bool `json:"unsent,omitempty" level:"6"`
	// StillOn is set if a device reported "on" when the attempt ended without a proof.
	StillOn bool `json:"still_on,omitempty" level:"6"`
}

// Fence is the latest power-off of one incident, in the history that the power-off limit counts.
type Fence struct {
	Incident haven.IncidentID `json:"incident"`
	Host     haven.HostID     `json:"host"`
	N        int              `json:"n"`
	At       time.Time        `json:"at"`
	// Provisional marks the record of an attempt that is still running. It counts, and
	// is kept beside the incident's previous record until the attempt ends.
	Provisional bool `json:"provisional,omitempty" level:"3"`
}

// Entry is one line of an incident's time line (P9).
type Entry struct {
	At       time.Time        `json:"at"`
	Term     haven.Term       `json:"term"`
	By       haven.HostID     `json:"by"`
	Step     haven.Step       `json:"step"`
	What     string           `json:"what"`
	Evidence []haven.Evidence `json:"evidence,omitempty"`
}

// New returns the ledger of a cluster that has just been founded.
func New(cluster string) *State {
	return &State{
		Cluster:   cluster,
		Level:     firstLevel,
		Hosts:     map[haven.HostID]*Host{},
		VMs:       map[haven.VMID]*VM{},
		Incidents: map[haven.IncidentID]*Incident{},
	}
}

// HostIDs returns the registered hosts in order.
func (s *State) HostIDs() []haven.HostID { return slices.Sorted(maps.Keys(s.Hosts)) }

// VMIDs returns the protected VMs in order.
func (s *State) VMIDs() []haven.VMID { return slices.Sorted(maps.Keys(s.VMs)) }

// OpenIncidents returns the incidents that are not closed, in order of their ids.
func (s *State) OpenIncidents() []*Incident {
	var open []*Incident
	for _, id := range slices.Sorted(maps.Keys(s.Incidents)) {
		if in := s.Incidents[id]; in.Open() {
			open = append(open, in)
		}
	}
	return open
}

// HostsThatMayHaveVMs returns the hosts that must confirm that they do not have a VM before it is started (P1):
// every hypervisor that is neither confirmed off nor released by an operator after a restore. An order
// may leave out a [DarkHost].
func (s *State) HostsThatMayHaveVMs() []haven.HostID { return s.filterHosts(s.mayHaveVMs) }

func (s *State) mayHaveVMs(h *Host) bool {
	return h.Role != haven.RoleWitness && !h.ConfirmedOff() && !s.releasedAfterRestore(h)
}

// filterHosts returns the sorted IDs of the hosts that match a predicate.
func (s *State) filterHosts(match func(*Host) bool) (ids []haven.HostID) {
	for id, h := range s.Hosts {
		if match(h) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// AwaitedHosts returns the hosts that have not registered since the generation was raised, and are
// neither confirmed off nor released by an operator. No VM is started while there are any.
func (s *State) AwaitedHosts() []haven.HostID {
	return s.filterHosts(func(h *Host) bool { return h.Generation != s.Generation && !h.ConfirmedOff() && h.ReleasedBy == "" })
}
