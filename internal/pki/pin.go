package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Pin is the SHA-256 of a CA certificate.
type Pin [sha256.Size]byte

// Find returns the pinned certificate of a CA file as a pool, or nil if the file does not have it.
func (p Pin) Find(caCerts []byte) *x509.CertPool {
	certs, err := parseCertificates(caCerts)
	if err != nil {
		return nil
	}
	for _, c := range certs {
		if sha256.Sum256(c.Raw) == p {
			pool := x509.NewCertPool()
			pool.AddCert(c)
			return pool
		}
	}
	return nil
}

// CA returns the trusted CA certificates in PEM. Anything else in their file is left out.
func (c *Credentials) CA() []byte { return encodeCertificates(c.current.Load().cas...) }

// Pin returns the pin of the CA that issued this end's certificate.
func (c *Credentials) Pin() (Pin, error) {
	m := c.current.Load()
	chains, err := verifyChain(m.pair.Cert, m.roots, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return Pin{}, err
	}
	return sha256.Sum256(chains[0][len(chains[0])-1].Raw), nil
}

// CheckHostCertificate returns nil if this end would accept a certificate chain as that of the given host.
func (c *Credentials) CheckHostCertificate(host haven.HostID, certPEM []byte) error {
	roots := c.Roots()
	if _, err := verifyChain(certPEM, roots, x509.ExtKeyUsageServerAuth); err != nil {
		return err
	}
	chains, err := verifyChain(certPEM, roots, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return err
	}
	leaf := chains[0][0]
	id, err := CertificateIdentity(leaf)
	if want := (Identity{Cluster: c.cluster, Host: host}); err != nil || id != want || leaf.VerifyHostname(string(host)) != nil {
		return fmt.Errorf("%w: the certificate needs the subject alternative names URI:%s and DNS:%s", ErrWrongIdentity, want.uri(), host)
	}
	return c.CheckRevoked(IDOf(leaf))
}

func verifyChain(certPEM []byte, roots *x509.CertPool, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	certs, err := parseCertificates(certPEM)
	if err != nil {
		return nil, err
	}
	certs = leafFirst(certs)
	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: time.Now(), KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, c := range certs[1:] {
		opts.Intermediates.AddCert(c)
	}
	chains, err := certs[0].Verify(opts)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.TooManyIntermediates {
		return nil, fmt.Errorf("cannot verify the certificate: %w; install the ca.pem that 'haven pki signer create' wrote", err)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot verify the certificate: %w%s", err, verifyAdvice(err))
	}
	return chains, nil
}
