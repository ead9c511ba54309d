// Package api serves Haven's HTTPS API. It authenticates and authorises requests,
// limits their size and formats errors. The routes that it is given produce the
// answers.
package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/ratelimit"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/pki"
)

// Access is the authorisation that a route requires.
type Access int

// The authorisation levels. The zero value still requires authentication.
const (
	AccessViewer   Access = iota // operators of any role, hosts, and root on this host
	AccessOperator               // operators and admins
	AccessAdmin                  // admins
	AccessHost                   // other hosts of the cluster only
	AccessPublic                 // no authentication; for routes that issue credentials
)

// credential names what meets the need, for an error message.
func (n Access) credential() string {
	switch n {
	case AccessOperator:
		return "the operator or admin role"
	case AccessAdmin:
		return "the admin role"
	case AccessHost:
		return "a host's certificate"
	case AccessViewer, AccessPublic:
	}
	return "the viewer role"
}

// Route is one API endpoint.
type Route struct {
	Pattern  string // an http.ServeMux pattern, such as "GET /v1/members"
	Access   Access
	MaxBytes int64 // of the body; 0: no body
	Serve    func(ctx context.Context, c *Call) (any, error)
	// LimitBody, if set, sees the start of a large body before the rest is kept in memory. It refuses the body, or
	// returns the most bytes that it may have.
	LimitBody func(start []byte) (int64, error)
	// Stream replaces Serve for a route that responds with server-sent events. An error before the first
	// send becomes an ordinary error response.
	Stream func(ctx context.Context, c *Call, send func([]byte) error) error

	// Concurrent GET requests for a route with AccessViewer share one call of Serve, and all such calls share a part
	// of the agent's time. Serve must call Pause before it waits for anything. Its Call does not name the caller: the
	// role is viewer, and From only shows whether a host asks. The next two fields make exceptions.

	// PerRole shares an answer only between callers of one role, and passes that role to Serve.
	PerRole bool
	// Instant is for an answer that costs almost nothing. It is computed for each caller, and never waits.
	Instant bool

	// The remaining fields describe the route in the OpenAPI document. Routes between hosts do not need them.

	Summary string  // one sentence
	Query   []Param // the query parameters
	Body    any     // a zero value of the body's type
	Answer  any     // a zero value of the answer's type
	// Key names the string field that identifies the entries of a list response. Every list has one, which
	// enables pagination.
	Key string
	// PagesItself is set for a list whose Serve builds only the requested page, with Call.Page, and returns it as a
	// client.Page. A request for such a list is forwarded with its pagination parameters.
	PagesItself bool
	// Errors lists the error statuses specific to this route, such as 404 and 409.
	Errors []int
}

// Param is one parameter of a query.
type Param struct {
	Name        string
	Description string // description, with unit and range
	Example     string
	Required    bool
}

// Call is one request.
type Call struct {
	// From is the calling host, if the caller is a host.
	From haven.HostID
	// By describes the caller for the audit log.
	By string
	// Name is the caller's name, Via the authentication method, and Remote the caller's address, which is
	// empty on the local socket. For a request that a host forwards, Name is that host's, while Via and
	// Remote describe the original caller as that host reports them.
	Name   string
	Via    Via
	Remote string
	At     time.Time // when the request came in
	// Credential is the token or certificate that the caller authenticated with.
	Credential Credential
	// AuditDetails holds the request's details for the audit log. The handler that decodes the body sets it.
	AuditDetails client.Act
	// Role is the caller's role.
	Role           pki.Role
	Body           []byte
	req            *http.Request
	responseHeader http.Header // of the response
	paged          bool
}

// Path returns the value of a wildcard in the route's pattern.
func (c *Call) Path(name string) string { return c.req.PathValue(name) }

// MethodAndPath returns the request's method and path.
func (c *Call) MethodAndPath() string { return c.req.Method + " " + c.req.URL.EscapedPath() }

// Pattern returns the pattern of the route that serves the request.
func (c *Call) Pattern() string { return c.req.Pattern }

// Query returns a parameter of the query.
func (c *Call) Query(name string) string { return c.req.URL.Query().Get(name) }

// Flag returns a parameter of the query that is true or false. The default is false.
func (c *Call) Flag(name string) (bool, error) {
	value, err := strconv.ParseBool(cmp.Or(c.Query(name), "false"))
	if err != nil {
		return false, BadRequest(fmt.Errorf("%s is %q; use true or false", name, c.Query(name)))
	}
	return value, nil
}

// LastEvent returns the ID of the last event that a reconnecting client received.
func (c *Call) LastEvent() string { return c.req.Header.Get("Last-Event-ID") }

// URI returns the request's URI for forwarding to another agent. It omits the pagination parameters,
// if this agent applies them to the whole list.
func (c *Call) URI() string {
	if !c.paged || !c.WantsPage() {
		return c.req.URL.RequestURI()
	}
	query := c.req.URL.Query()
	query.Del(limitParam.Name)
	query.Del(afterParam.Name)
	return (&url.URL{Path: c.req.URL.Path, RawQuery: query.Encode()}).RequestURI()
}

// Decode decodes the JSON body and rejects unknown fields, so that a partly understood request is not
// carried out.
func (c *Call) Decode(into any) error { return c.decode(into, true) }

// DecodeLenient decodes the JSON body and ignores unknown fields, which a newer agent may send. It is for
// reports and queries that cause no action.
func (c *Call) DecodeLenient(into any) error { return c.decode(into, false) }

func (c *Call) decode(into any, strict bool) error {
	// Fast path for the frequent reports. A json.Decoder copies the body, but gives better errors.
	if !strict && json.Unmarshal(c.Body, into) == nil {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(c.Body))
	if strict {
		d.DisallowUnknownFields()
	}
	err := d.Decode(into)
	if errors.Is(err, io.EOF) {
		err = errors.New("the request body is empty; send JSON, at least {}")
	}
	if err == nil {
		if _, end := d.Token(); !errors.Is(end, io.EOF) {
			err = errors.New("the request body has extra data after the JSON value")
		}
	}
	if err != nil {
		return problem(http.StatusBadRequest, "bad request", err.Error())
	}
	return nil
}

// requestTimeout bounds the answering of one request.
const requestTimeout = 15 * time.Second

// Config configures the API handler.
type Config struct {
	Cluster string
	Routes  []Route
	// ViewerHandlers are plain handlers that require AccessViewer, such as the metrics. Their answers are shared like
	// those of routes. Open handlers require no authentication, and serve public content such as the dashboard's files.
	ViewerHandlers, Open map[string]http.Handler
	// Sessions authenticates tokens and cookies. If it is nil, only certificates and the local socket work.
	Sessions *Sessions
	Revoked  RevocationCheck
	Log      *slog.Logger
	// Refusals logs refused requests. If it is nil, the handler creates its own.
	Refusals *obs.Refusals
	// InFailover reports whether the VMs of a failed host may be restarting. It may be nil.
	InFailover func() bool
}

// Handler returns the HTTP handler for the routes. It refuses cross-origin writes from browsers, and
// sends no CORS headers that would allow cross-origin reads.
func Handler(c Config) http.Handler {
	if c.Refusals == nil {
		c.Refusals = obs.NewRefusals(c.Log, nil)
	}
	s := &server{
		cluster: c.Cluster, sessions: c.Sessions, revoked: c.Revoked, log: c.Log, refusals: c.Refusals,
		limiter:      ratelimit.New(time.Second/requestRate, requestBurst, maxClients),
		localReaders: newReaders(nil), remoteReaders: newReaders(c.InFailover),
	}
	mux := http.NewServeMux()
	for _, r := range c.Routes {
		mux.Handle(r.Pattern, s.route(r))
	}
	for pattern, h := range c.ViewerHandlers {
		mux.Handle(pattern, s.guard(h))
	}
	for pattern, h := range c.Open {
		mux.Handle(pattern, h)
	}
	origin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.exemptFromRateLimit(r) && !s.limiter.Take(remoteIP(r), 1, time.Now()) {
			s.writeError(w, r, problem(http.StatusTooManyRequests, "too many requests", fmt.Sprintf("the limit is %d per second", requestRate)))
			return
		}
		if err := origin.Check(r); err != nil {
			s.writeError(w, r, problem(http.StatusForbidden, "not allowed", err.Error()))
			return
		}
		if _, pattern := mux.Handler(r); pattern == "" {
			unmatched := recordedAnswer{head: http.Header{}}
			mux.ServeHTTP(&unmatched, r)
			s.notServed(w, r, unmatched)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

type server struct {
	cluster  string
	sessions *Sessions
	revoked  RevocationCheck
	log      *slog.Logger
	refusals *obs.Refusals
	limiter  *ratelimit.ByAddress
	// Root on the local socket has a quota of its own, and so gets answers however many others read.
	localReaders, remoteReaders *readers
}

func (s *server) guard(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.authorise(AccessViewer, r, &Call{}); err != nil {
			s.writeError(w, r, err)
			return
		}
		s.shareHandler(w, r, h)
	})
}

func (s *server) route(route Route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &Call{req: r, responseHeader: w.Header(), At: time.Now(), paged: route.paged() && !route.PagesItself}
		if err := s.authorise(route.Access, r, c); err != nil {
			s.writeError(w, r, err)
			return
		}
		body, err := route.readBody(w, r)
		if err != nil {
			s.writeError(w, r, err)
			return
		}
		c.Body = body
		switch {
		case route.Stream != nil:
			s.stream(w, r, route, c)
		case route.isShared():
			s.shareRoute(w, r, route, c)
		default:
			s.answer(w, r, route, c)
		}
	})
}

// answer calls a route and writes its result.
func (s *server) answer(w http.ResponseWriter, r *http.Request, route Route, c *Call) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	answer, err := route.Serve(ctx, c)
	if err == nil {
		answer, err = route.page(answer, c)
	}
	if err != nil {
		s.writeError(w, r, err)
		return
	}
	s.write(w, r, http.StatusOK, "application/json", answer)
}

func (s *server) write(w http.ResponseWriter, r *http.Request, status int, kind string, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		s.log.Error("answer could not be encoded", "path", r.URL.Path, "error", err)
		status, data = http.StatusInternalServerError, []byte(`{"title":"answer could not be encoded"}`)
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if status == http.StatusOK && r.Method == http.MethodGet && setAndMatchETag(w, r, data) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(status)
	if _, err := w.Write(append(data, '\n')); err != nil {
		s.log.Debug("answer could not be sent", "path", r.URL.Path, "error", err)
	}
}

// problemType is the media type of an error.
const problemType = "application/problem+json"

func problem(status int, title, detail string) error {
	return &client.Error{Title: title, Status: status, Detail: detail}
}

// ErrorOf converts err to the error that a client receives.
func ErrorOf(err error) *client.Error {
	var e *client.Error
	if !errors.As(err, &e) {
		e = &client.Error{Title: strings.ToLower(http.StatusText(statusOf(err))), Status: statusOf(err), Detail: err.Error()}
	}
	if e.Status == 0 {
		e.Status = http.StatusInternalServerError
	}
	return e
}

// writeError writes an error as a problem document (RFC 9457).
func (s *server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	e := ErrorOf(err)
	if e.Status >= http.StatusInternalServerError && e.Status != http.StatusServiceUnavailable {
		s.log.Warn("request failed", "path", r.URL.Path, "error", err)
	}
	if isOverload(e) {
		w.Header().Set("Retry-After", "1")
	}
	s.noteRefusal(w, r, e)
	s.write(w, r, e.Status, problemType, e.Problem)
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, haven.ErrNotMaster):
		return http.StatusMisdirectedRequest
	case errors.Is(err, haven.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, haven.ErrStaleTerm):
		return http.StatusPreconditionFailed
	case errors.Is(err, haven.ErrUnavailable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

// Serve runs an HTTP server on l until ctx ends, and then gives open requests one second to finish.
func Serve(ctx context.Context, l net.Listener, h http.Handler, local bool, log *slog.Logger) error {
	srv := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      time.Minute, // a peer that does not read must not keep its connection
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		// Agents multiplex their calls to each other over one HTTP/2 connection.
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 250, SendPingTimeout: 15 * time.Second, PingTimeout: 5 * time.Second},
	}
	if local {
		srv.ConnContext = LocalContext
	}
	logUnfinishedRequests(srv, log)
	ended := make(chan error, 1)
	go func() { ended <- srv.Serve(l) }()
	select {
	case err := <-ended:
		return fmt.Errorf("serve API: %w", err)
	case <-ctx.Done():
	}
	last, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := srv.Shutdown(last); err != nil {
		err = srv.Close()
		log.Debug("API connections were cut", "error", err)
	}
	<-ended //nolint:errcheck // The server was closed on purpose.
	return nil
}
