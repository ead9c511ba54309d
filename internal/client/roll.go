package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// The paths of rolls (rolling updates or reboots, one host at a time) and of cluster shutdowns.
const (
	PathRoll         = "/v1/roll"
	PathShutdown     = "/v1/cluster/shutdown"
	PathClusterStart = "/v1/cluster/start"
)

// The defaults of RollRequest and ShutdownRequest.
const (
	DefaultRunTimeout   = time.Hour
	DefaultBootTimeout  = 20 * time.Minute
	DefaultGuestTimeout = 3 * time.Minute
	DefaultStartWait    = 5 * time.Minute
)

// The states of a Roll or Shutdown that the ledger does not have.
const (
	StateNone    = "none"
	StatePlanned = "planned" // the answer to a dry run
)

// RollRequest starts a roll. With Force it starts although failover is not ready.
type RollRequest struct {
	Act
	// Run and Check are a program's absolute path and its arguments.
	Run    []string `json:"run,omitempty"`
	Check  []string `json:"check,omitempty"`
	Reboot bool     `json:"reboot,omitempty"`
	// Hosts limits the roll to these; empty means all.
	Hosts []haven.HostID `json:"hosts,omitempty"`
	// Stop names the VMs that are shut down instead of migrated.
	Stop        []string `json:"stop,omitempty"`
	RunTimeout  Millis   `json:"run_timeout_ms,omitempty"`
	BootTimeout Millis   `json:"boot_timeout_ms,omitempty"`
	DryRun      bool     `json:"dry_run,omitempty"`
}

// Roll is the latest roll, or the plan for one.
type Roll struct {
	// State is none, planned, running, paused, done or cancelled.
	State   string    `json:"state"`
	Summary string    `json:"summary"`
	ID      string    `json:"id,omitempty"`
	By      string    `json:"by,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	At      time.Time `json:"at,omitzero"`
	Run     []string  `json:"run,omitempty"`
	Check   []string  `json:"check,omitempty"`
	Reboot  bool      `json:"reboot,omitempty"`
	// Host has been at Step since Since. The steps are prepare, drain, run, reboot, ready, check and return.
	Host  haven.HostID `json:"host,omitempty"`
	Step  string       `json:"step,omitempty"`
	Since time.Time    `json:"since,omitzero"`
	// Detail is what the roll waits for, or why it is paused. In a plan, it counts the migrations.
	Detail string     `json:"detail,omitempty"`
	Hosts  []RollHost `json:"hosts,omitempty"`
	// Problems would keep a planned roll from starting.
	Problems []string `json:"problems,omitempty"`
	// Causes has the same entries as Problems, without the flags of the command line.
	Causes []ErrorCause `json:"causes,omitempty"`
	// Confirm is set if the ledger level can rise, and waits for an admin's confirmation.
	Confirm bool `json:"confirm,omitempty"`
}

// RollHost is one host of a roll.
type RollHost struct {
	Host haven.HostID `json:"host"`
	// State is waiting, done, skipped (a step of it was), or its current step.
	State string `json:"state"`
	// StateText says what happened to it, if the roll was paused or cancelled before the host was done.
	StateText string `json:"state_text,omitempty"`
	Version   string `json:"version,omitempty"`
	// Maintenance is set while the roll has it in maintenance.
	Maintenance bool `json:"maintenance,omitempty"`
	// Moves and Risks are only in a plan. Risks say what another failure would do while this host is out.
	Moves []RollMove `json:"moves,omitempty"`
	Risks []string   `json:"risks,omitempty"`
}

// RollMove is the plan for a VM while its host is out of service. If To is set, the VM migrates away and back.
// Otherwise Note explains what happens.
type RollMove struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	// To is a host that could take the VM now. The roll chooses the target when the migration begins.
	To   haven.HostID `json:"to,omitempty"`
	Note string       `json:"note,omitempty"`
}

// ShutdownRequest shuts the cluster down.
type ShutdownRequest struct {
	Act
	GuestTimeout Millis `json:"guest_timeout_ms,omitempty"`
	StartWait    Millis `json:"start_wait_ms,omitempty"`
	DryRun       bool   `json:"dry_run,omitempty"`
	// WaitForGuests forces no guest off, however long it takes. A later request without it sets a timeout.
	WaitForGuests bool `json:"wait_for_guests,omitempty"`
}

// Shutdown is the latest cluster shutdown, or the plan for one.
type Shutdown struct {
	// State is none, planned, stopping, powering-off, starting or over.
	State   string    `json:"state"`
	Summary string    `json:"summary"`
	By      string    `json:"by,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	At      time.Time `json:"at,omitzero"`
	// WaitsForGuests is set while the guests shut down without a timeout.
	WaitsForGuests bool `json:"waits_for_guests,omitempty"`
	// Hosts are those that are powered off.
	Hosts []haven.HostID `json:"hosts,omitempty"`
	// Order and Warnings are only in the answer to a request. Order has the names of the VMs, in the groups that stop together.
	Order    [][]string `json:"order,omitempty"`
	Warnings []string   `json:"warnings,omitempty"`
}
