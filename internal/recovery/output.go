package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Act is something to be done outside. Actions of one key never run at once.
type Act interface{ Key() string }

// Fence powers a host off and proves it.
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

// Key of a fence: one host is fenced once at a time.
func (a Fence) Key() string { return "fence/" + string(a.Host) }

// Key of an inventory request.
func (a ListVMs) Key() string { return "ask/" + string(a.Host) }

// Key of an order.
func (a SendOrder) Key() string { return "send/" + string(a.Order) }

// Key of a request for a definition.
func (a FetchDefinition) Key() string { return "fetch/" + string(a.Host) + "/" + string(a.VM) }

// Done is the end of an action. Exactly one comes for each action, also when it
// failed; Err is then set.
type Done struct {
	Act Act
	Err error
	// Begun is when the act began, by the master's clock.
	Begun time.Time
	// Proof is set by a Fence that proved the host off. Detail tells how it went.
	Proof  *haven.Proof
	Detail string
	// NothingSent is set by a Fence in which no power command can have left.
	NothingSent bool
	// Unconfirmed is set by a Cut or Readmit whose command may still take effect.
	Unconfirmed bool
	// Inventory is set by a ListVMs.
	Inventory *haven.Inventory
	// Report is set by a SendOrder.
	Report *haven.OrderReport
	// Migration is set by a Move.
	Migration *haven.MigrationReport
	// Gone is set by a Stop, a ShutDown, and a Remediate that stops: whether the VM is confirmed stopped.
	Gone haven.Tri
	// Refused says that a Remediate will not be carried out: Err is the host's own report.
	Refused bool
	// Definition, Info and Boot are set by a FetchDefinition.
	Definition ledger.Definition
	Facts      haven.VMFacts
	Info       haven.VMInfo
	Boot       haven.BootID
	// Later is set by a Revise that has found newer disks than it wanted.
	Later bool
	// Readable is set by a CheckDisks: for each disk whether the host can read it.
	Readable []haven.Tri
	// Autostart is set by a TakeOver: libvirt was to start the VM.
	Autostart bool
}

// Output is what the machine wants done: first all commands committed, in
// order, and then the acts begun.
type Output struct {
	Commands []ledger.Command
	Acts     []Act
	// Notices are for the log and for people.
	Notices []Notice
	// Unrecorded are interventions that no hold in the ledger shows.
	Unrecorded []Intervention
	// Timers are the waits that delay a restart now.
	Timers []Timer
	// Wake is when to step again at the latest, if nothing happens before.
	Wake time.Duration
}

// Notice is something an operator should hear of.
type Notice struct {
	Kind     string // stable code, e.g. "incident-opened"; internal/notify lists them all
	Alarm    bool   // needs attention, not only a note
	Host     haven.HostID
	VM       haven.VMID
	Incident haven.IncidentID
	// About tells this notice from others of its kind about the same incident, host
	// and VM: a verdict, the reason of a hold, an epoch. Another master says the same.
	About string
	Text  string
	// Title and Do replace the standard title and advice of the kind. Optional.
	Title, Do string
	// Covered is set if an action-required notice is about the same problem.
	Covered bool
}
