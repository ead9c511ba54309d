package redfish

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strconv"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	bodyMax   = 1 << 20
	headerMax = 64 << 10
	// logoutWait is how long a call waits for its logout.
	logoutWait = 1500 * time.Millisecond
	// redirectsMax and busyMax bound how often one request is sent again.
	redirectsMax = 3
	busyMax      = 2
	// retryAfterMax is the longest Retry-After that a call waits for. With a longer
	// one the call returns ErrBusy, and the caller decides when to retry.
	retryAfterMax  = 5 * time.Second
	sessionsPath   = root + "/SessionService/Sessions"
	interimMax     = 5
	tokenMax       = 4096
	retryAfterName = "Retry-After"
)

// session is a session at the BMC, and its present connection. One goroutine
// uses it at a time.
type session struct {
	d        *Driver
	password string

	token    string // session token; empty if not logged in
	location string // path of the session, for the logout

	slowLogin   bool
	undeletable bool // the BMC refused the logout, or named no path for it
	status      int  // HTTP status of the last response
	wantedSoon  bool // this call asks to keep the session, even if its login was quick
	commandSent bool // a command may have been sent in this call

	conn   net.Conn
	wire   *io.LimitedReader
	reader *bufio.Reader
	used   bool // the connection has carried an answer
}

// request is one HTTP request.
type request struct {
	method, path string
	body         any
	ifMatch      string
	anonymous    bool // without authentication: the login and the service root
	command      bool // the permit is checked right before each send
	reset        bool // a power command
	permit       fencing.Permit
}

// answer is an HTTP response with its body.
type answer struct {
	status int
	header http.Header
	etag   string
	body   []byte
}

// request sends a request and returns a successful response, or an error. It resends
// the request if the BMC closed an idle connection, redirects to another local path,
// or asks for a short delay. A command's permit is checked again each time.
func (s *session) request(ctx context.Context, q request) (*answer, error) {
	s.status = 0
	var body []byte
	if q.body != nil {
		var err error
		if body, err = json.Marshal(q.body); err != nil {
			return nil, fmt.Errorf("write request: %w", err)
		}
	}
	for redirects, busies, idles := 0, 0, 0; ; {
		res, err := s.exchange(ctx, q, body)
		if errors.Is(err, errIdle) && idles == 0 {
			idles++
			continue
		}
		if errors.Is(err, fencing.ErrNotPermitted) && idles > 0 {
			// Do not wrap err: it would imply that no command was sent, but the first attempt may have arrived.
			return nil, fmt.Errorf("%w, and resending the command was not permitted: %s", errIdle, err.Error())
		}
		if err != nil {
			return nil, err
		}
		s.status = res.status
		switch {
		case res.status >= 200 && res.status < 300:
			return res, nil
		case res.status >= 300 && res.status < 400:
			if q.path, err = s.redirect(q, res); err != nil {
				return nil, err
			}
			if redirects++; redirects > redirectsMax {
				return nil, fmt.Errorf("%w: too many redirects", fencing.ErrUnsupported)
			}
			continue
		}
		err = failure(res.status, messageIDs(res.body, s.password, s.token), q.reset, s.token != "" && !q.anonymous)
		if pause, ok := retryAfter(res.header); ok && errors.Is(err, fencing.ErrBusy) && busies < busyMax && waitToRetry(ctx, pause) {
			busies++
			continue
		}
		return nil, err
	}
}

// redirect returns the target path of a redirect. The redirect must keep the address
// and the method, so that a password or a power command never reaches another device.
func (s *session) redirect(q request, res *answer) (string, error) {
	keeps := res.status == http.StatusTemporaryRedirect || res.status == http.StatusPermanentRedirect || (q.method == http.MethodGet && res.status != http.StatusNotModified)
	u, err := url.Parse(res.header.Get("Location"))
	if err != nil || !keeps {
		return "", fmt.Errorf("%w: HTTP status %d", fencing.ErrUnsupported, res.status)
	}
	if u.Host != "" && (u.Scheme != s.scheme() || !s.d.isAt(u)) {
		return "", fmt.Errorf("%w: it redirects to another address", fencing.ErrUnsupported)
	}
	p, err := localPath(u.EscapedPath())
	if err != nil {
		return "", fmt.Errorf("%w: it redirects to a path that is not a Redfish resource", fencing.ErrUnsupported)
	}
	if q.method == http.MethodDelete && !isSession(p, path.Dir(path.Clean(q.path))) {
		return "", fmt.Errorf("%w: it redirects a logout to a resource that is not a session", fencing.ErrUnsupported)
	}
	return p, nil
}

// isAt reports whether u points to this device.
func (d *Driver) isAt(u *url.URL) bool {
	port := uint64(defaultPort)
	if u.Port() != "" {
		var err error
		if port, err = strconv.ParseUint(u.Port(), 10, 16); err != nil {
			return false
		}
	}
	if port != uint64(d.addr.Port()) {
		return false
	}
	a, err := netip.ParseAddr(u.Hostname())
	return (err == nil && a.Unmap() == d.addr.Addr().Unmap()) || (d.cfg.Name != "" && u.Hostname() == d.cfg.Name)
}

// retryAfter returns the delay in the Retry-After header if it is at most retryAfterMax.
// The date form is ignored, because the BMC's clock may be wrong.
func retryAfter(h http.Header) (time.Duration, bool) {
	n, err := strconv.Atoi(h.Get(retryAfterName))
	if d := time.Duration(n) * time.Second; err == nil && n >= 0 && n <= int(retryAfterMax/time.Second) {
		return d, true
	}
	return 0, false
}

// waitToRetry waits for d and reports whether ctx is still live. It returns at once if ctx would expire first.
func waitToRetry(ctx context.Context, d time.Duration) bool {
	if end, ok := ctx.Deadline(); ok && time.Until(end) <= d {
		return false
	}
	return sleep.For(ctx, d)
}

// errIdle is returned when the BMC closed a connection between two requests, as
// it may at any time.
var errIdle = fmt.Errorf("%w: it closed the connection", fencing.ErrUnreachable)

// exchange sends the request once. After an error, and where the BMC says so,
// the connection is closed, and the next request makes a fresh one.
func (s *session) exchange(ctx context.Context, q request, body []byte) (*answer, error) {
	if err := s.connect(ctx); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil && !q.command {
		return nil, err
	}
	if q.command {
		if err := q.permit.Check(ctx); err != nil {
			return nil, err
		}
		s.commandSent = true
	}
	stop := interruptOnCancel(ctx, s.conn)
	res, keep, err := s.roundTrip(q, body)
	stop()
	if err != nil || !keep {
		s.close()
	}
	s.used = true
	return res, err
}

// roundTrip writes the request and reads the response. It also reports whether the
// connection can be reused.
func (s *session) roundTrip(q request, body []byte) (*answer, bool, error) {
	req, err := s.newRequest(q, body)
	if err != nil {
		return nil, false, err
	}
	idle := func(err error) error {
		// A reused connection that fails before the first response byte was probably closed while idle.
		if s.used {
			return fmt.Errorf("%w: %w", errIdle, err)
		}
		return fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
	}
	if err := req.Write(s.conn); err != nil {
		return nil, false, idle(err)
	}
	s.wire.N = headerMax
	if _, err := s.reader.Peek(1); err != nil {
		return nil, false, idle(err)
	}
	res, err := s.readHead(req)
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = res.Body.Close() }()
	s.wire.N = bodyMax + headerMax // with room for chunk framing
	data, err := io.ReadAll(io.LimitReader(res.Body, bodyMax+1))
	switch {
	case len(data) > bodyMax || s.wire.N <= 0:
		return nil, false, fmt.Errorf("%w: the response is larger than 1 MiB", fencing.ErrUnsupported)
	case err != nil:
		return nil, false, fmt.Errorf("%w: the response is truncated", fencing.ErrUnreachable)
	}
	// Data after the response belongs to no request.
	keep := !res.Close && s.reader.Buffered() == 0
	return &answer{status: res.StatusCode, header: res.Header, etag: res.Header.Get("ETag"), body: data}, keep, nil
}

// readHead reads the response headers, skipping informational (1xx) responses.
func (s *session) readHead(req *http.Request) (*http.Response, error) {
	for range interimMax {
		res, err := http.ReadResponse(s.reader, req)
		if s.wire.N <= 0 {
			return nil, fmt.Errorf("%w: the response headers are larger than 64 KiB", fencing.ErrUnsupported)
		}
		if err != nil {
			// The cause may quote what the BMC sent; it is not reported.
			return nil, fmt.Errorf("%w: the response is not HTTP, or is truncated", fencing.ErrUnreachable)
		}
		if res.StatusCode >= 200 {
			return res, nil
		}
	}
	return nil, fmt.Errorf("%w: too many informational (1xx) responses", fencing.ErrUnsupported)
}

func (s *session) scheme() string {
	if s.d.cfg.Plain {
		return "http"
	}
	return "https"
}

// authority returns the address without its IPv6 zone, which has only local meaning.
func (d *Driver) authority() string {
	return netip.AddrPortFrom(d.addr.Addr().Unmap().WithZone(""), d.addr.Port()).String()
}

func (s *session) newRequest(q request, body []byte) (*http.Request, error) {
	u := s.scheme() + "://" + s.d.authority() + q.path
	req, err := http.NewRequest(q.method, u, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("%w: the request path is invalid", fencing.ErrUnsupported)
	}
	h := req.Header
	h.Set("Accept", "application/json")
	h.Set("Accept-Encoding", "identity")
	h.Set("OData-Version", "4.0")
	h.Set("User-Agent", "haven")
	if q.body != nil {
		h.Set("Content-Type", "application/json")
	}
	if q.ifMatch != "" {
		h.Set("If-Match", q.ifMatch)
	}
	switch {
	case q.anonymous:
	case s.token != "":
		h.Set("X-Auth-Token", s.token)
	default:
		req.SetBasicAuth(s.d.cfg.Username, s.password)
	}
	return req, nil
}

// connect makes a connection unless there is one.
func (s *session) connect(ctx context.Context) error {
	if s.conn != nil {
		return nil
	}
	raw, err := s.d.cfg.Net.DialContext(ctx, "tcp", s.d.addr.String())
	if err != nil {
		return fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
	}
	conn := raw
	if !s.d.cfg.Plain {
		cfg, err := s.d.tls()
		if err != nil {
			_ = raw.Close()
			return err
		}
		t := tls.Client(raw, cfg)
		if err := t.HandshakeContext(ctx); err != nil {
			_ = raw.Close()
			return handshakeError(err)
		}
		conn = t
	}
	s.conn, s.used = conn, false
	s.wire = &io.LimitedReader{R: conn, N: headerMax}
	s.reader = bufio.NewReader(s.wire)
	return nil
}

// close drops the connection without a TLS close_notify, which can block for
// seconds. It does not delete the session; see logout.
func (s *session) close() {
	if s.conn == nil {
		return
	}
	if t, ok := s.conn.(*tls.Conn); ok {
		_ = t.NetConn().Close()
	} else {
		_ = s.conn.Close()
	}
	s.conn = nil
}

// interruptOnCancel makes reads and writes on the socket end with the context. The function it
// returns unbinds, after which no more deadlines are set.
func interruptOnCancel(ctx context.Context, conn net.Conn) func() {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(done)
		_ = conn.SetDeadline(time.Now())
	})
	return func() {
		if !stop() {
			<-done
		}
	}
}
