// Package peer is the protocol between agents: its messages, its routes, and the one path by
// which an agent calls another agent or itself. Only host certificates may use these routes.
package peer

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
)

// Usual time limits of calls.
const (
	// Timeout is for a call that is answered at once.
	Timeout = 3 * time.Second
	// OperatorTimeout is how long an operator's request waits for the master.
	OperatorTimeout = 2 * time.Second
)

// None is the request of a call that has no arguments.
type None struct{}

// Endpoint is one kind of call, with requests of type Q and answers of type A.
type Endpoint[Q, A any] struct {
	// Serve answers the call on this host. From is the authenticated caller, which may be this
	// host. Serve must be set before the agent runs.
	Serve func(ctx context.Context, from haven.HostID, q Q) (A, error)

	self   haven.HostID
	client *client.Client

	pattern               string
	maxRequest, maxAnswer int64
	decode                func(*api.Call, *Q) error
	uri                   func(Q) string // nil if the pattern's path is the URI
}

// Call sends a request to a host. A request to this host goes straight to Serve.
func (e *Endpoint[Q, A]) Call(ctx context.Context, host haven.HostID, q Q) (A, error) {
	if host == e.self {
		return e.Serve(ctx, host, q)
	}
	method, uri, _ := strings.Cut(e.pattern, " ")
	if e.uri != nil {
		uri = e.uri(q)
	}
	var body any
	if method == http.MethodPost {
		body = q
	}
	var answer A
	err := e.client.Do(ctx, host, method, uri, body, &answer, e.maxAnswer)
	return answer, err
}

func (e *Endpoint[Q, A]) route() api.Route {
	return api.Route{Pattern: e.pattern, Access: api.AccessHost, MaxBytes: e.maxRequest, Serve: func(ctx context.Context, c *api.Call) (any, error) {
		var q Q
		if err := e.decode(c, &q); err != nil {
			return nil, err
		}
		return e.Serve(ctx, c.From, q)
	}}
}

// add registers an endpoint with the calls of one agent.
func add[Q, A any](c *Calls, pattern string, maxRequest, maxAnswer int64, decode func(*api.Call, *Q) error) *Endpoint[Q, A] {
	e := &Endpoint[Q, A]{self: c.self, client: c.client, pattern: pattern, maxRequest: maxRequest, maxAnswer: maxAnswer, decode: decode}
	c.routes = append(c.routes, e.route())
	return e
}

// strict refuses unknown fields. It is for requests that cause an action or ask for permission,
// where ignoring a newer agent's field could be unsafe.
func strict[Q any](c *api.Call, q *Q) error { return c.Decode(q) }

// lenient ignores unknown fields. It is for requests that only report or observe.
func lenient[Q any](c *api.Call, q *Q) error { return c.DecodeLenient(q) }

func noRequest(*api.Call, *None) error { return nil }
