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

// reloadEvery is how often Run looks whether the files changed. Certificates
// are replaced weeks before they expire, so the number is about an operator's
// patience, not about safety.
const reloadEvery = 10 * time.Second

// Files names the three files of an end of a connection.
type Files struct {
	CA   string // one or more CA certificates
	Cert string
	Key  string
}

// Credentials are what one end of a connection shows and whom it trusts. The
// handshakes take them from memory; files are read again by Reload and Run
// only, so that a hung file system never holds a connection up.
type Credentials struct {
	cluster string
	files   Files
	log     *slog.Logger
	now     atomic.Pointer[material]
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
	c.now.Store(m)
	return c, nil
}

// NewVisitor makes credentials that show no certificate, for whoever proves in
// another way who he is. They still hold the server to be a host of the cluster
// that the CA is of.
func NewVisitor(caCerts []byte) (*Credentials, error) { return NewVisitorOf("", caCerts) }

// NewVisitorOf is NewVisitor for a CA that may be a company's. The server must be a host of
// the given cluster, unless Haven made the CA for another one.
func NewVisitorOf(cluster string, caCerts []byte) (*Credentials, error) {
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
	c.now.Store(m)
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

// Reload reads the files again. When they are not good, the old credentials
// stay in use and the error tells why.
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
	old := c.now.Load()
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
	c.now.Store(m)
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

// Identity is who these credentials stand for.
func (c *Credentials) Identity() Identity { return c.now.Load().id }

// Roots are the authorities that count now.
func (c *Credentials) Roots() *x509.CertPool { return c.now.Load().roots }

// NotAfter is when the certificate expires.
func (c *Credentials) NotAfter() time.Time { return c.now.Load().cert.Leaf.NotAfter }

// CANotAfter is when the last of the CA certificates that are trusted expires. While
// a CA is replaced, the old one may end before.
func (c *Credentials) CANotAfter() time.Time {
	var last time.Time
	for _, cert := range c.now.Load().cas {
		if cert.NotAfter.After(last) {
			last = cert.NotAfter
		}
	}
	return last
}

// Lapsed says why a peer counts no more whose handshake verified these chains, or nil: its
// certificate was revoked, its authority was dropped since, or it is an operator whose
// certificate has ended. That a host's has ended is no reason: one clock that jumps, or
// certificates that were all made in one second, would take a working cluster apart at a stroke.
func (c *Credentials) Lapsed(chains [][]*x509.Certificate, now time.Time) error {
	for _, chain := range chains {
		if !slices.ContainsFunc(c.now.Load().cas, chain[len(chain)-1].Equal) {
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

// ServerConfig is for accepting connections: TLS 1.3, a client certificate of
// this cluster is required. Reloaded credentials hold from the next handshake
// on. Allow, if not nil, may refuse a peer that was verified; it sees the
// handshake too, and must check for revocation. Only the open protocols may be spoken without a
// certificate: whoever serves them must ask for another proof. A certificate that
// is shown must be good there, too.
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
			SessionTicketsDisabled: true, // Every connection proves its identity anew.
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
	conf := base(c.now.Load())
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return base(c.now.Load()), nil
	}
	return conf
}

// ClientConfig is for connecting to the given host, whatever its address: the
// server must prove to be that host of this cluster. It is meant for one
// connection; take a new one for the next, so that reloads take effect.
func (c *Credentials) ClientConfig(host haven.HostID, protos []string) *tls.Config {
	m := c.now.Load()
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
