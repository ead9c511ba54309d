// Package nfs4 ends the locks of a dead NFS 4.1 or 4.2 client from another machine.
// It tells the server what that client would tell it after a reboot: EXCHANGE_ID with
// the same owner and a new verifier, then CREATE_SESSION (RFC 8881, section 18.35.4).
//
// The server drops whichever client has that owner when CREATE_SESSION arrives. To
// spare a host that has booted again, check that it is silent, and call Prepare and
// Confirm within TicketLifetime of that check. A host that comes up meanwhile cannot
// start a VM so soon, and a client without locks recovers by itself.
//
// On NFS-Ganesha the host's mount also voids the ticket. Linux nfsd keeps a ticket for
// a whole lease regardless, which is why this package limits its lifetime.
package nfs4

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"
)

// TicketLifetime is how long after Ticket.Issued a release may still be sent.
const TicketLifetime = 3 * time.Second

const (
	callTimeout    = 5 * time.Second        // for all of Ping or Prepare
	verifyTimeout  = 10 * time.Second       // for all calls of Verify
	cleanUpTimeout = 250 * time.Millisecond // VM starts wait for Confirm
)

var (
	// ErrUnknownClient means that the server which answered has no client with the owner. Another server behind the
	// same address may have it.
	ErrUnknownClient = errors.New("the server does not know this client")
	// ErrStale means that a ticket is no longer valid, and that nothing was released.
	ErrStale = errors.New("the prepared release is no longer valid")
)

// Client identifies a host to one server. All mounts with the same minor version share it.
type Client struct {
	Server netip.AddrPort
	Minor  uint32
	Owner  string
}

// Ticket is a prepared release. Only the machine that prepared it may confirm it.
type Ticket struct {
	ClientID uint64 `json:"client_id"`
	Sequence uint32 `json:"sequence"`
	// Issued is when Prepare ended. The caller may set it back to when the host was last found silent.
	Issued time.Time `json:"issued"`
}

// Caller calls NFS servers. Its errors have the same text whenever the cause is the same.
type Caller struct {
	// Dial connects to a server. If nil, TCP is used, from a privileged port where possible.
	Dial func(ctx context.Context, server netip.AddrPort) (net.Conn, error)
}

// Prepare registers an unconfirmed successor of the client. It returns ErrUnknownClient
// if the server that answers has nothing to release.
//
// That normally releases nothing yet, but do not call it for a running host. NFS-Ganesha
// drops the client at once if it has other credentials, and Verify does not show that.
func (c Caller) Prepare(ctx context.Context, client Client) (Ticket, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := c.connect(ctx, client)
	if err != nil {
		return Ticket{}, err
	}
	defer conn.close()
	if err := conn.verify(ctx); err != nil {
		return Ticket{}, err
	}
	return conn.exchangeID(ctx, 0)
}

// Confirm makes the server drop the client's locks. It returns ErrStale if the ticket
// has expired or the server no longer has it. After other errors the outcome is unknown.
func (c Caller) Confirm(ctx context.Context, client Client, ticket Ticket) error {
	now := time.Now()
	age := now.Sub(ticket.Issued)
	if age < 0 || age >= TicketLifetime {
		return ErrStale
	}
	valid, cancel := context.WithDeadline(ctx, now.Add(TicketLifetime-age))
	defer cancel()
	conn, err := c.connect(valid, client)
	if err != nil {
		return err
	}
	defer conn.close()
	successor, err := conn.createSession(valid, ticket)
	if err != nil {
		return err
	}
	ctx, cancel = context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	_ = conn.destroy(ctx, successor) // the successor holds nothing, and expires otherwise
	return nil
}
