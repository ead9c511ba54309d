package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
)

// reloadEvery is how often Run checks the files for changes. Certificates are replaced weeks before
// they expire, so the interval is a matter of convenience, not safety.
const reloadEvery = 10 * time.Second

// Files holds the paths from which Credentials are loaded.
type Files struct {
	CA   string // one or more CA certificates
	Cert string
	Key  string
}

// Credentials holds a TLS endpoint's certificate, key and trusted CAs. Handshakes use the copy in
// memory, and only Reload and Run read the files, so a hung file system never blocks a connection.
type Credentials struct {
	cluster string
	files   Files
	log     *slog.Logger
	current atomic.Pointer[material]
	revoked atomic.Pointer[Revocations]
}

type material struct {
	caPEM []byte
	pair  Pair
	cert  tls.Certificate
	cas   []*x509.Certificate
	roots *x509.CertPool
	id    Identity
}

// NewCredentials makes credentials from PEM in memory. They are never reloaded.
func NewCredentials(cluster string, caCerts []byte, pair Pair) (*Credentials, error) {
	m, err := newMaterial(cluster, caCerts, pair)
	if err != nil {
		return nil, err
	}
	c := &Credentials{cluster: cluster, log: slog.New(slog.DiscardHandler)}
	c.current.Store(m)
	return c, nil
}

// NewAnonymous returns credentials without a client certificate, for callers that authenticate in
// another way. They still verify that the server is a host of the CA's cluster.
func NewAnonymous(caCerts []byte) (*Credentials, error) { return NewAnonymousFor("", caCerts) }

// NewAnonymousFor is like NewAnonymous, but also accepts an external CA. The server must be a host of the
// given cluster, unless Haven created the CA for another cluster, which then takes precedence.
func NewAnonymousFor(cluster string, caCerts []byte) (*Credentials, error) {
	cas, err := parseCertificates(caCerts)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA certificates: %w", err)
	}
	m, given := &material{caPEM: caCerts, cas: cas, roots: x509.NewCertPool()}, cluster != ""
	for _, ca := range cas {
		org := ca.Subject.Organization
		if ca.IsCA && len(org) == 1 && CheckCluster(org[0]) == nil && (!given || ca.Subject.CommonName == caName(org[0])) {
			cluster = org[0]
		}
		m.roots.AddCert(ca)
	}
	if err := CheckCluster(cluster); err != nil {
		return nil, fmt.Errorf("the CA certificates name no cluster; give the cluster's configuration with --config: %w", err)
	}
	c := &Credentials{cluster: cluster, log: slog.New(slog.DiscardHandler)}
	c.current.Store(m)
	return c, nil
}

// LoadCredentials reads credentials from files. Call Run to keep them fresh.
func LoadCredentials(cluster string, files Files, log *slog.Logger) (*Credentials, error) {
	c := &Credentials{cluster: cluster, files: files, log: log}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
}

func newMaterial(cluster string, caCerts []byte, pair Pair) (*material, error) {
	if err := Check(cluster, caCerts, pair, time.Now()); err != nil {
		return nil, err
	}
	cas, err := parseCertificates(caCerts)
	if err != nil {
		return nil, err
	}
	cert, err := pair.forTLS()
	if err != nil {
		return nil, fmt.Errorf("cannot use the certificate and key: %w", err)
	}
	id, err := CertificateIdentity(cert.Leaf)
	if err != nil {
		return nil, err
	}
	m := &material{caPEM: caCerts, pair: pair, cert: cert, cas: cas, roots: x509.NewCertPool(), id: id}
	for _, ca := range cas {
		m.roots.AddCert(ca)
	}
	return m, nil
}

// Reload reads the files again. If they are invalid, it returns an error and keeps the previous credentials.
func (c *Credentials) Reload() error {
	if c.files == (Files{}) {
		return nil
	}
	pair, err := LoadPair(c.files.Cert, c.files.Key)
	if err != nil {
		return err
	}
	ca, err := readFile(c.files.CA)
	if err != nil {
		return fmt.Errorf("cannot load the CA: %w", err)
	}
	old := c.current.Load()
	if old != nil && string(old.caPEM) == string(ca) && string(old.pair.Cert) == string(pair.Cert) && string(old.pair.Key) == string(pair.Key) {
		return nil
	}
	m, err := newMaterial(c.cluster, ca, pair)
	if err != nil {
		return fmt.Errorf("%s with key %s and CA %s: %w", c.files.Cert, c.files.Key, c.files.CA, err)
	}
	if old != nil && m.id != old.id {
		return fmt.Errorf("%w: the files were for %s and are now for %s", ErrWrongIdentity, old.id, m.id)
	}
	if err := c.CheckRevoked(IDOf(m.cert.Leaf)); err != nil {
		return fmt.Errorf("%s: %w", c.files.Cert, err)
	}
	c.current.Store(m)
	if old != nil {
		c.log.Info("certificates reloaded", "identity", m.id.String(), "not_after", m.cert.Leaf.NotAfter)
	}
	return nil
}

// Run reloads the files every ten seconds until ctx ends. A failure is logged
// once until it changes.
func (c *Credentials) Run(ctx context.Context) {
	tick := time.NewTicker(reloadEvery)
	defer tick.Stop()
	last := ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		text := ""
		if err := c.Reload(); err != nil {
			text = err.Error()
		}
		if text != "" && text != last {
			c.log.Error("cannot reload the certificates; keeping the previous ones", "err", text)
		}
		last = text
	}
}

// Identity returns the identity in the certificate.
func (c *Credentials) Identity() Identity { return c.current.Load().id }

// Roots returns the currently trusted CAs.
func (c *Credentials) Roots() *x509.CertPool { return c.current.Load().roots }

// NotAfter is when the certificate expires.
func (c *Credentials) NotAfter() time.Time { return c.current.Load().cert.Leaf.NotAfter }

// CANotAfter returns the latest expiry among the trusted CAs. During a CA rotation, the old CA may
// expire earlier.
func (c *Credentials) CANotAfter() time.Time {
	var last time.Time
	for _, cert := range c.current.Load().cas {
		if cert.NotAfter.After(last) {
			last = cert.NotAfter
		}
	}
	return last
}

// CheckStillTrusted returns an error if a connected peer with these verified chains is no longer trusted: its
// certificate was revoked, its CA was removed, or it is an operator whose certificate has expired.
//
// An expired host certificate is tolerated. Otherwise a clock jump, or certificates that all expire in
// the same second, would disconnect a working cluster at once.
func (c *Credentials) CheckStillTrusted(chains [][]*x509.Certificate, now time.Time) error {
	for _, chain := range chains {
		if !slices.ContainsFunc(c.current.Load().cas, chain[len(chain)-1].Equal) {
			continue
		}
		if now.After(chain[0].NotAfter) {
			if peer, err := CertificateIdentity(chain[0]); err != nil || !peer.IsHost() {
				return fmt.Errorf("the certificate of %s has expired", peer)
			}
		}
		return c.CheckRevoked(IDOf(chain[0]))
	}
	return errors.New("the CA that signed its certificate is no longer trusted")
}

// ServerConfig returns a TLS 1.3 server configuration that requires a client certificate of this
// cluster. Reloaded credentials apply from the next handshake. allow, if not nil, may refuse a
// verified peer, and must check for revocation.
//
// The ALPN protocols in open also accept clients without a certificate, which their handlers must
// authenticate in another way. A certificate that is presented is always verified.
func (c *Credentials) ServerConfig(protos []string, allow func(state tls.ConnectionState, peer Identity) error, open ...string) *tls.Config {
	auth := tls.RequireAndVerifyClientCert
	if len(open) > 0 {
		auth = tls.VerifyClientCertIfGiven
	}
	base := func(m *material) *tls.Config {
		return &tls.Config{
			MinVersion:             tls.VersionTLS13,
			Certificates:           []tls.Certificate{m.cert},
			ClientAuth:             auth,
			ClientCAs:              m.roots,
			NextProtos:             protos,
			SessionTicketsDisabled: true, // Every connection must present its certificate again.
			VerifyConnection: func(state tls.ConnectionState) error {
				if len(state.PeerCertificates) == 0 && slices.Contains(open, state.NegotiatedProtocol) {
					return nil
				}
				peer, err := c.verifyPeer(state)
				if err != nil || allow == nil {
					return err
				}
				return allow(state, peer)
			},
		}
	}
	conf := base(c.current.Load())
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return base(c.current.Load()), nil
	}
	return conf
}

// ClientConfig returns a TLS configuration that requires the server to be the given host of this
// cluster, at any address. Call it for each connection, so that reloads take effect.
func (c *Credentials) ClientConfig(host haven.HostID, protos []string) *tls.Config {
	m := c.current.Load()
	var certs []tls.Certificate
	if m.cert.Leaf != nil {
		certs = []tls.Certificate{m.cert}
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           certs,
		RootCAs:                m.roots,
		ServerName:             string(host),
		NextProtos:             protos,
		SessionTicketsDisabled: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			peer, err := c.verifyPeer(state)
			if err != nil {
				return err
			}
			if peer.Host != host {
				return fmt.Errorf("%w: expected host %s, but it is %s", ErrWrongIdentity, host, peer)
			}
			return c.CheckRevoked(IDOf(state.PeerCertificates[0]))
		},
	}
}

func (c *Credentials) verifyPeer(state tls.ConnectionState) (Identity, error) {
	peer, err := PeerIdentity(state)
	if err != nil {
		return Identity{}, err
	}
	if peer.Cluster != c.cluster {
		return Identity{}, fmt.Errorf("%w: it belongs to cluster %q, not %q", ErrWrongIdentity, peer.Cluster, c.cluster)
	}
	return peer, nil
}
