// Package rest is the HTTP client of the cloud managers' adapters. It sends each request
// once, and its errors tell a request that was refused from one whose outcome is unknown.
package rest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs/redact"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	maxBody = 64 << 20         // a page of 1000 servers has about 3 MB
	maxText = 400              // bytes of a manager's message
	maxWait = 10 * time.Minute // of Retry-After
	// timeout bounds a request whose context has no earlier deadline.
	timeout = 10 * time.Minute
)

// Client sends requests.
type Client struct{ http *http.Client }

// New returns a client that uses no proxy and follows no redirect, either of which could
// repeat a request or pass its credentials on.
func New(dial func(ctx context.Context, network, addr string) (net.Conn, error), conf *tls.Config) *Client {
	conf.MinVersion = tls.VersionTLS12
	return &Client{&http.Client{
		Timeout:       timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		// net/http repeats requests only on reused connections. A new connection also
		// cannot be stale, which would leave a request's outcome unknown for no reason.
		Transport: netx.WithConnectTimeout(&http.Transport{DialContext: dial, TLSClientConfig: conf, DisableKeepAlives: true, MaxResponseHeaderBytes: 256 << 10}),
	}}
}

// Reply is a complete response.
type Reply struct {
	Status int
	Header http.Header
	Body   []byte
}

// Do sends a request once. An error means that no complete reply arrived; it matches
// [vmrestart.ErrNotSent] if nothing was sent. It does not contain the URL's query.
func (c *Client) Do(req *http.Request) (Reply, error) {
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	resp, err := c.http.Do(req.WithContext(httptrace.WithClientTrace(req.Context(), trace)))
	if err != nil {
		if withURL, ok := errors.AsType[*url.Error](err); ok {
			err = withURL.Err
		}
		if !connected.Load() {
			return Reply{}, NotSent(fmt.Errorf("cannot connect to %s: %w", req.URL.Host, err))
		}
		return Reply{}, fmt.Errorf("no reply from %s: %w", req.URL.Host, err)
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxBody+1))
	if err != nil {
		return Reply{}, fmt.Errorf("incomplete reply from %s: %w", req.URL.Host, err)
	}
	if len(body) > maxBody {
		return Reply{}, fmt.Errorf("the reply from %s is larger than %d MiB", req.URL.Host, maxBody>>20)
	}
	return Reply{resp.StatusCode, resp.Header, body}, nil
}

// Err returns nil for a successful reply, and otherwise an error with the given message.
// Only a 4xx status counts as refused: a proxy's 5xx may follow a request that arrived.
func (r Reply) Err(message string) error {
	if r.Status/100 == 2 {
		return nil
	}
	if r.Status/100 == 3 {
		message = "redirects are not followed; configure the final URL"
	}
	err := &statusError{r.Status, message}
	if r.Status == http.StatusTooManyRequests {
		return fmt.Errorf("%w: %w", vmrestart.RateLimited{After: r.retryAfter()}, err)
	}
	if r.Status/100 == 4 {
		return marked{err, vmrestart.ErrRefused}
	}
	return err
}

func (r Reply) retryAfter() time.Duration {
	value := r.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxWait)
	}
	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(r.Header.Get("Date")) // the server's clock may differ from ours
	if err != nil {
		now = time.Now()
	}
	return min(max(until.Sub(now), 0), maxWait)
}

type statusError struct {
	status  int
	message string
}

func (e *statusError) Error() string {
	if e.message == "" {
		return strings.TrimSpace(fmt.Sprintf("HTTP %d %s", e.status, http.StatusText(e.status)))
	}
	return fmt.Sprintf("HTTP %d: %s", e.status, e.message)
}

// Status returns the HTTP status in an error of [Reply.Err], or 0.
func Status(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	return 0
}

// NotSent returns an error with the same text that also matches [vmrestart.ErrNotSent].
func NotSent(err error) error { return marked{err, vmrestart.ErrNotSent} }

type marked struct {
	error
	mark error
}

func (m marked) Unwrap() []error { return []error{m.error, m.mark} }

// Text makes a manager's message fit for a log or the ledger: one short line without secrets.
func Text(message string, secrets ...string) string {
	words := strings.FieldsFunc(redact.Text(message, secrets...), func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) })
	line := strings.Join(words, " ")
	if len(line) > maxText {
		line = plain.Clip(line, maxText) + "..."
	}
	return line
}

// CheckURL returns an error, which does not repeat the URL, unless it can be an API's address.
func CheckURL(address string) error {
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https"):
		return errors.New("want an http:// or https:// URL")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return errors.New("the URL must have no user, query or fragment")
	}
	return nil
}

// NameHint returns how to correct a host name that is not among the manager's names.
func NameHint(host string, known []string) string {
	short := func(name string) string {
		first, _, _ := strings.Cut(name, ".")
		return strings.ToLower(first)
	}
	for _, name := range known {
		if name != host && short(name) == short(host) {
			return fmt.Sprintf("set the host's platform_name to %q", name)
		}
	}
	return `set the host's platform_name to the manager's name for it, or to "none"`
}
