package ipmi

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/internal/slot"
)

const (
	// renewAfter is the age at which a held session is replaced. Only a login finds a password that was
	// changed at the device, or a GUID that has appeared.
	renewAfter = 5 * time.Minute
	// commandsSpare is the maximum number of commands that one call and the logout send.
	commandsSpare = 4
)

// Hold makes calls leave their session open until length from now, so that a power reading during a failover
// needs no login. It returns false, and has no effect, unless Config.KeepSession is set and the last call had
// a working session whose login was slow.
//
// Hold sends nothing. Follow it with a call, and repeat both well within the 60 s after which a device drops
// an idle session.
func (d *Driver) Hold(length time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.keptLastSession {
		now := time.Now()
		d.heldUntil, d.renewAt = now.Add(length), now.Add(-renewAfter)
	}
	return d.keptLastSession
}

// Close closes the kept session, if any. Later calls still work, but keep no session open.
func (d *Driver) Close() error {
	d.slot.Close()
	return nil
}

// takeKeptSession returns the session that an earlier call left open, or nil if there is none that may be used.
func (d *Driver) takeKeptSession(ctx context.Context, cred credentials) *session {
	ses := d.slot.Take(ctx)
	d.mu.Lock()
	renewAt := d.renewAt
	d.mu.Unlock()
	if ses != nil && (ses.credentialsDigest != cred.digest() || ses.opened.Before(renewAt) || ses.requests+commandsSpare > commandsMax) {
		logout(ctx, ses)
		return nil
	}
	return ses
}

// keepOrLogout keeps or closes a session after a call that ended with err.
func (d *Driver) keepOrLogout(ctx context.Context, ses *session, err error) {
	keep := d.cfg.KeepSession && ses.loginTook >= slot.Slow && !lostSession(err) && !errors.Is(err, context.DeadlineExceeded)
	d.mu.Lock()
	d.keptLastSession = keep
	length := max(slot.Linger, time.Until(d.heldUntil))
	d.mu.Unlock()
	wanted := d.cfg.KeepSession && ses.wantedSoon
	ses.wantedSoon = false
	if keep || wanted {
		d.slot.Keep(ses, length)
	} else {
		logout(ctx, ses)
	}
}

// stopHolding makes Hold fail until a call succeeds, so that keep-alives do not repeat a failed login.
func (d *Driver) stopHolding() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keptLastSession = false
}

// lostSession reports whether a command's error may mean that the device has dropped the session.
func lostSession(err error) bool {
	return !errors.Is(err, fencing.ErrNotPermitted) && (errors.Is(err, fencing.ErrUnreachable) || errors.Is(err, fencing.ErrAuth))
}

// logout closes a session and its socket. If the request is lost, the device drops the session within a minute.
func logout(ctx context.Context, ses *session) bool {
	ses.close(ctx)
	_ = ses.conn.Close()
	return true
}

// digest identifies the secrets of a login without holding them.
func (c credentials) digest() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q", c.password, c.kg))
}
