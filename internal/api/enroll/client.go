package enroll

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	connectTimeout = 5 * time.Second
	callTimeout    = time.Minute // bounds one call, including its retries
	retryAfter     = time.Second
	maxCABytes     = 2 << 20
)

// Applicant is the host that joins.
type Applicant struct {
	// Host is the name that the host goes by; empty means the token's.
	Host haven.HostID
	// Address is the host's management address; zero means the invitation's, or else the one that reaches the cluster.
	Address netip.Addr
	// Key is the host's private key in PEM. It is never sent. A preview does not need it.
	Key []byte
	// Certificate is set if it was issued elsewhere.
	Certificate []byte
	// NoWatchdog asks to be left out of the cluster's watchdog.
	NoWatchdog bool
}

// Client talks to one agent that has proved to belong to the token's cluster.
type Client struct {
	token Token
	dial  pki.Dial
	agent netip.AddrPort
	local netip.Addr
	roots *x509.CertPool // the pinned CA only
}

// Dial finds an agent at one of the token's addresses and verifies it against the pin. It does not
// send the secret.
func Dial(ctx context.Context, dial pki.Dial, t Token) (*Client, error) {
	var problems []error
	for _, addr := range t.Addresses {
		c := &Client{token: t, dial: dial, agent: addr}
		err := c.verify(ctx)
		if err == nil {
			return c, nil
		}
		problems = append(problems, fmt.Errorf("%s: %w", addr, err))
	}
	return nil, fmt.Errorf("connect to cluster %s: %w", t.Cluster, errors.Join(problems...))
}

// verify fetches the CA certificates over a connection that is not verified yet, picks the pinned
// one, and connects again with it.
func (c *Client) verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	var answer Authorities
	err := c.do(ctx, nil, http.MethodGet, PathCA, nil, &answer, maxCABytes)
	if err != nil {
		return err
	}
	if c.roots = c.token.Pin.Find(answer.CA); c.roots == nil {
		return fmt.Errorf("%w: it belongs to another cluster, or the CA was replaced; the token's secret was not sent", ErrWrongCA)
	}
	conn, err := c.connect(ctx, c.verifyAgent)
	if err != nil {
		return err
	}
	if local, err := netip.ParseAddrPort(conn.LocalAddr().String()); err == nil {
		c.local = local.Addr().Unmap()
	}
	_ = conn.Close() // Only the handshake was needed.
	return nil
}

// verifyAgent accepts any host of the token's cluster whose certificate leads to the pinned CA.
func (c *Client) verifyAgent(state tls.ConnectionState) error {
	opts := x509.VerifyOptions{Roots: c.roots, Intermediates: x509.NewCertPool()}
	for _, cert := range state.PeerCertificates[1:] {
		opts.Intermediates.AddCert(cert)
	}
	_, err := state.PeerCertificates[0].Verify(opts)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return fmt.Errorf("verify the agent's certificate: %w; check this host's clock", err)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrWrongCA, err)
	}
	if id, err := pki.CertificateIdentity(state.PeerCertificates[0]); err != nil || !id.IsHost() || id.Cluster != c.token.Cluster {
		return fmt.Errorf("%w: its certificate is not that of a host of cluster %s", ErrWrongCA, c.token.Cluster)
	}
	return nil
}

func (c *Client) connect(ctx context.Context, verify func(tls.ConnectionState) error) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := c.dial(ctx, "tcp", c.agent.String())
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{"http/1.1"}, VerifyConnection: verify,
		InsecureSkipVerify: true, //nolint:gosec // The agent's name is not known; verifyAgent checks the chain and the cluster.
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}

// do makes one request on a connection of its own.
func (c *Client) do(ctx context.Context, verify func(tls.ConnectionState) error, method, path string, in, out any, limit int64) error {
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialTLSContext:    func(ctx context.Context, _, _ string) (net.Conn, error) { return c.connect(ctx, verify) },
	}
	err := client.NewAt(transport, "https://agent").Do(ctx, haven.HostID(c.agent.String()), method, path, in, out, limit)
	answer, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err
	}
	for _, known := range []error{ErrUnknownToken, ErrUsed, ErrExpired, ErrWrongHost} {
		if answer.Title == known.Error() {
			return fmt.Errorf("%w: %s", known, answer.Detail)
		}
	}
	return answer
}

// Close releases the client. It keeps no connection open between calls.
func (*Client) Close() {}

// Preview returns what the host would get, without using the token up.
func (c *Client) Preview(ctx context.Context, a Applicant) (p Preview, err error) {
	err = c.apply(ctx, PathPreview, a, &p)
	return p, err
}

// Redeem uses the token and adds the host to the cluster. If the answer is lost, the call can be
// repeated with the same key, and with no other, until the agent registers.
func (c *Client) Redeem(ctx context.Context, a Applicant) (g Grant, err error) {
	err = c.apply(ctx, PathRedeem, a, &g)
	return g, err
}

// Withdraw takes back the join of a host whose agent has never registered. It needs the key that
// redeemed the token, and makes the token usable again with that key only.
func (c *Client) Withdraw(ctx context.Context, a Applicant) error {
	return c.apply(ctx, PathWithdraw, a, nil)
}

func (c *Client) apply(ctx context.Context, path string, a Applicant, out any) (err error) {
	q := Application{Host: a.Host, Secret: c.token.Secret[:], Address: a.Address, Detected: c.local, Certificate: a.Certificate, NoWatchdog: a.NoWatchdog}
	if q.Host == "" {
		q.Host = c.token.Host
	}
	if a.Key != nil {
		if q.Request, err = pki.NewBoundRequest(c.token.Cluster, q.Host, a.Address, a.Key, c.token.Secret.Hash()); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		err = c.do(ctx, c.verifyAgent, http.MethodPost, path, q, out, client.MaxAnswerBytes)
		if !transient(err) {
			return err
		}
		if !sleep.For(ctx, retryAfter) {
			return err
		}
		if _, lost := errors.AsType[*net.OpError](err); lost { // Another agent may answer.
			c.agent = c.token.Addresses[(slices.Index(c.token.Addresses, c.agent)+1)%len(c.token.Addresses)]
		}
	}
}

// transient reports whether a request may succeed if it is repeated: the cluster is electing a master
// or admitting another host, or the answer was lost. Every request can safely be repeated.
func transient(err error) bool {
	if answer, ok := errors.AsType[*client.Error](err); ok {
		return errors.Is(err, haven.ErrUnavailable) || errors.Is(err, haven.ErrNotMaster) || answer.Status == http.StatusTooManyRequests
	}
	_, network := errors.AsType[*net.OpError](err)
	return network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
