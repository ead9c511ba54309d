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

// EndsSoon is how long before its end a certificate is worth a warning: long enough
// to be away for some weeks.
const EndsSoon = 30 * 24 * time.Hour

// ErrForeign is returned when a certificate was not signed by the CA that is to renew it.
var ErrForeign = errors.New("the certificate was not signed by this CA")

// Renew makes a certificate that takes the place of an old one: the same identity,
// names and uses, from now on for the lifetime given. The old one may have ended; it
// must have been signed by a certificate of the CA's file. It stays with the key that
// it has, and the pair's key is empty; unless a new one is wanted.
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
	if err := ca.signed(issued); err != nil {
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
	if err := ca.date(template, lifetime); err != nil {
		return Pair{}, err
	}
	cert, err := signPublic(template, ca.cert, key, ca.key)
	if err != nil {
		return Pair{}, fmt.Errorf("sign certificate: %w", err)
	}
	return Pair{Cert: cert}, nil
}

// signed says whether a certificate was signed by this CA, or by one that stands beside
// it in its file, as the one before does while a CA is replaced.
func (ca *CA) signed(cert *x509.Certificate) error {
	all, err := parseCertificates(ca.pair.Cert)
	if err != nil {
		return err
	}
	for _, c := range all {
		if bytes.Equal(c.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(c) == nil {
			return nil
		}
	}
	return ErrForeign
}

// SaveCertificate puts a renewed certificate in the place of the old one, whole or not
// at all. Its key stays, also when it is in the same file.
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

// Warning says that the certificate has ended or will soon; empty when neither.
func (i Info) Warning(now time.Time) string {
	if i.NotAfter.Sub(now) > EndsSoon {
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
