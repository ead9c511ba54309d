package ipmi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/haven-ha/haven/fencing"
)

// sessionFunc is the part of a call that runs inside an open session.
type sessionFunc func(context.Context, *session) error

// withSession runs f in the kept session, or in a new one if there is none or it no longer works.
func (d *Driver) withSession(ctx context.Context, what string, f sessionFunc) error {
	cred, err := d.credentials()
	if err != nil {
		return fmt.Errorf("%s: %w", d, err)
	}
	limited, cancel := context.WithTimeout(ctx, SessionMax)
	defer cancel()
	ses := d.takeKeptSession(limited, cred)
	if ses != nil {
		err = d.runInSession(limited, ses, f)
	}
	if ses == nil || lostSession(err) {
		err = d.connect(limited, cred, f)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fencing.ErrNotPermitted):
	case ctx.Err() != nil:
		err = ctx.Err()
	case errors.Is(err, errNoResponse):
		d.raiseTimeout()
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		d.raiseTimeout()
		err = fmt.Errorf("%w: %w", fencing.ErrUnreachable, context.DeadlineExceeded)
	}
	return &fencing.BMCError{Address: d.Address(), Err: fmt.Errorf("%s: %s: %w", d, what, err)}
}

// connect runs f in a new session. If the BMC refuses a cipher suite, connect proposes the next one. If the
// BMC does not answer, connect retries with a new socket and a longer timeout.
func (d *Driver) connect(ctx context.Context, cred credentials, f sessionFunc) error {
	order, known, timeout, limit := d.connectParams()
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	unanswered := time.AfterFunc(limit, giveUp)
	defer unanswered.Stop()
	for timeouts := 0; ; {
		ses, err := d.login(ctx, order[0], cred, timeout, func() { unanswered.Stop() })
		if err == nil {
			err = d.runInSession(ctx, ses, f)
		} else {
			d.stopHolding()
		}
		_, refused := errors.AsType[refusedProposal](err)
		switch {
		case err == nil, errors.Is(err, fencing.ErrNotPermitted):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case (refused || errors.Is(err, errSuite)) && len(order) > 1:
			order, known = order[1:], false
		case errors.Is(err, errNoResponse) && timeouts+1 < d.cfg.Attempts:
			timeouts++
			if timeout *= 2; !known {
				timeout = max(timeout, d.slowTimeout())
			}
			// Some devices ignore a suite that they do not know.
			if !known && len(order) > 1 && order[0].anyPrivilege == order[1].anyPrivilege {
				order[0], order[1] = order[1], order[0]
			}
		default:
			if ses == nil && !refused {
				d.loginFailed(order[0], err)
			}
			return err
		}
	}
}

// login opens a session on a new socket. It calls onRead for each datagram from the device.
func (d *Driver) login(ctx context.Context, s suite, cred credentials, timeout time.Duration, onRead func()) (*session, error) {
	conn, err := d.cfg.Net.DialContext(ctx, "udp", d.addr.String())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
	}
	begun := time.Now()
	stop := interruptOnCancel(ctx, conn)
	ses, err := open(ctx, watchedConn{conn, onRead}, s, cred, timeout)
	stop()
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	ses.conn, ses.opened, ses.loginTook, ses.credentialsDigest = conn, begun, time.Since(begun), cred.digest()
	return ses, nil
}

// runInSession runs f in an open session, and then keeps or closes the session.
func (d *Driver) runInSession(ctx context.Context, ses *session, f sessionFunc) error {
	stop := interruptOnCancel(ctx, ses.conn)
	err := f(ctx, ses)
	stop()
	if err == nil {
		d.recordSuccess(ses)
	}
	d.keepOrLogout(ctx, ses, err)
	return err
}

// watchedConn reports each datagram that it reads.
type watchedConn struct {
	net.Conn
	onRead func()
}

func (c watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err == nil {
		c.onRead()
	}
	return n, err
}

// interruptOnCancel interrupts reads on conn when ctx ends. The returned function undoes the
// binding: once it has returned, interruptOnCancel no longer changes the read deadline.
func interruptOnCancel(ctx context.Context, conn net.Conn) func() {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(done)
		_ = conn.SetReadDeadline(time.Unix(1, 0))
	})
	return func() {
		if !stop() {
			<-done
		}
	}
}

func (d *Driver) credentials() (credentials, error) {
	c := credentials{username: d.cfg.Username, administrator: d.cfg.Administrator, intel20: d.cfg.Intel20}
	var err error
	if c.password, err = d.cfg.Password(); err != nil {
		return c, fmt.Errorf("get password: %w", err)
	}
	if len(c.password) > passwordMax {
		return c, fmt.Errorf("%w: password of %d bytes, want at most %d", fencing.ErrAuth, len(c.password), passwordMax)
	}
	if d.cfg.KG != nil {
		if c.kg, err = d.cfg.KG(); err != nil {
			return c, fmt.Errorf("get BMC key: %w", err)
		}
		if len(c.kg) > kgMax {
			return c, fmt.Errorf("%w: BMC key of %d bytes, want at most %d", fencing.ErrAuth, len(c.kg), kgMax)
		}
	}
	return c, nil
}

// connectParams returns the suites in the order to propose them, whether the first
// has worked before, the timeout for one response, and the time limit for a device
// that does not answer at all. A suite that has worked is kept after a timeout, but
// not after a refusal, because the device may have been replaced.
func (d *Driver) connectParams() (order []suite, known bool, timeout, limit time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	timeout, limit = d.responseTimeout, d.cfg.Timeout
	if timeout > d.cfg.PacketTimeout {
		limit = min(SessionMax, max(limit, responsesPerCall*timeout))
	}
	if !d.suiteWorked {
		// A slow device must not look unreachable at first contact: leave time for a second, longer attempt.
		limit = min(SessionMax, max(limit, 7*d.cfg.PacketTimeout))
	}
	others := slices.DeleteFunc(slices.Clone(d.suites), func(s suite) bool { return s == d.firstSuite })
	return append([]suite{d.firstSuite}, others...), d.suiteWorked, timeout, limit
}

// slowTimeout returns the response timeout to use once the usual one has expired.
func (d *Driver) slowTimeout() time.Duration { return min(responseTimeoutMax, 5*d.cfg.PacketTimeout) }

// recordSuccess remembers the suite that worked, and adapts the response timeout to the slowest response.
func (d *Driver) recordSuccess(ses *session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.firstSuite, d.suiteWorked = ses.suite, true
	d.responseTimeout = max(d.cfg.PacketTimeout, min(2*ses.slowest, responseTimeoutMax))
	ses.timeout = d.responseTimeout
}

// loginFailed makes the next call start with another proposal if this one may be why the user was refused. The
// same call does not try it, because failed logins lock accounts.
func (d *Driver) loginFailed(s suite, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case errors.Is(err, fencing.ErrAuth) && s.anyPrivilege:
		d.firstSuite, d.suiteWorked = d.suites[0], false
	case errors.Is(err, fencing.ErrPrivilege): // Each suite has a privilege limit of its own.
		d.firstSuite, d.suiteWorked = d.suites[(slices.Index(d.suites, s)+1)%len(d.cfg.Suites)], false
	}
}

// raiseTimeout doubles the response timeout for the next call, up to responseTimeoutMax.
func (d *Driver) raiseTimeout() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.responseTimeout = max(d.responseTimeout, min(2*d.responseTimeout, responseTimeoutMax))
}
