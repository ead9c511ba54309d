package haven

import "errors"

// OrderID names an order. It is the VM's id and the epoch of the start, so that
// two orders for one start cannot exist.
type OrderID string

// Order is an instruction to one agent to start one VM. It is in the ledger
// before it is sent.
type Order struct {
	ID       OrderID    `json:"id"`
	VM       VMID       `json:"vm"`
	Name     string     `json:"name"`
	Epoch    Epoch      `json:"epoch"`
	Incident IncidentID `json:"incident,omitempty"`
	// Target is the host that is to start the VM. The order is void on any
	// other boot, and for any other data directory, than the ones named here.
	Target      HostID  `json:"target"`
	TargetBoot  BootID  `json:"target_boot"`
	TargetState StateID `json:"target_state"`
	// Term is that of the master that committed the order. An agent that saw
	// a newer one refuses it.
	Term Term `json:"term"`
	// DefinitionSHA is the hex SHA-256 of the VM's definition.
	DefinitionSHA string `json:"definition_sha"`
	MemoryMiB     uint64 `json:"memory_mib"`
}

// OrderStatus is what an agent says about an order.
type OrderStatus string

// The states of an order.
const (
	OrderNone     OrderStatus = ""         // nothing was heard of it
	OrderAccepted OrderStatus = "accepted" // written to the agent's disk; the start may be under way
	OrderStarted  OrderStatus = "started"  // the VM runs
	OrderRefused  OrderStatus = "refused"  // not begun, and never will be
	OrderFailed   OrderStatus = "failed"   // begun, failed, and the VM is gone
	OrderUnknown  OrderStatus = "unknown"  // begun; its outcome is not known yet
)

// Final says whether the status will not change any more.
func (s OrderStatus) Final() bool {
	return s == OrderStarted || s == OrderRefused || s == OrderFailed
}

// OrderReport is an agent's answer about one order.
type OrderReport struct {
	// Boot and State are those of the agent that speaks. An agent that lost its
	// directory knows nothing of what its predecessor began.
	Boot   BootID      `json:"boot"`
	State  StateID     `json:"state"`
	Order  OrderID     `json:"order"`
	VM     VMID        `json:"vm"`
	Epoch  Epoch       `json:"epoch"`
	Status OrderStatus `json:"status"`
	Detail string      `json:"detail,omitempty"`
	// Locked says that the VM manager refused because another process holds a
	// lock on the VM's disks: worth a quick retry.
	Locked bool `json:"locked,omitempty"`
	// Adapted is set when the VM was started differently than defined. Detail says how.
	Adapted bool `json:"adapted,omitempty" level:"3"`
	// Superseded is set when the start was refused because the storage has newer images than the
	// definition names.
	Superseded bool `json:"superseded,omitempty" level:"4"`
}

// MigrationState is the state of a live migration at its source.
type MigrationState string

// The states of a migration at its source.
const (
	MigrationNone    MigrationState = ""        // nothing was heard of it
	MigrationWaits   MigrationState = "waits"   // it has not begun yet
	MigrationRunning MigrationState = "running" //
	MigrationOver    MigrationState = "over"    // it is not running, and never will be; the inventories show which host has the VM
)

// MigrationReport is what the agent at the source says about a migration.
type MigrationReport struct {
	VM     VMID           `json:"vm"`
	N      int            `json:"n"` // counts the VM's migrations
	State  MigrationState `json:"state"`
	Detail string         `json:"detail,omitempty"` // why it is over, or waits
	// Arrived says that the source gave the VM away whole: what is at the target,
	// paused or not, is the VM, and no stale copy of it.
	Arrived bool `json:"arrived,omitempty"`
	// Percent is how much of the VM's memory is there, as far as that is known.
	Percent int `json:"percent,omitempty"`
	// WaitsFor names the job of the VM that must end first, such as "backup job".
	WaitsFor string `json:"waits_for,omitempty"`
	// Pass counts the passes over the memory. Those after the first send what the guest has changed.
	Pass int `json:"pass,omitempty"`
	// Throttle is the percentage by which the guest is slowed so that the migration can end.
	Throttle int `json:"throttle,omitempty"`
	// Paused says that the VM arrived, and must not be resumed because its user paused it.
	Paused bool `json:"paused,omitempty"`
}

// Errors that more than one package gives or looks for.
var (
	// ErrNotMaster is returned when something only the master may do was asked
	// of another agent, or of a master that could not verify its leadership.
	ErrNotMaster = errors.New("not the master")
	// ErrStaleTerm is returned when an order or request carries an older term
	// than one that was seen already.
	ErrStaleTerm = errors.New("stale term")
	// ErrNotFound is returned when a named host, VM, incident or order does not exist.
	ErrNotFound = errors.New("not found")
	// ErrUnavailable is returned when a part did not answer within its bound.
	ErrUnavailable = errors.New("unavailable")
)
