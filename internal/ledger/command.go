package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// Command is one change of the ledger. All times in commands are stamps for
// people made by the master; no transition compares them with a clock.
type Command interface {
	kind() string
	apply(s *State, at Position) error
}

// Position is the place of a command in the replicated log.
type Position struct {
	Index uint64
	Term  uint64 // Raft term of the log entry
}

// Found names the cluster and raises the generation. Only a bootstrap or a
// restore by a named operator proposes it.
type Found struct {
	Cluster    string    `json:"cluster"`
	Generation uint64    `json:"generation"`
	By         string    `json:"by"`
	At         time.Time `json:"at"`
}

// RegisterHost records the boot and agent state with which a host takes part.
// A boot other than the recorded one ends the recorded one.
type RegisterHost struct {
	Host        haven.HostID      `json:"host"`
	Role        haven.Role        `json:"role"`
	Address     string            `json:"address"`
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	// UUID is the system's own, or empty when it is not known.
	UUID string `json:"uuid,omitempty"`
	// Version is the agent's, for people, and Level the newest level of the ledger that
	// it understands; 0 is the first.
	Version string    `json:"version,omitempty"`
	Level   int       `json:"level,omitempty"`
	At      time.Time `json:"at"`
}

// ReleaseHost says, by an operator's name, that a host need not be waited for
// after the generation was raised.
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
	// By is the operator who clears the distrust, and Clears the how-many-eth
	// time that is for this host.
	By     string    `json:"by,omitempty"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at,omitzero"`
	Clears uint64    `json:"clears,omitempty"`
	// WrongTarget is [PowerTrust.WrongTarget].
	WrongTarget string `json:"wrong_target,omitempty" level:"4"`
}

// SetArmed switches recovery on or off.
type SetArmed struct {
	Armed  bool      `json:"armed"`
	Now    bool      `json:"now,omitempty"` // when disarming: nothing is finished first
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
}

// ProtectVM puts a VM under protection, or records its changed definition. The
// owner must have said, in its present boot, that it runs it.
type ProtectVM struct {
	VM         haven.VMID   `json:"vm"`
	Name       string       `json:"name"`
	Host       haven.HostID `json:"host"`
	Boot       haven.BootID `json:"boot"`
	MemoryMiB  uint64       `json:"memory_mib"`
	VCPUs      int          `json:"vcpus"`
	Definition Definition   `json:"definition"`
	// Facts are derived from the definition.
	Facts haven.VMFacts `json:"facts,omitzero"`
	// Autostart says that libvirt was to start it, before Haven took
	// that over.
	Autostart bool `json:"autostart,omitempty"`
	// Passenger is [VM.Passenger]. It never ends the protection of a VM that has it.
	Passenger bool `json:"passenger,omitempty" level:"2"`
	// Stopped says that a VM which the ledger does not have yet is shut off.
	Stopped bool `json:"stopped,omitempty" level:"5"`
}

// ForgetVM ends the protection of a VM that its user undefined at its owner.
type ForgetVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
}

// ObserveVM records what the owner says: that a user stopped the VM, that it
// runs after all, or that it is in migration.
type ObserveVM struct {
	VM        haven.VMID   `json:"vm"`
	Epoch     haven.Epoch  `json:"epoch"`
	Host      haven.HostID `json:"host"`
	Boot      haven.BootID `json:"boot"`
	Desired   Desired      `json:"desired"`
	Migrating bool         `json:"migrating"`
	// Saved is set if the VM was stopped by saving its memory.
	Saved bool `json:"saved,omitempty" level:"4"`
}

// MoveVM records that a VM runs on another host than its owner, which says that
// it is gone there: a live migration, or a start by hand.
type MoveVM struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"` // the present one; the move makes the next
	Host  haven.HostID `json:"host"`
	Boot  haven.BootID `json:"boot"`
	// Absent is the confirmation of every other host that may have the VM. For a VM that
	// arrives where its migration was to bring it, that of the source is enough.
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

// FreeVM records that the owner's agent says that a VM is gone though its user
// wants it to run. By says how it came to be: by itself, which is
// FreedByGone or empty, or by a configured response.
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

// HoldVM records why a VM is not started, or that nothing holds it any more.
type HoldVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	Hold  haven.Hold  `json:"hold"`
}

// CommitOrder gives a freed VM a new owner and a new epoch (P1).
type CommitOrder struct {
	Order  haven.Order `json:"order"`
	Absent []Absence   `json:"absent"`
	// Roll stands for the confirmation of all hosts that Absent does not name; see [State.Fold].
	Roll Roll      `json:"roll,omitzero" level:"2"`
	At   time.Time `json:"at"`
	// Dark lists the hosts that were not waited for.
	Dark []DarkHost `json:"dark,omitempty" level:"3"`
	// Displaced is set if the VM is restarted because its host failed; see [VM.Displaced].
	Displaced bool `json:"displaced,omitempty" level:"3"`
}

// ReportOrder records what became of an order.
type ReportOrder struct {
	Report haven.OrderReport `json:"report"`
	Host   haven.HostID      `json:"host"` // that speaks
	At     time.Time         `json:"at"`
}

// OpenIncident begins the record of a host's trouble.
type OpenIncident struct {
	ID      haven.IncidentID `json:"id"`
	Host    haven.HostID     `json:"host"`
	Boot    haven.BootID     `json:"boot"`
	Verdict haven.Verdict    `json:"verdict"`
	// SuspectedAt is when the first path fell silent, by the master's clock.
	SuspectedAt time.Time `json:"suspected_at,omitzero"`
	Entry       Entry     `json:"entry"`
}

// NoteIncident adds to an incident: a step forward, a verdict, a hold, or just
// a line. The step never goes back, save from confirmed to suspected.
type NoteIncident struct {
	ID      haven.IncidentID `json:"id"`
	Step    haven.Step       `json:"step"` // empty: stays
	Verdict haven.Verdict    `json:"verdict,omitempty"`
	Hold    *haven.Hold      `json:"hold,omitempty"` // nil: stays; empty: nothing holds it
	// Response is what is begun on the host itself; empty: stays.
	Response string `json:"response,omitempty"`
	Entry    Entry  `json:"entry"` // What empty: no line
	// Released, if set, is added to Incident.Released.
	Released ReleasedClient `json:"released,omitzero" level:"5"`
	// Sending, if set, is the number of the fence attempt whose power-off is about to be sent.
	Sending int `json:"sending,omitempty" level:"6"`
	// BMCLost sets Incident.BMCLost. The first BMCBack sets Incident.BMCBackAt to the entry's time.
	BMCLost bool `json:"bmc_lost,omitempty" level:"6"`
	BMCBack bool `json:"bmc_back,omitempty" level:"6"`
	// StaysOff, if set, replaces Incident.StaysOff.
	StaysOff string `json:"stays_off,omitempty" level:"6"`
}

// BeginFence records a power command before it is sent.
type BeginFence struct {
	ID      haven.IncidentID `json:"id"`
	Attempt FenceAttempt     `json:"attempt"`
	// Manual says that the host, once fenced, waits for an operator's release.
	Manual bool `json:"manual,omitempty"`
}

// EndFence records that a fence attempt is over.
type EndFence struct {
	ID     haven.IncidentID `json:"id"`
	N      int              `json:"n"`
	Proved bool             `json:"proved"`
	Detail string           `json:"detail"`
	At     time.Time        `json:"at"`
	// NothingSent means that no power command can have left, so the attempt does not
	// count against the cap.
	NothingSent bool `json:"nothing_sent,omitempty" level:"3"`
	// StillOn is as in FenceAttempt.
	StillOn bool `json:"still_on,omitempty" level:"6"`
}

// ProveDead records a proof: the host's boot is over and its VMs are free.
type ProveDead struct {
	ID    haven.IncidentID `json:"id"`
	Proof haven.Proof      `json:"proof"`
	Entry Entry            `json:"entry"`
	// Manual says that the host waits for an operator's release.
	Manual bool `json:"manual,omitempty"`
	// Force says that an operator gave the proof although something showed activity, or
	// may have: nobody looked.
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
