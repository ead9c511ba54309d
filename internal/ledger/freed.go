package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// FreedBy is the reason why a VM lost its owner and may be started again.
type FreedBy string

// The ways in which a VM loses its owner.
const (
	FreedByProof     FreedBy = "owner-proved-dead"
	FreedByReboot    FreedBy = "owner-rebooted"
	FreedByGone      FreedBy = "owner-says-gone"
	FreedByHeartbeat FreedBy = "owner-says-gone-by-beat" // after an isolated host stopped it, as configured
	FreedByStop      FreedBy = "stopped-on-its-owner"    // by a configured response, to be started elsewhere
	// FreedByRemediation is for a stuck VM that was stopped in order to restart it. It counts as a failure on that host.
	FreedByRemediation FreedBy = "stopped-in-trouble"
	// FreedByShutdown is for planned work on its host: its guest was asked to shut down.
	FreedByShutdown FreedBy = "shut-down-for-planned-work"
	// FreedByHostShutdown is for a VM that ended with its host's shutdown, as the last heartbeat of the host's helper
	// shows. The host is not confirmed off.
	FreedByHostShutdown FreedBy = "ended-with-host-shutdown"
	// FreedByOperator is for a VM that was stopped, and that an operator starts.
	FreedByOperator FreedBy = "wanted-by-an-operator"
	FreedByRefusal  FreedBy = "order-refused"
	FreedByFailure  FreedBy = "start-failed"
	// FreedByFence is for a VM that can no longer write on a host that may be alive; see FreeFenced.
	FreedByFence FreedBy = "fenced-on-its-owner"
)

// Freed says why, on what evidence and when a VM lost its owner.
type Freed struct {
	By     FreedBy      `json:"by"`
	Host   haven.HostID `json:"host"`
	Boot   haven.BootID `json:"boot"`
	At     time.Time    `json:"at"`
	Detail string       `json:"detail,omitempty"`
	// StartOn is the host on which an operator wants the VM started. It ends with the first attempt, so that a host
	// that cannot start the VM does not keep it down.
	StartOn haven.HostID `json:"start_on,omitempty" level:"8"`
}

// requestHost records on which host a freed VM is to start. An empty host leaves the choice to Haven.
func (vm *VM) requestHost(host haven.HostID) {
	freed := *vm.Freed
	freed.StartOn = host
	vm.Freed = &freed
}
