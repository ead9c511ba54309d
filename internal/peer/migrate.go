package peer

import (
	"github.com/haven-ha/haven"
)

// The paths of live migrations, between agents.
const (
	PathMigrate  = "/v1/agent/migrate"        // master to source; see MigrateRequest
	PathLand     = "/v1/agent/migrate/land"   // master or source to target; see LandRequest
	PathStands   = "/v1/agent/migrate/stands" // either end to master; see StandsRequest
	PathShutDown = "/v1/agent/shut-down"      // master to host; see ShutDownRequest
)

// MigrateRequest has an agent carry out a migration of a VM away from its host, or
// say how it stands. The answer is a haven.MigrationReport.
type MigrateRequest struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	N     int          `json:"n"` // counts the VM's migrations, anew when it is protected anew
	Boot  haven.BootID `json:"boot"`
	To    haven.HostID `json:"to"`
	Term  haven.Term   `json:"term"`
	// Cancel says why it is to be given up; empty: it goes on.
	Cancel string `json:"cancel,omitempty"`
}

// LandRequest has the target of a migration let the VM run that arrived, or end a
// copy that is not the VM.
type LandRequest struct {
	VM      haven.VMID   `json:"vm"`
	N       int          `json:"n"`
	Boot    haven.BootID `json:"boot"` // of the target
	Discard bool         `json:"discard,omitempty"`
	// Term is the master's. Without it the source speaks, which has just given the VM
	// away.
	Term haven.Term `json:"term,omitzero"`
}

// StandsRequest asks the master whether a migration is under way, from or to the host
// that asks. The answer is a ConfirmAnswer.
type StandsRequest struct {
	VM   haven.VMID   `json:"vm"`
	N    int          `json:"n"`
	Boot haven.BootID `json:"boot"`
	// Peer is who wants to bring the VM to the host that asks; empty when nobody does.
	Peer haven.HostID `json:"peer,omitempty"`
}

// ShutDownRequest has an agent ask a VM's guest to shut down, for planned work on its
// host. The answer is a StopAnswer.
type ShutDownRequest struct {
	VM    haven.VMID   `json:"vm"`
	Epoch haven.Epoch  `json:"epoch"`
	Boot  haven.BootID `json:"boot"`
	Force bool         `json:"force,omitempty"` // it had its time
	Term  haven.Term   `json:"term"`
}
