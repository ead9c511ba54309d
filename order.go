package haven

import "errors"

// OrderID identifies an order. It consists of the VM's ID and the epoch of the start, so that one
// start cannot have two orders.
type OrderID string

// Order is an instruction to one agent to start one VM. It is in the ledger
// before it is sent.
type Order struct {
	ID       OrderID    `json:"id"`
	VM       VMID       `json:"vm"`
	Name     string     `json:"name"`
	Epoch    Epoch      `json:"epoch"`
	Incident IncidentID `json:"incident,omitempty"`
	// Target is the host that is to start the VM. The order is valid only while that host has the boot ID
	// TargetBoot and the state ID TargetState.
	Target      HostID  `json:"target"`
	TargetBoot  BootID  `json:"target_boot"`
	TargetState StateID `json:"target_state"`
	// Term is the term of the master that committed the order. An agent that has seen a newer term refuses
	// the order.
	Term Term `json:"term"`
	// DefinitionSHA is the hex SHA-256 of the VM's definition.
	DefinitionSHA string `json:"definition_sha"`
	MemoryMiB     uint64 `json:"memory_mib"`
}

// OrderStatus is the progress of an order, as its target reports it.
type OrderStatus string

// The states of an order.
const (
	OrderNone     OrderStatus = ""         // no status has been reported
	OrderAccepted OrderStatus = "accepted" // written to the agent's disk; the start may be under way
	OrderStarted  OrderStatus = "started"  // the VM runs
	OrderRefused  OrderStatus = "refused"  // not begun, and never will be
	OrderFailed   OrderStatus = "failed"   // begun, failed, and the VM is gone
	OrderUnknown  OrderStatus = "unknown"  // begun; its outcome is not known yet
)

// Final reports whether the status can no longer change.
func (s OrderStatus) Final() bool {
	return s == OrderStarted || s == OrderRefused || s == OrderFailed
}

// OrderReport is an agent's answer about one order.
type OrderReport struct {
	// Boot and State identify the reporting agent. An agent with a new data directory has no record of the
	// orders that were begun before.
	Boot   BootID      `json:"boot"`
	State  StateID     `json:"state"`
	Order  OrderID     `json:"order"`
	VM     VMID        `json:"vm"`
	Epoch  Epoch       `json:"epoch"`
	Status OrderStatus `json:"status"`
	Detail string      `json:"detail,omitempty"`
	// Locked is set if the start failed because another process holds a lock on the VM's disks. A prompt
	// retry may succeed.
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
	MigrationNone    MigrationState = ""        // no state has been reported
	MigrationWaits   MigrationState = "waits"   // it has not begun yet
	MigrationRunning MigrationState = "running" //
	MigrationOver    MigrationState = "over"    // it is not running, and never will be; the inventories show which host has the VM
)

// MigrationReport is the source agent's report on a migration.
type MigrationReport struct {
	VM     VMID           `json:"vm"`
	N      int            `json:"n"` // counts the VM's migrations
	State  MigrationState `json:"state"`
	Detail string         `json:"detail,omitempty"` // why it is over, or waits
	// Arrived is set once the source has handed the VM over completely. The copy at the target, paused or
	// not, is then the current one.
	Arrived bool `json:"arrived,omitempty"`
	// Percent is the share of the VM's memory that has been transferred, if known.
	Percent int `json:"percent,omitempty"`
	// WaitsFor names the job of the VM that must end first, such as "backup job".
	WaitsFor string `json:"waits_for,omitempty"`
	// Pass counts the passes over the memory. Those after the first send what the guest has changed.
	Pass int `json:"pass,omitempty"`
	// Throttle is the percentage by which the guest is slowed so that the migration can end.
	Throttle int `json:"throttle,omitempty"`
	// Paused is set if the VM has arrived but must not be resumed, because its user paused it.
	Paused bool `json:"paused,omitempty"`
}

// Errors that several packages share.
var (
	// ErrNotMaster is returned when a request for the master reaches another agent, or a master that
	// cannot verify its leadership.
	ErrNotMaster = errors.New("not the master")
	// ErrStaleTerm is returned when an order or request carries an older term
	// than one that was seen already.
	ErrStaleTerm = errors.New("stale term")
	// ErrNotFound is returned when a named host, VM, incident or order does not exist.
	ErrNotFound = errors.New("not found")
	// ErrUnavailable is returned when a component does not respond in time.
	ErrUnavailable = errors.New("unavailable")
)
