package nfs4

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven/internal/netx/oncrpc"
)

const (
	opExchangeID      = 42
	opCreateSession   = 43
	opDestroySession  = 44
	opSequence        = 53
	opDestroyClientID = 57

	flagUpdateConfirmed = 0x40000000 // EXCHGID4_FLAG_UPD_CONFIRMED_REC_A
	flagsStateRevoked   = 0x78       // the four SEQ4_STATUS flags that end in STATE_REVOKED
	sessionIDSize       = 16
)

// status is an error code of NFS.
type status uint32

const (
	statusPerm          status = 1
	statusNoEnt         status = 2
	statusDelay         status = 10008
	statusExpired       status = 10011
	statusGrace         status = 10013
	statusClientIDInUse status = 10017
	statusMinorMismatch status = 10021
	statusStaleClientID status = 10022
	statusNotSame       status = 10027
	statusBadSession    status = 10052
	statusMisordered    status = 10063
	statusDeadSession   status = 10078
	statusWrongCred     status = 10082
)

func (s status) Error() string {
	switch s {
	case statusPerm, statusClientIDInUse, statusWrongCred:
		return "the server knows this client under other credentials, such as a Kerberos keytab"
	case statusDelay, statusGrace:
		return "the server is busy"
	case statusMinorMismatch:
		return "the server does not support this NFS version"
	default:
		return fmt.Sprintf("the server answered with NFS error %d", uint32(s))
	}
}

// verify asks to update the client's record with a wrong verifier. The server must
// refuse that, and its reason shows whether the record exists. FreeBSD drops the client instead.
func (c connection) verify(ctx context.Context) error {
	switch _, err := c.exchangeID(ctx, flagUpdateConfirmed); {
	case errors.Is(err, statusNotSame):
		return nil
	case errors.Is(err, statusNoEnt):
		return ErrUnknownClient
	case err == nil:
		return errors.New("it accepted a request that RFC 8881 requires it to refuse")
	default:
		return err
	}
}

// exchangeID presents the client's owner with a new verifier.
func (c connection) exchangeID(ctx context.Context, flags uint32) (Ticket, error) {
	const noStateProtection, noImplementationID = 0, 0
	result, err := c.call(ctx, opExchangeID, oncrpc.Hyper(rand.Uint64()), oncrpc.String(c.client.Owner),
		oncrpc.Words(flags, noStateProtection, noImplementationID))
	if err != nil {
		return Ticket{}, err
	}
	ticket := Ticket{ClientID: result.Hyper(), Sequence: result.Word(), Issued: time.Now()}
	if err := result.Err(); err != nil {
		return Ticket{}, err
	}
	return ticket, nil
}

// session is a confirmed client record and its only session.
type session struct {
	clientID uint64
	id       []byte
}

// createSession confirms the ticket's record.
func (c connection) createSession(ctx context.Context, ticket Ticket) (session, error) {
	const noFlags, callbackProgram, authNone = 0, 0x40000000, 0
	// Padding; sizes of a request, a reply and a cached reply; operations; slots; no RDMA.
	channel := oncrpc.Words(0, 4096, 4096, 4096, 8, 1, 0)
	result, err := c.call(ctx, opCreateSession, oncrpc.Hyper(ticket.ClientID), oncrpc.Words(ticket.Sequence, noFlags),
		channel, channel, oncrpc.Words(callbackProgram, 1, authNone))
	if errors.Is(err, statusStaleClientID) || errors.Is(err, statusExpired) || errors.Is(err, statusMisordered) {
		return session{}, ErrStale
	} else if err != nil {
		return session{}, err
	}
	return session{clientID: ticket.ClientID, id: result.Fixed(sessionIDSize)}, result.Err()
}

// sessionIntact sends the session's n-th request, which is empty. It reports whether the server still
// has the session and all of its client's state.
func (c connection) sessionIntact(ctx context.Context, s session, n uint32) (bool, error) {
	const slot, highestSlot, noCaching = 0, 0, 0
	result, err := c.call(ctx, opSequence, s.id, oncrpc.Words(n, slot, highestSlot, noCaching))
	switch {
	case errors.Is(err, statusBadSession), errors.Is(err, statusDeadSession), errors.Is(err, statusExpired), errors.Is(err, statusStaleClientID):
		return false, nil
	case err != nil:
		return false, err
	}
	result.Fixed(sessionIDSize + 4*4) // the session, the request's number and three slot numbers
	flags := result.Word()
	return result.Err() == nil && flags&flagsStateRevoked == 0, result.Err()
}

// destroy removes the session and the record by their IDs, so it cannot hit a later client.
func (c connection) destroy(ctx context.Context, s session) error {
	if _, err := c.call(ctx, opDestroySession, s.id); err != nil {
		return err
	}
	_, err := c.call(ctx, opDestroyClientID, oncrpc.Hyper(s.clientID))
	return err
}
