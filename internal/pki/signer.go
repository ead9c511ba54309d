package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// SignerUnit is the organizational unit that marks a CA certificate as a signer's. Agents accept
// only host certificates from a chain that contains it.
const SignerUnit = "haven host signer"

// SignedLifetime is the lifetime of a host certificate from the signer.
const SignedLifetime = 365 * 24 * time.Hour

// Signer is an intermediate CA that the master uses to issue host certificates.
type Signer struct {
	ca    CA
	chain []byte // what follows a host's certificate in its file
}

// BootstrapCertificates holds the certificates and keys of a new cluster.
type BootstrapCertificates struct{ CA, Signer, Host Pair }

// NewCluster creates a CA, a signer and the certificate of the first host.
func NewCluster(cluster string, host haven.HostID, addrs []netip.Addr) (BootstrapCertificates, error) {
	ca, err := NewCA(cluster, DefaultCALifetime)
	if err != nil {
		return BootstrapCertificates{}, err
	}
	f := BootstrapCertificates{CA: ca.Pair()}
	if f.Signer, err = ca.IssueSigner(DefaultCALifetime); err != nil {
		return BootstrapCertificates{}, err
	}
	signer, err := ParseSigner(cluster, f.Signer)
	if err != nil {
		return BootstrapCertificates{}, err
	}
	key, err := newKey()
	if err != nil {
		return BootstrapCertificates{}, err
	}
	if f.Host.Key, err = encodeKey(key); err != nil {
		return BootstrapCertificates{}, err
	}
	f.Host.Cert, err = signer.SignHost(host, addrs, key.Public(), SignedLifetime)
	return f, err
}

// AllowsSigner reports whether the CA's certificate permits an intermediate CA.
func (ca *CA) AllowsSigner() bool { return !ca.cert.MaxPathLenZero }

// AllowingSigner returns the CA with an additional certificate, for the same name and key, that
// permits an intermediate CA. Existing certificates stay valid under either.
func (ca *CA) AllowingSigner() (*CA, error) {
	if !bytes.Equal(ca.cert.RawIssuer, ca.cert.RawSubject) {
		return nil, errors.New("this CA may not issue an intermediate CA; get the signer from the authority above it")
	}
	template := *ca.cert
	template.MaxPathLen, template.MaxPathLenZero = 1, false
	cert, err := signPublic(&template, &template, ca.key.Public(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign CA: %w", err)
	}
	return ParseCA(Pair{Cert: slices.Concat(cert, ca.pair.Cert), Key: ca.pair.Key})
}

// IssueSigner creates a signer. It does not outlive the CA.
func (ca *CA) IssueSigner(lifetime time.Duration) (Pair, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "haven signer of " + ca.cluster, Organization: []string{ca.cluster}, OrganizationalUnit: []string{SignerUnit}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IsCA:        true, MaxPathLenZero: true,
	}
	if err := ca.setValidity(template, lifetime); err != nil {
		return Pair{}, err
	}
	template.KeyUsage = x509.KeyUsageCertSign
	key, err := newKey()
	if err != nil {
		return Pair{}, err
	}
	pair, err := sign(template, ca.cert, key, ca.key)
	if err != nil {
		return Pair{}, fmt.Errorf("sign signer: %w", err)
	}
	return pair, nil
}

// ParseSigner reads a signer's key, and its certificate with any intermediates above it.
func ParseSigner(cluster string, pair Pair) (*Signer, error) {
	chain, key, err := parsePair(pair)
	if err != nil {
		return nil, err
	}
	switch cert := chain[0]; {
	case !cert.IsCA:
		return nil, errors.New("this is not a CA certificate; a signer needs basicConstraints CA:TRUE")
	case !isSigner(cert):
		return nil, fmt.Errorf("the certificate's subject lacks OU=%s, which limits it to host certificates; 'haven pki signer create' makes a signer", SignerUnit)
	}
	if err := checkStrength(key.Public()); err != nil {
		return nil, err
	}
	return &Signer{ca: CA{cluster: cluster, cert: chain[0], key: key}, chain: encodeCertificates(chain...)}, nil
}

// Chain returns the signer's certificate and the intermediates above it.
func (s *Signer) Chain() []byte { return s.chain }

// Key returns the private key in PEM.
func (s *Signer) Key() ([]byte, error) { return encodeKey(s.ca.key) }

// NotAfter is when the signer expires. No certificate that it issues lasts longer.
func (s *Signer) NotAfter() time.Time { return s.ca.cert.NotAfter }

// SignHost issues a host's certificate for a public key, followed by the signer's chain.
func (s *Signer) SignHost(host haven.HostID, addrs []netip.Addr, key crypto.PublicKey, lifetime time.Duration) ([]byte, error) {
	if time.Now().After(s.NotAfter()) {
		return nil, fmt.Errorf("the signer expired on %s; replace it with 'haven pki signer install'", s.NotAfter().Format(time.DateOnly))
	}
	template, err := hostTemplate(s.ca.cluster, host, addrs)
	if err != nil {
		return nil, err
	}
	pair, err := s.ca.reissue(template, key, lifetime, false)
	if err != nil {
		return nil, err
	}
	return slices.Concat(pair.Cert, s.chain), nil
}

// SignerFile returns the path at which a signer waits for the first master to import it.
func SignerFile(dataDir string) string { return filepath.Join(dataDir, "signer.pem") }

// SaveSigner writes a new cluster's signer to SignerFile.
func SaveSigner(signer Pair, dataDir string) error {
	if err := writeFile(SignerFile(dataDir), slices.Concat(signer.Cert, signer.Key), keyMode, true); err != nil {
		return fmt.Errorf("cannot save the signer: %w", err)
	}
	return nil
}

func isSigner(c *x509.Certificate) bool {
	return slices.Contains(c.Subject.OrganizationalUnit, SignerUnit)
}

// checkIssuers refuses an operator's certificate that was issued by a signer. X.509 name constraints
// cannot express this, because they do not cover the path of a URI.
func checkIssuers(id Identity, chains [][]*x509.Certificate) error {
	if !id.IsHost() && slices.ContainsFunc(slices.Concat(chains...), isSigner) {
		return fmt.Errorf("%w: the certificate of %s was issued by the signer, which may certify only hosts", ErrWrongIdentity, id)
	}
	return nil
}
