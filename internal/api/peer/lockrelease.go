package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/nfs4"
)

// NFSRelease asks a host to have an NFS server release the locks of a dead host. That takes two requests.
// The first checks that the dead host does not answer, and obtains a ticket from the server. The second
// presents the ticket, which makes the server drop the locks.
type NFSRelease struct {
	Host   haven.HostID `json:"host"`
	Server string       `json:"server"`
	Owner  string       `json:"owner"`
	// Ticket is nil in the first request. In the second it is the ticket from the first answer.
	Ticket *nfs4.Ticket `json:"ticket,omitempty"`
}

// NFSReleaseAnswer is the outcome of either request.
type NFSReleaseAnswer struct {
	// Ticket is the result of the first request, or nil if the server has no such client.
	Ticket *nfs4.Ticket `json:"ticket,omitempty"`
	// KnowsSender is set without a ticket, if the server knew the sender's own client on a connection on which it did
	// not know the dead host's.
	KnowsSender bool `json:"knows_sender,omitempty"`
	// AliveAddress is set if the supposedly dead host answered the check, and is the address at which it did.
	AliveAddress string `json:"alive,omitempty"`
	// Stale is set if the server refused the ticket.
	Stale bool `json:"stale,omitempty"`
	// Failure says why the server could not be asked, or what it refused.
	Failure string `json:"failure,omitempty"`
}

// NFSLookups are the answers that a voter has got from NFS servers about the clients of other hosts.
type NFSLookups struct {
	Results []ledger.NFSLookupResult `json:"results"`
}
