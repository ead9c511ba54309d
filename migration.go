package haven

// MigrationState is how a live migration stands at its source.
type MigrationState string

// The states of a migration at its source.
const (
	MigrationNone    MigrationState = ""        // nothing was heard of it
	MigrationWaits   MigrationState = "waits"   // it has not begun yet
	MigrationRunning MigrationState = "running" //
	MigrationOver    MigrationState = "over"    // it is not at work, and never will be; the inventories tell who has the VM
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
}
