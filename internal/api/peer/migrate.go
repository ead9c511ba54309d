package peer

import (
	"github.com/haven-ha/haven"
)

// MigrateRequest asks the source host to run a VM's migration or report its progress. The answer is
// a haven.MigrationReport.
type MigrateRequest struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	N     int          `json:"n"` // counts the VM's migrations; restarts when it is protected again
	Boot  haven.BootID `json:"boot"`
	To    haven.HostID `json:"to"`
	Term  haven.Term   `json:"term"`
	// Cancel is the reason to abort the migration. If empty, it continues.
	Cancel string `json:"cancel,omitempty"`
}

// FinishMigrationRequest asks the target of a migration to resume the VM that arrived, or to discard a stale
// copy.
type FinishMigrationRequest struct {
	VM      haven.VMID   `json:"vm"`
	N       int          `json:"n"`
	Boot    haven.BootID `json:"boot"` // of the target
	Discard bool         `json:"discard,omitempty"`
	// Term is the master's term. It is zero if the sender is the source, which has just handed the VM
	// over.
	Term haven.Term `json:"term,omitzero"`
}

// ConfirmMigrationRequest asks the master whether a migration is under way, from or to the host
// that asks. The answer is a ConfirmAnswer.
type ConfirmMigrationRequest struct {
	VM   haven.VMID   `json:"vm"`
	N    int          `json:"n"`
	Boot haven.BootID `json:"boot"`
	// Peer is the host that wants to send the VM to the caller, if any.
	Peer haven.HostID `json:"peer,omitempty"`
}

// ShutDownRequest has an agent ask a VM's guest to shut down, for planned work on its
// host or for an operator. The answer is a StopAnswer.
type ShutDownRequest struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	Boot  haven.BootID `json:"boot"`
	Force bool         `json:"force,omitempty"` // the grace period has expired
	Term  haven.Term   `json:"term"`
	// Resume allows the host to resume a guest that its user paused.
	Resume bool `json:"resume,omitempty"`
	// StayOff says that an operator asks, so that the stop counts as one by the VM's user.
	StayOff bool `json:"stay_off,omitempty"`
	// CancelOnly says that the VM was shut off, and that only its deferred start is to be cancelled, if it has one.
	CancelOnly bool `json:"cancel_only,omitempty"`
}

// RebootRequest has an agent ask a VM's guest to reboot, for an operator.
type RebootRequest struct {
	VM   haven.VMID   `json:"vm"`
	Boot haven.BootID `json:"boot"`
	Term haven.Term   `json:"term"`
}
