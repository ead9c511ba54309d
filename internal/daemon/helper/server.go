package helper

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/ratelimit"
)

// Options configures a Server.
type Options struct {
	Address string      // where to listen: host:port, with a literal or empty host
	TLS     *tls.Config // nil means HTTP without TLS
	// Username and Password are the credentials that clients must send. An empty Username turns authentication off.
	Username, Password string
	// Neighbours are the helpers that may be checked on request, using Client. Other addresses are
	// refused, so that callers cannot make the helper connect to arbitrary hosts.
	Neighbours []netip.AddrPort
	Client     *Client
	VMs        Lister
	// Unit reads the state of the agent's systemd unit. If it is nil, the state is reported as unknown.
	Unit UnitReader
	// Lease, if set, gets what a master reports about the storage lease.
	Lease *lease.Helper
	Net   netx.Stack
	Log   *slog.Logger
}

// Server is the helper's web server.
type Server struct {
	opts              Options
	lists             listCache
	neighbours        neighbours
	units             unitCache
	failedLogins      *ratelimit.ByAddress              // limits wrong passwords
	credentialsDigest atomic.Pointer[[sha256.Size]byte] // digest of the expected user name and password

	mu       sync.Mutex
	refusals int       // rejected requests since the last log line
	loggedAt time.Time // time of that log line
}

// New validates the options and returns a server. Call Run to start it.
func New(o Options) (*Server, error) {
	if o.Username != "" && o.Password == "" {
		return nil, errors.New("helper: a user name without a password")
	}
	if o.Username == "" && o.TLS != nil {
		return nil, errors.New("helper: TLS without a user name and password")
	}
	if strings.Contains(o.Username, ":") {
		return nil, errors.New("helper: a user name cannot contain a colon")
	}
	if o.VMs == nil || o.Client == nil || o.Net == nil || o.Log == nil {
		return nil, errors.New("helper: options are missing")
	}
	s := &Server{
		opts: o, lists: listCache{from: o.VMs, log: o.Log}, units: unitCache{read: o.Unit}, failedLogins: ratelimit.New(failedLoginInterval, failedLoginBurst, maxTrackedClients),
		neighbours: neighbours{client: o.Client, slots: make(chan struct{}, maxChecks)},
	}
	s.SetNeighbours(o.Neighbours)
	want := digest(o.Username, o.Password)
	s.credentialsDigest.Store(&want)
	return s, nil
}

// SetNeighbours replaces the helpers that may be checked on request.
func (s *Server) SetNeighbours(all []netip.AddrPort) {
	allowed := map[netip.AddrPort]bool{}
	for _, n := range all {
		allowed[netip.AddrPortFrom(n.Addr().Unmap(), n.Port())] = true
	}
	s.neighbours.allowed.Store(&allowed)
}

// RequiresPassword reports whether clients must send a password.
func (s *Server) RequiresPassword() bool { return s.opts.Username != "" }

// SetPassword replaces the password that clients must send and that is sent to neighbours. An empty
// password is ignored.
func (s *Server) SetPassword(password string) {
	if s.opts.Username == "" || password == "" {
		return
	}
	want := digest(s.opts.Username, password)
	s.credentialsDigest.Store(&want)
	s.opts.Client.password.Store(&password)
}

// Limits of one connection. The slowest request is the check of a neighbour, which takes up to checkTimeout.
const (
	headerTimeout = 2 * time.Second
	readTimeout   = 3 * time.Second
	writeTimeout  = 6 * time.Second
	idleTimeout   = 15 * time.Second
	maxHeader     = 8 << 10
	stopTimeout   = 3 * time.Second
)

// The rate limit on wrong passwords from one address. The burst allows for clients that still use an
// old password. An address over the limit is refused even with the right password, but still gets a
// response, which shows that this host is alive.
const (
	failedLoginBurst    = 20
	failedLoginInterval = 2 * time.Second
	maxTrackedClients   = 1024
)

// Run serves until ctx ends. It calls ready, if not nil, once it listens. It returns an error if
// listening or accepting connections fails.
func (s *Server) Run(ctx context.Context, ready func(addr string)) error {
	ln, err := s.opts.Net.Listen("tcp", s.opts.Address)
	if err != nil {
		return fmt.Errorf("listen for helper requests: %w", err)
	}
	limited := newLimitListener(ln)
	srv := &http.Server{
		Handler:           s,
		ReadHeaderTimeout: headerTimeout, // also bounds the TLS handshake
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		Protocols:         http1(),
		ErrorLog:          slog.NewLogLogger(s.opts.Log.Handler(), slog.LevelDebug),
	}
	served := make(chan error, 1)
	go func() {
		if s.opts.TLS != nil {
			srv.TLSConfig = s.opts.TLS.Clone()
			served <- srv.ServeTLS(limited, "", "")
			return
		}
		served <- srv.Serve(limited)
	}()
	if ready != nil {
		ready(ln.Addr().String())
	}
	select {
	case err = <-served:
	case <-ctx.Done():
		stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		_ = srv.Shutdown(stop)
		_ = srv.Close()
		<-served //nolint:errcheck // The server was closed on purpose.
		s.lists.wait(stop)
		s.units.wait(stop)
	}
	if err != nil {
		return fmt.Errorf("serve helper requests: %w", err)
	}
	return nil
}

// vmList is the answer to GET /.
type vmList struct {
	Count int      `json:"count"`
	VMs   []string `json:"virtualmachines"`
	Error string   `json:"error,omitempty"`
}

// ServeHTTP answers one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	neighbour, isCheck := strings.CutPrefix(r.URL.Path, "/check-neighbour/")
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	endsLease := r.Method == http.MethodPost && r.URL.Path == leasePath
	switch {
	case !reads && !endsLease:
		w.Header().Set("Allow", "GET, HEAD")
		s.refuse(w, r, http.StatusMethodNotAllowed, "only GET is allowed")
	case r.URL.Path == "/healthz":
		writeJSON(w, http.StatusOK, map[string]string{"status": "ok"})
	case !s.failedLogins.HasToken(netx.IPOf(r.RemoteAddr), time.Now()):
		s.refuse(w, r, http.StatusTooManyRequests, "too many wrong passwords from this address")
	case !s.authenticated(r):
		if r.Header.Get("Authorization") != "" { // A request without credentials does not count as a wrong password.
			s.failedLogins.Take(netx.IPOf(r.RemoteAddr), 1, time.Now())
		}
		s.logRefusal(r.RemoteAddr)
		w.Header().Set("WWW-Authenticate", `Basic realm="haven-helper", charset="UTF-8"`)
		s.refuse(w, r, http.StatusUnauthorized, "wrong user name or password")
	case r.URL.Path == "/":
		s.serveVMList(w, r)
	case r.URL.Path == "/agent":
		s.serveAgentUnit(w, r)
	case endsLease:
		s.serveLeaseEnd(w, r)
	case isCheck:
		s.serveNeighbourCheck(w, r, neighbour)
	default:
		s.refuse(w, r, http.StatusNotFound, "no such path")
	}
}

func (s *Server) serveVMList(w http.ResponseWriter, r *http.Request) {
	names, err := s.lists.get(r.Context())
	if err != nil {
		s.refuse(w, r, http.StatusServiceUnavailable, err.Error())
		return
	}
	if names == nil {
		names = []string{}
	}
	writeJSON(w, http.StatusOK, vmList{Count: len(names), VMs: names})
}

func (s *Server) serveNeighbourCheck(w http.ResponseWriter, r *http.Request, neighbour string) {
	up, why, err := s.neighbours.check(r.Context(), neighbour)
	switch {
	case errors.Is(err, errUnknownNeighbour):
		s.refuse(w, r, http.StatusForbidden, err.Error())
	case err != nil:
		s.refuse(w, r, http.StatusServiceUnavailable, err.Error())
	case up:
		writeJSON(w, http.StatusOK, map[string]string{"status": "Up"})
	default:
		s.opts.Log.Info("the neighbour's helper did not return its VMs", "neighbour", neighbour, "error", why)
		writeJSON(w, http.StatusOK, map[string]string{"status": "Down"})
	}
}

// authenticated reports whether the request has the right credentials. It compares digests in constant time,
// so that timing does not reveal even their length.
func (s *Server) authenticated(r *http.Request) bool {
	if s.opts.Username == "" {
		return true
	}
	user, password, ok := r.BasicAuth()
	got, want := digest(user, password), s.credentialsDigest.Load()
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1 && ok
}

func digest(user, password string) [sha256.Size]byte {
	return sha256.Sum256([]byte(user + ":" + password))
}

// logRefusal logs requests with wrong credentials, at most once in ten seconds.
func (s *Server) logRefusal(remote string) {
	s.mu.Lock()
	s.refusals++
	n, now := s.refusals, time.Now()
	due := s.loggedAt.IsZero() || now.Sub(s.loggedAt) >= 10*time.Second
	if due {
		s.refusals, s.loggedAt = 0, now
	}
	s.mu.Unlock()
	if due {
		s.opts.Log.Warn("requests with wrong credentials", "count", n, "last_from", remote)
	}
}

// refuse sends an error response. For the path "/", the body is a vmList with a count of -1.
func (s *Server) refuse(w http.ResponseWriter, r *http.Request, code int, why string) {
	if r.URL.Path == "/" {
		writeJSON(w, code, vmList{Count: -1, VMs: []string{}, Error: why})
		return
	}
	writeJSON(w, code, map[string]string{"error": why})
}

// writeJSON sends v as a single line of JSON, because the proposed CloudStack client reads only one line.
func writeJSON(w http.ResponseWriter, code int, v any) {
	line, err := json.Marshal(v)
	if err != nil {
		code, line = http.StatusInternalServerError, []byte(`{"error":"internal error"}`)
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	_, _ = w.Write(append(line, '\n'))
}
