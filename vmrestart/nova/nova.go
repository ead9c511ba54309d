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
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/internal/rest"
)

// microversion is the first in which services have UUIDs (Pike). From 2.95 on, an
// evacuation leaves the server stopped.
const microversion = "2.53"

// Other microversions, each for one request.
const (
	withServiceNames    = "2.52"
	withPagedMigrations = "2.59" // Queens
	withServerGroups    = "2.71" // Stein
	withImageProperties = "2.98" // 2025.1
)

// api is a service of the catalog, with the microversion to ask for, if any.
type api struct{ service, version string }

func compute(version string) api { return api{computeService, version} }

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

	mu         sync.Mutex
	withoutTPM map[string]map[string]bool // by host and server; the inner maps are never changed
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
	c := &Client{account: a, rest: rest.New(cfg.Dial, a.tls), cached: make(chan *session, 1), withoutTPM: map[string]map[string]bool{}}
	c.cached <- nil
	return c, nil
}

// Manager returns [haven.ManagerNova].
func (*Client) Manager() haven.Manager { return haven.ManagerNova }

// get reads from the compute API.
func (c *Client) get(ctx context.Context, path string, into any) error {
	return c.read(ctx, compute(microversion), path, into)
}

func (c *Client) read(ctx context.Context, from api, path string, into any) error {
	reply, err := c.request(ctx, from, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	if from.service == computeService && !strings.HasPrefix(reply.Header.Get("OpenStack-API-Version"), "compute ") {
		return fmt.Errorf("the compute endpoint ignores microversion %s: it must be Nova's /v2.1 API", from.version)
	}
	return decode(reply, into)
}

// withDeadlineFraction limits a context to one nth of its remaining time, so that some is left if a request hangs.
func withDeadlineFraction(ctx context.Context, n int) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/time.Duration(n))
	}
	return context.WithCancel(ctx)
}

// cellMayBeDown reports whether a request to all cells failed as it does without one cell's database.
func cellMayBeDown(err error) bool {
	return rest.Status(err) == http.StatusInternalServerError || rest.Status(err) == http.StatusGatewayTimeout || errors.Is(err, context.DeadlineExceeded)
}

func decode(reply rest.Reply, into any) error {
	if err := json.Unmarshal(reply.Body, into); err != nil {
		return fmt.Errorf("the reply is not the expected JSON: %w", err)
	}
	return nil
}

// request calls a service of the catalog. It repeats the request only after a 401, with
// a new token: the authentication middleware answers that before the service sees anything.
func (c *Client) request(ctx context.Context, to api, method, path string, body []byte) (rest.Reply, error) {
	var rejected *session
	for {
		s, err := c.session(ctx, rejected)
		if err != nil {
			return rest.Reply{}, rest.NotSent(err)
		}
		if err := s.missing[to.service]; err != nil {
			return rest.Reply{}, rest.NotSent(err)
		}
		req, err := newRequest(ctx, method, s.endpoints[to.service]+path, body)
		if err != nil {
			return rest.Reply{}, rest.NotSent(err)
		}
		req.Header.Set("X-Auth-Token", s.token)
		if to.version != "" {
			req.Header.Set("OpenStack-API-Version", to.service+" "+to.version)
		}
		reply, err := c.rest.Do(req)
		switch {
		case err != nil:
			return reply, err
		case reply.Status != http.StatusUnauthorized:
			return reply, reply.Err(c.errorMessage(reply, s.token))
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

// errorMessage returns the message of an error reply, which is wrapped in a key named for its kind.
func (c *Client) errorMessage(reply rest.Reply, token string) string {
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
