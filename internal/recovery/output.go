package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Action is an action that the caller performs for the Machine. Actions with the same key never run concurrently.
type Action interface{ Key() string }

// Fence powers a host off and confirms that it is off. N is the number of the attempt within the incident.
type Fence struct {
	Incident haven.IncidentID
	N        int
	Host     haven.HostID
	Boot     haven.BootID
}

// ListVMs asks an agent for a fresh inventory.
type ListVMs struct{ Host haven.HostID }

// SendOrder gives an order to its target, or asks for its status.
type SendOrder struct {
	Order haven.OrderID
	VM    haven.VMID
	Host  haven.HostID
}

// FetchDefinition asks an agent for a VM's definition.
type FetchDefinition struct {
	Host haven.HostID
	VM   haven.VMID
}

const fetchKeyPrefix = "fetch/"

// Key allows one fence attempt per host at a time.
func (a Fence) Key() string { return "fence/" + string(a.Host) }

// Key allows one inventory request per host at a time.
func (a ListVMs) Key() string { return "ask/" + string(a.Host) }

// Key allows one request per order at a time.
func (a SendOrder) Key() string { return "send/" + string(a.Order) }

// Key allows one request per host and VM at a time.
func (a FetchDefinition) Key() string { return fetchKeyPrefix + string(a.Host) + "/" + string(a.VM) }

// Done is the result of an action. Each action produces exactly one, with Err set if it failed.
type Done struct {
	Action Action
	Err    error
	// Begun is when the action began, by the master's clock.
	Begun time.Time
	// Proof is set by a Fence that confirmed the host off. Detail describes the outcome.
	Proof  *haven.Proof
	Detail string
	// NothingSent is set by a Fence that certainly sent no power command.
	NothingSent bool
	// Unconfirmed is set by a Cut or Readmit whose command may still take effect.
	Unconfirmed bool
	// Inventory is set by a ListVMs.
	Inventory *haven.Inventory
	// Report is set by a SendOrder.
	Report *haven.OrderReport
	// Migration is set by a Move.
	Migration *haven.MigrationReport
	// Gone says whether the VM is confirmed stopped. It is set by a Stop, a ShutDown, and a Remediate that stops the
	// VM.
	Gone haven.Tri
	// Refused is set if the host declined a Remediate. Err is then the host's reason.
	Refused bool
	// Definition, Info and Boot are set by a FetchDefinition.
	Definition ledger.Definition
	Facts      haven.VMFacts
	Info       haven.VMInfo
	Boot       haven.BootID
	// MissingDisks is set by a FetchDefinition: the disks of an active VM whose paths do not exist on its host.
	MissingDisks []string
	// FirmwareBlank is set by a CopyDefinition if libvirt has not created the VM's UEFI variables and TPM state yet.
	FirmwareBlank bool
	// NewerDisks is set by a Revise if the definition that it found has even newer disks than those that Revise.Want asked
	// for.
	NewerDisks bool
	// Readable is set by a CheckDisks: for each disk whether the host can read it.
	Readable []haven.Tri
	// Autostart is set by a DisableAutostart if libvirt's autostart was enabled for the VM.
	Autostart bool
}

// Output is the result of a step. The caller first commits the commands, in order, and then starts the actions.
type Output struct {
	Commands []ledger.Command
	Actions  []Action
	// Notices are to be logged and sent to operators.
	Notices []Notice
	// Unrecorded are problems that need an operator but have no hold in the ledger, such as two unprotected VMs that
	// write to one disk.
	Unrecorded []Intervention
	// ProtectProblems are the VMs whose present definition could not be put into the ledger.
	ProtectProblems map[haven.VMID]ProtectProblem
	// Stranded says why unprotected VMs could not leave a failing host.
	Stranded map[haven.VMID]string
	// Timers are the waits that delay a restart now.
	Timers []Timer
	// Wake is the longest time that may pass before the next step.
	Wake time.Duration
}

// Notice is an event to report to operators.
type Notice struct {
	Kind     string // stable code, e.g. "incident-opened"; internal/notify lists them all
	Alarm    bool   // needs attention, not only a note
	Host     haven.HostID
	VM       haven.VMID
	Incident haven.IncidentID
	// Urgent raises the severity of an alarm whose kind is usually a warning.
	Urgent bool
	// Hold is the reason of the hold that the notice is about, if any.
	Hold string
	// DedupKey distinguishes notices of the same kind, incident, host and VM, for example by verdict, hold reason or
	// epoch. Every master computes the same value.
	DedupKey string
	Text     string
	// Title and Advice are optional. Title replaces the standard title for this Kind, and Advice replaces the standard advice
	// on what the operator should do.
	Title, Advice string
}
