package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx/nfs4"
)

// NFSRelease asks a host to send one half of the release of a dead host's locks to an NFS server.
type NFSRelease struct {
	Host   haven.HostID `json:"host"`
	Server string       `json:"server"`
	Owner  string       `json:"owner"`
	// Ticket is nil for the first half, which probes the host and prepares the release. The second half drops the locks.
	Ticket *nfs4.Ticket `json:"ticket,omitempty"`
}

// NFSReleaseAnswer is the outcome of either half.
type NFSReleaseAnswer struct {
	// Ticket is the result of the first half, or nil if the server has no such client.
	Ticket *nfs4.Ticket `json:"ticket,omitempty"`
	// Alive is the address at which the dead host answered before the first half.
	Alive string `json:"alive,omitempty"`
	// Stale is set if the server refused the ticket.
	Stale bool `json:"stale,omitempty"`
	// Failure says why the server could not be asked, or what it refused.
	Failure string `json:"failure,omitempty"`
}
