package nfs4

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven/internal/sys/oncrpc"
)

const (
	opExchangeID      = 42
	opCreateSession   = 43
	opDestroySession  = 44
	opDestroyClientID = 57

	flagUpdateConfirmed = 0x40000000 // EXCHGID4_FLAG_UPD_CONFIRMED_REC_A
	sessionIDSize       = 16
)

// status is an error code of NFS.
type status uint32

const (
	statusPerm          status = 1
	statusNoEnt         status = 2
	statusDelay         status = 10008
	statusExpired       status = 10011
	statusClientIDInUse status = 10017
	statusMinorMismatch status = 10021
	statusStaleClientID status = 10022
	statusNotSame       status = 10027
	statusMisordered    status = 10063
	statusWrongCred     status = 10082
)

func (s status) Error() string {
	switch s {
	case statusPerm, statusClientIDInUse, statusWrongCred:
		return "the server knows this client under other credentials, such as a Kerberos keytab"
	case statusDelay:
		return "the server is busy"
	case statusMinorMismatch:
		return "the server does not support this NFS version"
	default:
		return fmt.Sprintf("the server answered with NFS error %d", uint32(s))
	}
}

// verify asks to update the client's record with a wrong verifier. The server must
// refuse that, and its reason shows whether the record exists.
func (c connection) verify(ctx context.Context) error {
	switch _, err := c.exchangeID(ctx, flagUpdateConfirmed); {
	case errors.Is(err, statusNotSame):
		return nil
	case errors.Is(err, statusNoEnt):
		return ErrUnknownClient
	case err == nil:
		return errors.New("the server accepted a test that RFC 8881 requires it to refuse")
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

// createSession confirms the ticket's record, and returns the ID of its session.
func (c connection) createSession(ctx context.Context, ticket Ticket) ([]byte, error) {
	const noFlags, callbackProgram, authNone = 0, 0x40000000, 0
	// Padding; sizes of a request, a reply and a cached reply; operations; slots; no RDMA.
	channel := oncrpc.Words(0, 4096, 4096, 4096, 8, 1, 0)
	result, err := c.call(ctx, opCreateSession, oncrpc.Hyper(ticket.ClientID), oncrpc.Words(ticket.Sequence, noFlags),
		channel, channel, oncrpc.Words(callbackProgram, 1, authNone))
	if errors.Is(err, statusStaleClientID) || errors.Is(err, statusExpired) || errors.Is(err, statusMisordered) {
		return nil, ErrStale
	} else if err != nil {
		return nil, err
	}
	session := result.Fixed(sessionIDSize)
	return session, result.Err()
}

// destroy removes the session and the record by their IDs, so it cannot hit a later client.
func (c connection) destroy(ctx context.Context, ticket Ticket, session []byte) error {
	if _, err := c.call(ctx, opDestroySession, session); err != nil {
		return err
	}
	_, err := c.call(ctx, opDestroyClientID, oncrpc.Hyper(ticket.ClientID))
	return err
}
