package nova

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/haven-ha/haven/vmrestart"
)

// session is the result of a login. It is never changed.
type session struct {
	token     string
	admin     bool
	endpoints map[string]string // versioned URLs without a final slash, by service type
	missing   map[string]error  // why a service has no URL
}

// session returns the current session. It logs in if there is none or it is the rejected
// one, so concurrent callers whose token has expired share one login.
func (c *Client) session(ctx context.Context, rejected *session) (s *session, err error) {
	select {
	case s = <-c.cached:
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the login to Keystone: %w", ctx.Err())
	}
	defer func() { c.cached <- s }()
	if s == nil || s == rejected {
		if s, err = c.login(ctx); err != nil {
			return nil, fmt.Errorf("log in to Keystone: %w", err)
		}
	}
	return s, nil
}

// setSession replaces the current session.
func (c *Client) setSession(ctx context.Context, s *session) {
	select {
	case <-c.cached:
		c.cached <- s
	case <-ctx.Done():
	}
}

// SameLogin reports whether another client sends the same credentials to the same Keystone.
func (c *Client) SameLogin(other vmrestart.Platform) bool {
	o, ok := other.(*Client)
	return ok && c.account.tokensURL == o.account.tokensURL && bytes.Equal(c.account.login, o.account.login)
}

type tokenReply struct {
	Token struct {
		Project struct{ ID string }
		Roles   []struct{ Name string }
		Catalog []struct {
			Type      string
			Endpoints []struct{ Interface, Region, URL string }
		}
	}
}

func (c *Client) login(ctx context.Context) (*session, error) {
	req, err := newRequest(ctx, http.MethodPost, c.account.tokensURL, c.account.login)
	if err != nil {
		return nil, err
	}
	reply, err := c.rest.Do(req)
	if err != nil {
		return nil, err
	}
	message := c.errorMessage(reply, "")
	if reply.Status == http.StatusUnauthorized {
		message = "the credentials in clouds.yaml are wrong or expired, or have no role in the project"
	}
	if err := reply.Err(message); err != nil {
		// The status is hidden from callers, who would take a 404 for a deleted server.
		if reply.Status == http.StatusTooManyRequests {
			return nil, err
		}
		if reply.Status == http.StatusUnauthorized {
			return nil, fmt.Errorf("%w: %s", vmrestart.ErrLoginRefused, err.Error())
		}
		return nil, errors.New(err.Error())
	}
	var body tokenReply
	if err := decode(reply, &body); err != nil {
		return nil, err
	}
	s := &session{token: reply.Header.Get("X-Subject-Token"), endpoints: map[string]string{}, missing: map[string]error{}}
	for _, role := range body.Token.Roles {
		s.admin = s.admin || strings.EqualFold(role.Name, "admin")
	}
	for service := range apiVersions() {
		s.endpoints[service], s.missing[service] = c.endpoint(body, service)
	}
	if err := s.missing[computeService]; err != nil {
		return nil, err
	}
	return s, nil
}
