// Package nova recovers the servers of a fenced host through OpenStack Nova's public API.
//
// gophercloud reads clouds.yaml and builds the Keystone login. The compute requests are
// made here: its Evacuate fails from microversion 2.14 on, its service update cannot clear
// forced_down, and it does not report whether a failed request was sent.
package nova

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// microversion is the first in which services have UUIDs (Pike). From 2.95 on, an
// evacuation leaves the server stopped.
const microversion = "2.53"

// Config says which cloud to use.
type Config struct {
	Clouds []byte // the content of clouds.yaml
	Secure []byte // the content of secure.yaml; optional
	Cloud  string // the entry to use; optional if there is only one
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Client is a [vmrestart.Platform] for one region of one cloud.
type Client struct {
	account account
	rest    *rest.Client
	// cached holds the current session, which is nil before a login. Taking it out locks it.
	cached chan *session
}

var _ vmrestart.Platform = (*Client)(nil)

// New checks the configuration. It does not connect.
func New(cfg Config) (*Client, error) {
	if cfg.Dial == nil {
		return nil, errors.New("nova: Config.Dial is required")
	}
	a, err := readAccount(cfg)
	if err != nil {
		return nil, err
	}
	c := &Client{account: a, rest: rest.New(cfg.Dial, a.tls), cached: make(chan *session, 1)}
	c.cached <- nil
	return c, nil
}

// Manager returns [haven.ManagerNova].
func (*Client) Manager() haven.Manager { return haven.ManagerNova }

// get reads from the compute API.
func (c *Client) get(ctx context.Context, path string, into any) error {
	reply, err := c.request(ctx, computeService, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	if reply.Header.Get("OpenStack-API-Version") != "compute "+microversion {
		return fmt.Errorf("the compute endpoint ignores microversion %s: the catalog must name Nova's /v2.1 API", microversion)
	}
	return decode(reply, into)
}

func decode(reply rest.Reply, into any) error {
	if err := json.Unmarshal(reply.Body, into); err != nil {
		return fmt.Errorf("the reply is not the expected JSON: %w", err)
	}
	return nil
}

// request calls a service of the catalog. It repeats the request only after a 401, with
// a new token: the authentication middleware answers that before the service sees anything.
func (c *Client) request(ctx context.Context, service, method, path string, body []byte) (rest.Reply, error) {
	var rejected *session
	for {
		s, err := c.session(ctx, rejected)
		if err != nil {
			return rest.Reply{}, rest.NotSent(err)
		}
		req, err := newRequest(ctx, method, s.endpoints[service]+path, body)
		if err != nil {
			return rest.Reply{}, rest.NotSent(err)
		}
		req.Header.Set("X-Auth-Token", s.token)
		if service == computeService {
			req.Header.Set("OpenStack-API-Version", "compute "+microversion)
		}
		reply, err := c.rest.Do(req)
		switch {
		case err != nil:
			return reply, err
		case reply.Status != http.StatusUnauthorized:
			return reply, reply.Err(c.fault(reply, s.token))
		case rejected != nil:
			return reply, reply.Err("a new token was rejected; check the application credential's access rules")
		}
		rejected = s
	}
}

func newRequest(ctx context.Context, method, url string, body []byte) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "haven")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	return req, nil
}

// fault returns the message of an error reply, which is wrapped in a key named for its kind.
func (c *Client) fault(reply rest.Reply, token string) string {
	var kinds map[string]struct{ Message string }
	if reply.Status < http.StatusBadRequest || json.Unmarshal(reply.Body, &kinds) != nil {
		return ""
	}
	for _, kind := range kinds {
		if kind.Message != "" {
			return rest.Text(kind.Message, c.account.secret, token)
		}
	}
	return ""
}
