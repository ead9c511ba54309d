package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// Command is one change to the ledger. The master supplies all timestamps; applying a command never
// reads a clock.
type Command interface {
	kind() string
	apply(s *State, at Position) error
}

// Position is the place of a command in the replicated log.
type Position struct {
	Index uint64
	Term  uint64 // Raft term of the log entry
}

// Found founds a cluster: it sets the name and raises the generation. It is proposed only at
// bootstrap, or when an operator restores the ledger.
type Found struct {
	Cluster    string    `json:"cluster"`
	Generation uint64    `json:"generation"`
	By         string    `json:"by"`
	At         time.Time `json:"at"`
}

// RegisterHost records a host's current boot and agent state. A new boot ends the one recorded before.
type RegisterHost struct {
	Host        haven.HostID      `json:"host"`
	Role        haven.Role        `json:"role"`
	Address     string            `json:"address"`
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	// UUID is the machine's system UUID, or empty if that is unknown.
	UUID string `json:"uuid,omitempty"`
	// Version is the agent's version, for display. Level is the newest ledger level that the agent
	// supports; 0 means the first.
	Version string    `json:"version,omitempty"`
	Level   int       `json:"level,omitempty"`
	At      time.Time `json:"at"`
}

// ReleaseHost records an operator's decision not to wait for a host after the ledger was restored.
type ReleaseHost struct {
	Host haven.HostID `json:"host"`
	By   string       `json:"by"`
	At   time.Time    `json:"at"`
}

// LearnPower records what was learnt about a host's BMC.
type LearnPower struct {
	Host     haven.HostID `json:"host"`
	GUID     string       `json:"guid,omitempty"`
	Distrust string       `json:"distrust,omitempty"`
	// By is the operator who clears the distrust, and NewClearCount the new value of [PowerTrust.ClearCount].
	By            string    `json:"by,omitempty"`
	Reason        string    `json:"reason,omitempty"`
	At            time.Time `json:"at,omitzero"`
	NewClearCount uint64    `json:"clears,omitempty"`
	// WrongTarget is [PowerTrust.WrongTarget].
	WrongTarget string `json:"wrong_target,omitempty" level:"4"`
}

// SetArmed switches recovery on or off.
type SetArmed struct {
	Armed  bool      `json:"armed"`
	Now    bool      `json:"now,omitempty"` // when disarming: do not finish the recoveries in progress
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
}

// ReportedVM is the definition of a VM that a host has reported in its current boot.
type ReportedVM struct {
	VM         haven.VMID   `json:"vm"`
	Name       string       `json:"name"`
	Host       haven.HostID `json:"host"`
	Boot       haven.BootID `json:"boot"`
	MemoryMiB  uint64       `json:"memory_mib"`
	VCPUs      int          `json:"vcpus"`
	Definition Definition   `json:"definition"`
	// Facts are derived from the definition.
	Facts haven.VMFacts `json:"facts,omitzero"`
	// Autostart is libvirt's flag, as it was before Haven took it over, if Haven has.
	Autostart bool `json:"autostart,omitempty"`
	// At is the master's time. It dates only the record of outages.
	At time.Time `json:"at,omitzero" level:"8"`
}

// ProtectVM protects a VM, or records its changed definition. The host must be its owner.
type ProtectVM struct {
	ReportedVM
	// Unprotected tracks the VM without protecting it; see [VM.Unprotected]. A protected VM stays protected.
	Unprotected bool `json:"passenger,omitempty" level:"2"`
	// Stopped says that a VM which the ledger does not have yet is shut off.
	Stopped bool `json:"stopped,omitempty" level:"5"`
}

// ForgetVM removes a VM from the ledger after its user has undefined it on its owner.
type ForgetVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
}

// ObserveVM records the owner's report that a user has stopped the VM, that it runs again, or that it
// is migrating.
type ObserveVM struct {
	VM        haven.VMID   `json:"vm"`
	Epoch     haven.Epoch  `json:"epoch"`
	Host      haven.HostID `json:"host"`
	Boot      haven.BootID `json:"boot"`
	Desired   Desired      `json:"desired"`
	Migrating bool         `json:"migrating"`
	// Saved is set if the VM was stopped by saving its memory. SavedAt is when the master learned of that.
	Saved   bool      `json:"saved,omitempty" level:"4"`
	SavedAt time.Time `json:"saved_at,omitzero" level:"8"`
}

// MoveVM records that a VM has left its owner and runs on another host, after a live migration or a
// start by hand.
type MoveVM struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"` // the current epoch, which the move increments
	Host  haven.HostID `json:"host"`
	Boot  haven.BootID `json:"boot"`
	// Absent holds the confirmations of all other hosts that they do not have the VM. If the VM arrives at
	// the target of its recorded migration, only the source must confirm.
	Absent []Absence `json:"absent"`
	At     time.Time `json:"at,omitzero"`
	// Dark lists the hosts that were not waited for.
	Dark []DarkHost `json:"dark,omitempty" level:"3"`
	// Live is set when a migration by hand brought the VM, and with it its firmware state.
	Live bool `json:"live,omitempty" level:"4"`
	// OtherDisks is set when it was started by hand with other disks than it last had. The definition
	// on its previous host may then be the right one, and is not set aside (P10).
	OtherDisks bool `json:"other_disks,omitempty" level:"5"`
}

// FreeVM records the owner's report that a VM which should run has stopped. By is the cause:
// FreedByGone or empty if it stopped unexpectedly, otherwise the reason why Haven stopped it.
type FreeVM struct {
	VM     haven.VMID   `json:"vm"`
	Epoch  haven.Epoch  `json:"epoch"`
	Host   haven.HostID `json:"host"`
	Boot   haven.BootID `json:"boot"`
	By     FreedBy      `json:"by,omitempty"`
	Detail string       `json:"detail"`
	At     time.Time    `json:"at"`
	// FailedStart says that the VM did not crash: libvirt stopped it for a user, and failed to start it again.
	FailedStart bool `json:"failed_start,omitempty" level:"5"`
}

// HoldVM records why a VM is not being started. An empty Hold clears that.
type HoldVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	Hold  haven.Hold  `json:"hold"`
}

// CommitOrder gives a freed VM a new owner and a new epoch (P1).
type CommitOrder struct {
	Order  haven.Order `json:"order"`
	Absent []Absence   `json:"absent"`
	// AbsenceChecksum is a checksum of the confirmations that Absent does not list; see [State.SummarizeAbsences].
	AbsenceChecksum Roll      `json:"roll,omitzero" level:"2"`
	At              time.Time `json:"at"`
	// Dark lists the hosts that were not waited for.
	Dark []DarkHost `json:"dark,omitempty" level:"3"`
	// Displaced is set if the VM is restarted because its host failed; see [VM.DisplacedFrom].
	Displaced bool `json:"displaced,omitempty" level:"3"`
	// Resumes is set if the target has saved memory of the VM, so that its guest may not boot.
	Resumes bool `json:"resumes,omitempty" level:"8"`
}

// ReportOrder records the status of an order.
type ReportOrder struct {
	Report haven.OrderReport `json:"report"`
	Host   haven.HostID      `json:"host"` // the reporting host
	At     time.Time         `json:"at"`
}

// OpenIncident opens an incident for a host.
type OpenIncident struct {
	ID      haven.IncidentID `json:"id"`
	Host    haven.HostID     `json:"host"`
	Boot    haven.BootID     `json:"boot"`
	Verdict haven.Verdict    `json:"verdict"`
	// SuspectedAt is when the first of the host's heartbeat paths failed, by the master's clock.
	SuspectedAt time.Time `json:"suspected_at,omitzero"`
	Entry       Entry     `json:"entry"`
}

// NoteIncident updates an incident's step, verdict or hold, or adds to its timeline. See stepMayFollow
// for the permitted steps.
type NoteIncident struct {
	ID      haven.IncidentID `json:"id"`
	Step    haven.Step       `json:"step"` // empty: unchanged
	Verdict haven.Verdict    `json:"verdict,omitempty"`
	Hold    *haven.Hold      `json:"hold,omitempty"` // nil: unchanged; empty: clears the hold
	// Response, if set, replaces Incident.Response.
	Response string `json:"response,omitempty"`
	Entry    Entry  `json:"entry"` // ignored if its What is empty
	// ReleasedNFSClient, if set, is added to Incident.ReleasedNFSClients.
	ReleasedNFSClient ReleasedClient `json:"released,omitzero" level:"5"`
	// SendingAttempt, if set, is the number of the fence attempt whose power-off is about to be sent.
	SendingAttempt int `json:"sending,omitempty" level:"6"`
	// BMCLost sets Incident.BMCLost. The first BMCBack sets Incident.BMCBackAt to the entry's time.
	BMCLost bool `json:"bmc_lost,omitempty" level:"6"`
	BMCBack bool `json:"bmc_back,omitempty" level:"6"`
	// BMCOutageOver clears Incident.BMCLost.
	BMCOutageOver bool `json:"bmc_outage_over,omitempty" level:"8"`
	// StaysOff, if set, replaces Incident.StaysOff.
	StaysOff string `json:"stays_off,omitempty" level:"6"`
	// EvenIfClosed adds Entry to an incident that has closed too. Nothing else in that incident changes.
	EvenIfClosed bool `json:"even_if_closed,omitempty" level:"8"`
}

// BeginFence records a power command before it is sent.
type BeginFence struct {
	ID      haven.IncidentID `json:"id"`
	Attempt FenceAttempt     `json:"attempt"`
	// ManualRelease says that the host, once fenced, waits for an operator's release.
	ManualRelease bool `json:"manual,omitempty"`
}

// EndFence records that a fence attempt is over.
type EndFence struct {
	ID     haven.IncidentID `json:"id"`
	N      int              `json:"n"`
	Proved bool             `json:"proved"`
	Detail string           `json:"detail"`
	At     time.Time        `json:"at"`
	// NothingSent means that no power command can have been sent, so the attempt does not count against
	// the power-off limit.
	NothingSent bool `json:"nothing_sent,omitempty" level:"3"`
	// StillOn is as in FenceAttempt.
	StillOn bool `json:"still_on,omitempty" level:"6"`
}

// ProveDead records the proof that a host's boot has ended, and frees its VMs.
type ProveDead struct {
	ID    haven.IncidentID `json:"id"`
	Proof haven.Proof      `json:"proof"`
	Entry Entry            `json:"entry"`
	// ManualRelease says that the host waits for an operator's release.
	ManualRelease bool `json:"manual,omitempty"`
	// Force is set if an operator confirmed the host off despite signs of activity, or without a check for them.
	Force bool `json:"force,omitempty"`
}

// CloseIncident ends an incident.
type CloseIncident struct {
	ID      haven.IncidentID `json:"id"`
	Outcome string           `json:"outcome"`
	Entry   Entry            `json:"entry"`
}

func (Found) kind() string           { return "found" }
func (RegisterHost) kind() string    { return "register-host" }
func (ReleaseHost) kind() string     { return "release-host" }
func (LearnPower) kind() string      { return "learn-power" }
func (SetArmed) kind() string        { return "set-armed" }
func (SetMaintenance) kind() string  { return "set-maintenance" }
func (RecordDecisions) kind() string { return "record-decisions" }
func (ProtectVM) kind() string       { return "protect-vm" }
func (ForgetVM) kind() string        { return "forget-vm" }
func (ObserveVM) kind() string       { return "observe-vm" }
func (MoveVM) kind() string          { return "move-vm" }
func (FreeVM) kind() string          { return "free-vm" }
func (HoldVM) kind() string          { return "hold-vm" }
func (CommitOrder) kind() string     { return "commit-order" }
func (ReportOrder) kind() string     { return "report-order" }
func (OpenIncident) kind() string    { return "open-incident" }
func (NoteIncident) kind() string    { return "note-incident" }
func (BeginFence) kind() string      { return "begin-fence" }
func (EndFence) kind() string        { return "end-fence" }
func (ProveDead) kind() string       { return "prove-dead" }
func (CloseIncident) kind() string   { return "close-incident" }

// Kind names a command for logs and transcripts.
func Kind(c Command) string { return c.kind() }
