package watchdog

import (
	"time"

	"github.com/haven-ha/haven"
)

// Action is an operation on the watchdog device that a Keeper requests from its caller.
type Action string

// The actions. Each completes or fails before the next step.
const (
	Nothing    Action = ""
	Open       Action = "open"
	SetTimeout Action = "set-timeout"
	Pet        Action = "pet"
	Stop       Action = "stop"    // magic close
	Hold       Action = "hold"    // pass the open device to the holder, a process that outlives the agent
	Release    Action = "release" // make the holder close it
	// ReadTimer reads the time left. It is requested only if the result of Open had one.
	ReadTimer Action = "read-timer"
)

// Heard is a master's answer to one of this host's reports. The report carries the host's
// declaration, the reset deadline that it guarantees, and the answer has the one in the ledger.
type Heard struct {
	// Sent is a time before the report was built, by the boot-time clock. Asked is the watchdog
	// declaration that the report carried.
	Sent  time.Duration
	Asked haven.Watchdog
	// Verified is how long before its answer the master began to verify its leadership.
	// It is negative if the master did not verify it.
	Verified time.Duration
	// Holds is the declaration that the ledger has for this boot.
	Holds haven.Watchdog
	// HelperCounts is set if this master and all later ones take the helper's heartbeats as signs of life.
	HelperCounts bool
}

// Wrote is a completed heartbeat write.
type Wrote struct {
	Store string
	Start time.Duration // no later than the start of the write, by the boot-time clock
	Said  time.Duration // the watchdog bound in that heartbeat
}

// Done is the result of the last action.
type Done struct {
	Action  Action
	Timeout time.Duration // the device's actual timeout after Open and SetTimeout; 0 if unknown
	Err     error
	// Held is set if Open got the device from the holder.
	Held bool
	// CountsTwice is set by Open; see [Device.CountsTwice].
	CountsTwice bool
	// Left is the time left after Open and ReadTimer, or 0 if the driver does not report it.
	Left time.Duration
	// Skipped is set if the device was not touched, as while another process uses it.
	Skipped bool
}

// HostCheck is the state of the checks that a host must pass before it arms. The zero value has passed.
type HostCheck struct {
	Pending bool
	Failure string
}

// Input holds the events since the last Keeper.Step.
type Input struct {
	Heard []Heard
	Wrote []Wrote
	Done  Done
	// Disarm requests that the device be stopped or left off, as for a clean stop or a shutdown.
	Disarm bool
	// Saved is the newest version of the record that is in the file.
	Saved uint64
	// Retired are stores that are going out of use. They are declared only if there is no other.
	Retired []string
	// Alone means that the process that wrote the record has exited and closed all its files.
	Alone bool
	// LastAlive is the last sign of life that another process has recorded, or 0.
	LastAlive time.Duration
	Host      HostCheck
}

// State is the state of the watchdog.
type State string

// The states.
const (
	Off       State = "off"        // nothing is armed
	Armed     State = "armed"      // running and being petted
	Silent    State = "silent"     // running, but not petted for lack of a sign of life
	Disarming State = "disarming"  // running until the cluster knows of the disarm
	Orphan    State = "left-armed" // running, but not open in this process
)

// Output has the next action, and what to report to the cluster.
type Output struct {
	Do     Action
	Device string // the path, for Open
	// TakeOver means that the device runs already.
	TakeOver bool
	// Held means that Open must get the device from the holder, and fail with ErrNotHeld if the
	// holder does not have it.
	Held    bool
	Timeout time.Duration // the value, for SetTimeout
	// Declare is the declaration to send in reports. Heartbeat is the bound to write in heartbeats.
	Declare   haven.Watchdog
	Heartbeat time.Duration
	// The caller saves Record and then passes Version as Input.Saved. Some actions wait for that.
	Record  Record
	Version uint64
	// Next is when to step again at the latest.
	Next time.Duration
	// Overdue is how long after the last sign of life the host must reset itself, because the device has
	// not. Silence is how long it may be petted. Both are 0 while the cluster does not rely on the device.
	Overdue, Silence time.Duration

	State State
	// Agreed means that the master's last answer matched the current declaration.
	Agreed bool
	// LastAlive is the time of the last sign of life, if any.
	LastAlive time.Duration
	// Resets is the latest time at which the device fires without a new sign of life. It is set only in
	// the states silent and left-armed.
	Resets time.Duration
	// Trouble explains why the watchdog cannot be used or petted.
	Trouble string
}
