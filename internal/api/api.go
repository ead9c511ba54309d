// Package api serves Haven's HTTPS API. It authenticates and authorises requests,
// limits their size and formats errors. The routes that it is given produce the
// answers.
package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx/ratelimit"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/pki"
)

// Need says who may use a route.
type Need int

// The needs. The zero one is the least that anything worth knowing has.
const (
	NeedViewer   Need = iota // operators of any role, hosts, and root on this host
	NeedOperator             // operators and admins
	NeedAdmin                // admins
	NeedHost                 // other hosts of the cluster only
	NeedNobody               // everybody, also without a credential: to get one
)

// credential names what meets the need, for an error message.
func (n Need) credential() string {
	switch n {
	case NeedOperator:
		return "the operator or admin role"
	case NeedAdmin:
		return "the admin role"
	case NeedHost:
		return "a host's certificate"
	case NeedViewer, NeedNobody:
	}
	return "the viewer role"
}

// Route is one thing that can be asked.
type Route struct {
	Pattern  string // as of http.ServeMux: "GET /v1/members"
	Need     Need
	MaxBytes int64 // of the body; 0: no body
	Serve    func(ctx context.Context, c *Call) (any, error)
	// Stream, instead of Serve, answers with server-sent events: bit by bit, for as long as
	// it runs. An error before the first bit is answered as any other.
	Stream func(ctx context.Context, c *Call, send func([]byte) error) error

	// The rest describes the route to those who write programs against it. Routes
	// between hosts need none of it.

	Summary string  // what it answers or does, in one sentence
	Query   []Param // what may follow the question mark
	Body    any     // a zero value of the body's type
	Answer  any     // a zero value of the answer's type
	// Key names the field by which the entries of a list are told apart, a string. Every
	// list has one, and can be had in pages.
	Key string
	// Errors are the statuses of its own refusals, such as 404 and 409. Those that any
	// route may answer with are not named.
	Errors []int
}

// Param is one parameter of a query.
type Param struct {
	Name     string
	About    string // what it is, with unit and range
	Example  string
	Required bool
}

// Call is one request.
type Call struct {
	// From is the host that asks, on a NeedHost route.
	From haven.HostID
	// By names who asks, for the record.
	By string
	// Name is the asker's own, Via how it was proved, and Remote the address that he
	// asks from; empty on the local socket. Of a request that a host passes on they are
	// as that host says.
	Name   string
	Via    Via
	Remote string
	At     time.Time // when the request came in
	// Credential is what the asker authenticated with.
	Credential Credential
	// Act is what was signed, for the record; whoever decodes the body sets it.
	Act client.Act
	// Role is what the asker may do.
	Role  pki.Role
	Body  []byte
	req   *http.Request
	head  http.Header // of the answer
	paged bool
}

// Path returns a part of the path that the pattern names.
func (c *Call) Path(name string) string { return c.req.PathValue(name) }

// What is the method and the path that were asked for.
func (c *Call) What() string { return c.req.Method + " " + c.req.URL.EscapedPath() }

// Query returns a parameter of the query.
func (c *Call) Query(name string) string { return c.req.URL.Query().Get(name) }

// LastEvent is the id of the last event that a listener got before it came back.
func (c *Call) LastEvent() string { return c.req.Header.Get("Last-Event-ID") }

// URI is what was asked for, to ask somebody else the same. Pages are cut here, not there.
func (c *Call) URI() string {
	query := c.req.URL.Query()
	if !c.paged || !query.Has(limitParam.Name) && !query.Has(afterParam.Name) {
		return c.req.URL.RequestURI()
	}
	query.Del(limitParam.Name)
	query.Del(afterParam.Name)
	return (&url.URL{Path: c.req.URL.Path, RawQuery: query.Encode()}).RequestURI()
}

// Decode reads the body strictly: what is understood by half must not be done.
func (c *Call) Decode(into any) error { return c.decode(into, true) }

// Hear reads a body that tells or asks something and has nothing done. Fields that
// only a newer agent knows are passed over.
func (c *Call) Hear(into any) error { return c.decode(into, false) }

func (c *Call) decode(into any, strict bool) error {
	// Reports come all the time, and a decoder copies them. It says better what is wrong.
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

// Config says what is served, and to whom.
type Config struct {
	Cluster string
	Routes  []Route
	// Guarded are served as they are to whoever may look (NeedViewer), such as
	// metrics; Open to everybody, such as the files of the page, which hold nothing
	// that is worth knowing.
	Guarded, Open map[string]http.Handler
	// Sessions let people in by a token; nil: certificates and the local socket only.
	Sessions *Sessions
	Revoked  RevocationCheck
	Log      *slog.Logger
	// Refusals notes who is turned away; nil: a record of its own.
	Refusals *obs.Refusals
}

// Handler serves the routes. A browser's page of another origin cannot use what its
// user may do here: its writes are refused, and no answer allows it to read.
func Handler(c Config) http.Handler {
	if c.Refusals == nil {
		c.Refusals = obs.NewRefusals(c.Log, nil)
	}
	s := &server{cluster: c.Cluster, sessions: c.Sessions, revoked: c.Revoked, log: c.Log, refusals: c.Refusals, limiter: ratelimit.New(time.Second/requestRate, requestBurst, maxClients)}
	mux := http.NewServeMux()
	for _, r := range c.Routes {
		mux.Handle(r.Pattern, s.route(r))
	}
	for pattern, h := range c.Guarded {
		mux.Handle(pattern, s.guard(h))
	}
	for pattern, h := range c.Open {
		mux.Handle(pattern, h)
	}
	origin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.unlimited(r) && !s.limiter.Take(remoteIP(r), 1, time.Now()) {
			w.Header().Set("Retry-After", "1")
			s.fail(w, r, problem(http.StatusTooManyRequests, "too many requests", fmt.Sprintf("the limit is %d per second", requestRate)))
			return
		}
		if err := origin.Check(r); err != nil {
			s.fail(w, r, problem(http.StatusForbidden, "not allowed", err.Error()))
			return
		}
		if _, pattern := mux.Handler(r); pattern == "" {
			no := refusal{head: http.Header{}}
			mux.ServeHTTP(&no, r)
			s.notServed(w, r, no)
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
}

func (s *server) guard(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.allow(NeedViewer, r, &Call{}); err != nil {
			s.fail(w, r, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func (s *server) route(route Route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &Call{req: r, head: w.Header(), At: time.Now(), paged: route.paged()}
		if err := s.allow(route.Need, r, c); err != nil {
			s.fail(w, r, err)
			return
		}
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, route.MaxBytes))
		if err != nil {
			status := http.StatusBadRequest
			if _, long := errors.AsType[*http.MaxBytesError](err); long {
				status = http.StatusRequestEntityTooLarge
			}
			s.fail(w, r, problem(status, "cannot read the request body", err.Error()))
			return
		}
		c.Body = body
		if route.Stream != nil {
			s.stream(w, r, route, c)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		answer, err := route.Serve(ctx, c)
		if err == nil {
			answer, err = route.page(answer, c)
		}
		if err != nil {
			s.fail(w, r, err)
			return
		}
		s.write(w, r, http.StatusOK, "application/json", answer)
	})
}

func (s *server) write(w http.ResponseWriter, r *http.Request, status int, kind string, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		s.log.Error("answer could not be encoded", "path", r.URL.Path, "error", err)
		status, data = http.StatusInternalServerError, []byte(`{"title":"answer could not be encoded"}`)
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if status == http.StatusOK && r.Method == http.MethodGet && unchanged(w, r, data) {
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
	return &client.Error{Problem: client.Problem{Title: title, Status: status, Detail: detail}}
}

// ErrorOf is an error as a client is told of it.
func ErrorOf(err error) *client.Error {
	var e *client.Error
	if !errors.As(err, &e) {
		e = &client.Error{Problem: client.Problem{Title: strings.ToLower(http.StatusText(statusOf(err))), Status: statusOf(err), Detail: err.Error()}}
	}
	if e.Status == 0 {
		e.Status = http.StatusInternalServerError
	}
	return e
}

// fail writes an error as a problem document (RFC 9457).
func (s *server) fail(w http.ResponseWriter, r *http.Request, err error) {
	e := ErrorOf(err)
	if e.Status >= http.StatusInternalServerError && e.Status != http.StatusServiceUnavailable {
		s.log.Warn("request failed", "path", r.URL.Path, "error", err)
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

// Serve runs an HTTP server on a listener until the context ends, then gives
// open requests a moment.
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
		// Agents call one another over HTTP/2, where one connection carries all.
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 250, SendPingTimeout: 15 * time.Second, PingTimeout: 5 * time.Second},
	}
	if local {
		srv.ConnContext = LocalContext
	}
	watchBeginnings(srv, log)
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
	<-ended
	return nil
}
