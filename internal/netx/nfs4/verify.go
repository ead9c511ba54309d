package nfs4

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
)

// ErrUnsafeServer means that the server gave an unexpected answer. It may drop a client that is only
// asked about, as FreeBSD does, so Verify must never be called for it again (P11).
var ErrUnsafeServer = errors.New("the server failed Haven's safety test")

func unsafeServer(cause error) error { return fmt.Errorf("%w: %w", ErrUnsafeServer, cause) }

type unfinishedTrialError struct{ error }

func (e unfinishedTrialError) Unwrap() error { return e.error }

// TrialUnfinished reports whether Verify failed because the server was busy or away during the trial
// with the throwaway client. No owner was sent then.
func TrialUnfinished(err error) bool {
	_, unfinished := errors.AsType[unfinishedTrialError](err)
	return unfinished
}

// Ping checks that the server answers. It calls the NULL procedure, which names no client.
func (c Caller) Ping(ctx context.Context, server netip.AddrPort) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := c.open(ctx, server)
	if err != nil {
		return err
	}
	defer conn.close()
	_, err = conn.procedure(ctx, nullProcedure, nil)
	return err
}

// Verify returns those of the owners that the server knows.
//
// It first tries that question and a release on a throwaway client, and sends the owners only if the
// server passes. All calls use one connection, so the server that gets the owners is the one that passed.
func (c Caller) Verify(ctx context.Context, server netip.AddrPort, minor uint32, owners ...string) (known []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	throwaway := fmt.Sprintf("Haven test %016x%016x", rand.Uint64(), rand.Uint64())
	conn, err := c.connect(ctx, Client{Server: server, Minor: minor, Owner: throwaway})
	if err != nil {
		return nil, unfinishedTrialError{err}
	}
	defer conn.close()
	if err := conn.trial(ctx); inconclusive(err) {
		return nil, unfinishedTrialError{err}
	} else if err != nil {
		return nil, unsafeServer(err)
	}
	for _, owner := range owners {
		conn.client.Owner = owner
		switch err := conn.verify(ctx); {
		case err == nil:
			known = append(known, owner)
		case errors.Is(err, ErrUnknownClient):
		case errors.Is(err, statusPerm), errors.Is(err, statusDelay), errors.Is(err, errTimeout), errors.Is(err, context.Canceled):
			return nil, err
		default: // This includes a closed connection, because the question may have crashed the server.
			return nil, unsafeServer(err)
		}
	}
	return known, nil
}

// inconclusive reports whether an error is one that a correct server causes while it is busy or restarts.
func inconclusive(err error) bool {
	_, unanswered := errors.AsType[transportError](err)
	return unanswered || errors.Is(err, statusDelay) || errors.Is(err, statusGrace)
}

// trial registers the connection's client. It checks that the client's session survives verify, and
// that a release ends it. A client that is left behind holds no locks, and expires with its lease.
func (c connection) trial(ctx context.Context) error {
	if err := c.verify(ctx); err == nil {
		return errors.New("it claims to know a client that does not exist")
	} else if !errors.Is(err, ErrUnknownClient) {
		return err
	}
	first, err := c.register(ctx)
	if err != nil {
		return err
	}
	current := first
	defer func() { _ = c.destroy(ctx, current) }()

	if err := c.verify(ctx); err != nil {
		return err
	}
	if intact, err := c.sessionIntact(ctx, first, 1); err != nil {
		return err
	} else if !intact {
		return errors.New("a question about a test client ended its session")
	}

	successor, err := c.register(ctx)
	if err != nil {
		return err
	}
	current = successor
	intact, err := c.sessionIntact(ctx, first, 2)
	if intact {
		return errors.New("it kept the session of a test client after a release")
	}
	return err
}

// register presents the client as newly booted, which ends the state of its previous boot.
func (c connection) register(ctx context.Context) (session, error) {
	ticket, err := c.exchangeID(ctx, 0)
	if err != nil {
		return session{}, err
	}
	return c.createSession(ctx, ticket)
}
