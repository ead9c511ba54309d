package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

// ExpiryWarningPeriod is how long before a certificate's expiry warnings begin. It allows for an operator's
// absence of several weeks.
const ExpiryWarningPeriod = 30 * 24 * time.Hour

// ErrIssuedByOtherCA is returned when a certificate was not signed by the CA that is to renew it.
var ErrIssuedByOtherCA = errors.New("the certificate was not signed by this CA")

// Renew issues a replacement for a certificate, with the same identity, names and usages, valid from
// now for the given lifetime. The old certificate may have expired, but must come from a CA in this
// CA's file or from its signer. Unless newKey is set, the key is kept, and the returned Pair has no
// Key.
func (ca *CA) Renew(old []byte, lifetime time.Duration, newKey bool) (Pair, error) {
	certs, err := parseCertificates(old)
	if err != nil {
		return Pair{}, err
	}
	certs = leafFirst(certs)
	was := certs[0]
	id, err := CertificateIdentity(was)
	if err != nil {
		return Pair{}, err
	}
	issued := was
	if len(certs) > 1 && isSigner(certs[1]) && id.IsHost() && was.CheckSignatureFrom(certs[1]) == nil {
		issued, certs = certs[1], slices.Concat(certs[:1], certs[2:]) // The CA accepts what its signer issued.
	}
	if err := ca.checkIssued(issued); err != nil {
		return Pair{}, fmt.Errorf("cannot renew the certificate of %s: %w", id, err)
	}
	template := &x509.Certificate{
		Subject: was.Subject, DNSNames: was.DNSNames, IPAddresses: was.IPAddresses, URIs: was.URIs, ExtKeyUsage: was.ExtKeyUsage,
	}
	if newKey && keyBlock(old) != nil {
		return Pair{}, errors.New("the file holds the certificate and its key: renew it without a new key, or split it into two files first")
	}
	pair, err := ca.reissue(template, was.PublicKey, lifetime, newKey)
	if err != nil {
		return Pair{}, err
	}
	for _, c := range certs[1:] {
		if c.IsCA { // Peers may need the intermediates.
			pair.Cert = append(pair.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		}
	}
	return pair, nil
}

func (ca *CA) reissue(template *x509.Certificate, key crypto.PublicKey, lifetime time.Duration, newKey bool) (Pair, error) {
	if newKey {
		return ca.issue(template, lifetime)
	}
	if err := ca.setValidity(template, lifetime); err != nil {
		return Pair{}, err
	}
	cert, err := signPublic(template, ca.cert, key, ca.key)
	if err != nil {
		return Pair{}, fmt.Errorf("sign certificate: %w", err)
	}
	return Pair{Cert: cert}, nil
}

// checkIssued returns ErrIssuedByOtherCA unless cert was signed by a certificate in the CA's file. During a CA
// rotation, that includes the previous CA.
func (ca *CA) checkIssued(cert *x509.Certificate) error {
	all, err := parseCertificates(ca.pair.Cert)
	if err != nil {
		return err
	}
	for _, c := range all {
		if bytes.Equal(c.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(c) == nil {
			return nil
		}
	}
	return ErrIssuedByOtherCA
}

// SaveCertificate atomically replaces the certificate at path. A private key in the same file is kept.
func SaveCertificate(cert []byte, path string) error {
	old, err := readFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot save the certificate: %w", err)
	}
	mode := fs.FileMode(certMode)
	if key := keyBlock(old); key != nil {
		cert, mode = slices.Concat(cert, pem.EncodeToMemory(key)), keyMode
	}
	if err := writeFile(path, cert, mode, true); err != nil {
		return fmt.Errorf("cannot save the certificate: %w", err)
	}
	return nil
}

// Warning returns a message if the certificate has expired or expires within ExpiryWarningPeriod, and otherwise "".
func (i Info) Warning(now time.Time) string {
	if i.NotAfter.Sub(now) > ExpiryWarningPeriod {
		return ""
	}
	return i.Expiry(now)
}

func newKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate key: %w", err)
	}
	return key, nil
}
