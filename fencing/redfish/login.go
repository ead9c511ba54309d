package redfish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/internal/slot"
)

// Close deletes the session that is kept, if any, and waits up to 5 s for a logout that is under way. Later
// calls work, and keep no session.
func (d *Driver) Close() error {
	d.slot.Close()
	return nil
}

// withSession runs f in a session, on a fresh connection.
func (d *Driver) withSession(ctx context.Context, what string, f func(context.Context, *session) error) error {
	password, err := d.cfg.Password()
	if err != nil {
		return fmt.Errorf("%s: get password: %w", d, err)
	}
	if len(password) > passwordMax {
		return fmt.Errorf("%s: %w: password of %d bytes, want at most %d", d, fencing.ErrAuth, len(password), passwordMax)
	}
	limited, cancel := context.WithTimeout(ctx, d.cfg.Timeout)
	defer cancel()
	s, err := d.run(limited, password, f)
	timedOut := limited.Err() != nil
	if s != nil {
		d.keepOrLogout(s)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fencing.ErrNotPermitted):
	case ctx.Err() != nil:
		err = ctx.Err()
	case timedOut:
		err = fmt.Errorf("%w: no answer in %s", fencing.ErrUnreachable, d.cfg.Timeout)
	}
	return &fencing.BMCError{Address: d.Target(), Err: fmt.Errorf("%s: %s: %w", d, what, err)}
}

// run runs f in the session of an earlier call, or in a new one if there is none or the BMC has dropped it. It
// returns the session that is left to release, if any.
func (d *Driver) run(ctx context.Context, password string, f func(context.Context, *session) error) (*session, error) {
	if s := d.slot.Take(ctx); s != nil {
		s.close()
		s.commandSent = false
		err := f(ctx, s)
		if err == nil || s.commandSent || !s.mayBeDropped() {
			return s, err
		}
		if s.status == http.StatusForbidden { // That may also be about the resource, with the session intact.
			d.logout(ctx, s)
		}
		s.close()
	}
	s, err := d.login(ctx, password)
	if err != nil {
		return s, err
	}
	return s, f(ctx, s)
}

// mayBeDropped reports whether the last answer may mean that the BMC no longer has the session. A BMC that
// refuses a logout may also have a status of its own for an expired token.
func (s *session) mayBeDropped() bool {
	return s.status == http.StatusUnauthorized || s.status == http.StatusForbidden || (s.undeletable && s.status != 0)
}

// login opens a session. With basic authentication there is nothing to send.
func (d *Driver) login(ctx context.Context, password string) (*session, error) {
	s := &session{d: d, password: password}
	if d.cfg.Login == LoginBasic {
		return s, nil
	}
	if err := s.connect(ctx); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return s, err
	}
	return d.slot.Open(ctx, func(ctx context.Context) (*session, error) {
		begun := time.Now()
		if err := s.open(ctx); err != nil {
			s.close()
			return nil, fmt.Errorf("log in: %w", err)
		}
		s.slowLogin = time.Since(begun) >= slot.Slow
		return s, nil
	})
}

// open creates the session at the BMC.
func (s *session) open(ctx context.Context) error {
	d := s.d
	d.mu.Lock()
	path := d.sessions
	d.mu.Unlock()
	res, path, err := s.requestOrFollowLink(ctx, serviceRoot.sessions, request{
		method: http.MethodPost, path: path, anonymous: true,
		body: map[string]string{"UserName": d.cfg.Username, "Password": s.password},
	})
	d.mu.Lock()
	d.sessions = path
	d.mu.Unlock()
	if err != nil {
		return err
	}
	s.token, s.location = res.header.Get("X-Auth-Token"), sessionPath(res, path)
	if s.token == "" || len(s.token) > tokenMax {
		return fmt.Errorf("%w: the BMC returned no session; try basic authentication", fencing.ErrUnsupported)
	}
	return nil
}

// sessionPath finds the path of a new session in the answer to a login, or returns an empty string.
func sessionPath(res *answer, collection string) string {
	var body struct {
		Path string `json:"@odata.id"`
		ID   string `json:"Id"`
	}
	_ = json.Unmarshal(res.body, &body)
	refs := []string{res.header.Get("Location"), body.Path}
	if body.ID != "" {
		refs = append(refs, strings.TrimSuffix(collection, "/")+"/"+url.PathEscape(body.ID))
	}
	for _, ref := range refs {
		if path, err := localPath(ref); err == nil && isSession(path, collection) {
			return path
		}
	}
	return ""
}

// isSession reports whether a path is a member of the given collection, or of another one named Sessions.
// The logout sends DELETE to it, which must never reach an account, a volume or everybody's sessions.
func isSession(member, collection string) bool {
	parent := path.Dir(path.Clean(member))
	return parent == path.Clean(collection) || strings.EqualFold(path.Base(parent), "Sessions")
}

// keepOrLogout keeps or deletes a session after a call. The connection is never kept, so that an answer can only
// belong to a request of its own call (P2).
func (d *Driver) keepOrLogout(s *session) {
	d.mu.Lock()
	slow := s.slowLogin || d.slowLogout
	d.mu.Unlock()
	wanted := s.wantedSoon
	s.wantedSoon = false
	switch {
	case s.token == "":
		s.close()
	case d.cfg.KeepSession && (slow || wanted):
		s.close()
		d.slot.Keep(s, slot.Linger)
	default:
		d.slot.End(s, logoutWait)
	}
}

// logout deletes a session. It returns false if the BMC may still have it. The next call then uses that
// session, so that the periodic tests do not take one after another until none is left.
func (d *Driver) logout(ctx context.Context, s *session) bool {
	defer s.close()
	if s.location == "" {
		s.undeletable = true
		return false
	}
	begun := time.Now()
	_, err := s.request(ctx, request{method: http.MethodDelete, path: s.location})
	d.mu.Lock()
	d.slowLogout = time.Since(begun) >= slot.Slow
	d.mu.Unlock()
	if err == nil || s.status == http.StatusUnauthorized {
		return true
	}
	s.undeletable = s.status != 0 && !errors.Is(err, fencing.ErrBusy)
	return false
}
