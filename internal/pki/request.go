package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
)

// NewHostKey returns a new private key in PEM.
func NewHostKey() ([]byte, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	return encodeKey(key)
}

// NewRequest returns a certificate signing request in PEM, with the names that a host needs.
func NewRequest(cluster string, host haven.HostID, addr netip.Addr, keyPEM []byte) ([]byte, error) {
	return NewBoundRequest(cluster, host, addr, keyPEM, "")
}

// NewBoundRequest is like NewRequest, but includes binding in the signed data. The receiver can then
// distinguish the request from one that was made with the same key for another CA.
func NewBoundRequest(cluster string, host haven.HostID, addr netip.Addr, keyPEM []byte, binding string) ([]byte, error) {
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	var addrs []netip.Addr
	if addr.IsValid() {
		addrs = append(addrs, addr)
	}
	t, err := hostTemplate(cluster, host, addrs)
	if err != nil {
		return nil, err
	}
	t.Subject.SerialNumber = binding
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: t.Subject, DNSNames: t.DNSNames, IPAddresses: t.IPAddresses, URIs: t.URIs,
	}, key)
	if err != nil {
		return nil, fmt.Errorf("create certificate request: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}

// Request is a verified certificate signing request. The names that it asks for are ignored.
type Request struct {
	Key crypto.PublicKey
	// KeyID is the SHA-256 of the public key, in hex.
	KeyID string
	// Binding is the text that was given to NewBoundRequest.
	Binding string
}

// ParseRequest reads a request and verifies that the private key signed it.
func ParseRequest(data []byte) (Request, error) {
	block, _ := pem.Decode(data)
	if block == nil {
		return Request{}, errors.New("no PEM certificate request found")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err == nil {
		err = errors.Join(csr.CheckSignature(), checkStrength(csr.PublicKey))
	}
	if err != nil {
		return Request{}, fmt.Errorf("certificate request: %w", err)
	}
	sum := sha256.Sum256(csr.RawSubjectPublicKeyInfo)
	return Request{Key: csr.PublicKey, KeyID: hex.EncodeToString(sum[:]), Binding: csr.Subject.SerialNumber}, nil
}

// Matches returns an error unless a certificate is for the request's key and the given address.
func (r Request) Matches(certPEM []byte, addr netip.Addr) error {
	certs, err := parseCertificates(certPEM)
	if err != nil {
		return err
	}
	leaf := leafFirst(certs)[0]
	if !sameKey(leaf.PublicKey, r.Key) {
		return errors.New("the certificate is not for this host's key")
	}
	if leaf.VerifyHostname(addr.String()) != nil {
		return fmt.Errorf("the certificate lacks the subject alternative name IP:%s, at which the helper is contacted", addr)
	}
	return nil
}
