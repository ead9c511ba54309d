// Package webhook sends notifications to an HTTP server, as JSON documents or as chat messages.
package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/redact"
)

// Dialer opens connections. netx.Stack implements it.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Config configures a Sender for one webhook.
type Config struct {
	Net    Dialer
	Format Format // empty for JSON
	// URL returns the HTTP or HTTPS URL to post to, which may be a secret. It is called for each message.
	URL func() (string, error)
	// URLKey is the setting that holds the URL. Errors name it in place of the URL.
	URLKey string
	// Proxy returns the URL of an HTTP proxy, which may hold a password, and is called for each message. If it is
	// nil, there is no proxy. ProxyKey is its setting.
	Proxy    func() (string, error)
	ProxyKey string
	// Secret returns the signing key, and is called for each message. If it is nil, requests are not signed.
	Secret func() (string, error)
	Roots  *x509.CertPool // nil for the system's
	// Now is the clock of the signature; nil for time.Now.
	Now func() time.Time
}

// The headers of a request. The signature is "v1=" and the HMAC-SHA256, in hex,
// of the time stamp, a full stop and the body.
const (
	HeaderTimestamp = "Haven-Timestamp" // seconds since 1970
	HeaderSignature = "Haven-Signature"
	HeaderEvent     = "Haven-Event" // the event's id
)

// Document is the request body in the format JSON. Within a version, fields are only ever added.
type Document struct {
	Version int `json:"version"` // 1
	notify.Event
	Severity string `json:"severity"`
	// The remaining fields are those of [notify.Message].
	Number  int                `json:"number"`
	Count   int                `json:"count"`
	Dropped int                `json:"dropped,omitempty"`
	Summary []notify.KindCount `json:"summary,omitempty"`
	First   []SummaryEvent     `json:"first,omitempty"`
}

// SummaryEvent is one event of a summary.
type SummaryEvent struct {
	notify.Event
	Severity string `json:"severity"`
}

// Sender posts each message over a new connection.
type Sender struct{ cfg Config }

// New makes a sender. It does not connect.
func New(cfg Config) *Sender {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Sender{cfg: cfg}
}

// client returns a client for one message. With a nil proxy, it connects directly, whatever the environment says.
func (s *Sender) client(proxy *url.URL) *http.Client {
	return &http.Client{
		// A redirect could lead the signed event anywhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: netx.WithConnectTimeout(&http.Transport{
			DialContext: s.cfg.Net.DialContext, DisableKeepAlives: true, MaxResponseHeaderBytes: 16 << 10,
			TLSClientConfig: &tls.Config{RootCAs: s.cfg.Roots, MinVersion: tls.VersionTLS12},
			Proxy:           http.ProxyURL(proxy), OnProxyConnectResponse: s.checkTunnel,
		}),
	}
}

// Send posts one message. Any status of 2xx is a success.
func (s *Sender) Send(ctx context.Context, m notify.Message) error {
	req, secrets, err := s.request(ctx, m)
	if err != nil {
		return redactError(err, secrets)
	}
	proxy, proxySecrets, err := s.proxy()
	if err != nil {
		return err
	}
	return redactError(s.post(req, proxy), append(secrets, proxySecrets...))
}

// post sends the request, and converts any status other than 2xx into an error.
func (s *Sender) post(req *http.Request, proxy *url.URL) error {
	where := req.URL.Host
	if proxy != nil {
		where += " through the proxy " + proxy.Host
	}
	answer, err := s.client(proxy).Do(req)
	if err != nil {
		// The error of the client names the URL, which may be a secret.
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		return fmt.Errorf("post to %s: %w", where, err)
	}
	defer func() { _ = answer.Body.Close() }()                 // The result is already known.
	body, _ := io.ReadAll(io.LimitReader(answer.Body, 64<<10)) // The status is enough if the body breaks off.
	if answer.StatusCode/100 == 2 {
		return nil
	}
	return s.refusal(where, answer, body)
}

// request builds the HTTP request. It also returns the strings to redact from errors: the URL, its
// path and the signing key.
func (s *Sender) request(ctx context.Context, m notify.Message) (req *http.Request, secrets []string, err error) {
	where, err := s.cfg.URL()
	if err != nil {
		return nil, nil, fmt.Errorf("read URL: %w", err)
	}
	secrets = append(secrets, where)
	if err := CheckURL(where); err != nil {
		return nil, secrets, err
	}
	body, header, err := s.cfg.Format.encode(m)
	if err != nil {
		return nil, secrets, &notify.Error{Err: fmt.Errorf("encode event: %w", err), Permanent: true}
	}
	if req, err = http.NewRequestWithContext(ctx, http.MethodPost, where, bytes.NewReader(body)); err != nil {
		return nil, secrets, errors.New("the URL cannot be used")
	}
	if at := req.URL.RequestURI(); at != "/" {
		secrets = append(secrets, at, req.URL.Path)
	}
	if s.cfg.Format == Slack {
		req.URL = slackEndpoint(req.URL)
	}
	req.Header = header
	req.Header.Set("User-Agent", "haven")
	req.Header.Set(HeaderEvent, m.ID)
	if s.cfg.Secret != nil {
		secret, err := s.cfg.Secret()
		if err != nil {
			return nil, secrets, fmt.Errorf("read secret: %w", err)
		}
		secrets = append(secrets, secret)
		stamp := strconv.FormatInt(s.cfg.Now().Unix(), 10)
		req.Header.Set(HeaderTimestamp, stamp)
		req.Header.Set(HeaderSignature, Sign(secret, stamp, body))
	}
	return req, secrets, nil
}

// redactError removes secrets from an error. This is a safety net: errors that are known to contain
// the URL are unwrapped earlier.
func redactError(err error, secrets []string) error {
	if err == nil || !redact.ContainsSecret(err.Error(), secrets...) {
		return err
	}
	e, _ := errors.AsType[*notify.Error](err)
	if e == nil {
		e = &notify.Error{}
	}
	return &notify.Error{Err: errors.New(redact.Text(err.Error(), secrets...)), RetryAfter: e.RetryAfter, Permanent: e.Permanent}
}

func document(m notify.Message) Document {
	d := Document{Version: 1, Event: m.Event, Severity: m.Severity.String(), Number: m.Number, Count: m.Count, Dropped: m.Dropped, Summary: m.Summary}
	for _, e := range m.First {
		d.First = append(d.First, SummaryEvent{e, e.Severity.String()})
	}
	return d
}

// Sign returns the value of HeaderSignature for a request.
func Sign(secret, stamp string, body []byte) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(stamp + "."))
	mac.Write(body)
	return "v1=" + hex.EncodeToString(mac.Sum(nil))
}

// CheckURL returns an error if text is not a usable webhook URL. The error does not quote the URL.
func CheckURL(text string) error {
	if u, err := url.Parse(text); err != nil || !isUsableURL(u) {
		return errors.New("it is not a URL that begins with https:// or http:// and has no user name in it")
	}
	return nil
}

// isUsableURL reports whether u names an HTTP or HTTPS server, and has neither a user name nor a fragment.
func isUsableURL(u *url.URL) bool {
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	return isHTTP && u.Hostname() != "" && u.User == nil && u.Fragment == ""
}
