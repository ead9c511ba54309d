package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// maxCertificates bounds a file. It leaves room for a company's whole bundle.
const maxCertificates = 256

func parseCertificates(data []byte) ([]*x509.Certificate, error) {
	all, err := fileform.Certificates(data)
	if err != nil {
		return nil, err
	}
	if len(all) > maxCertificates {
		return nil, fmt.Errorf("more than %d certificates", maxCertificates)
	}
	certs := make([]*x509.Certificate, len(all))
	for i, der := range all {
		if certs[i], err = x509.ParseCertificate(der); err != nil {
			return nil, fmt.Errorf("parse certificate %d: %w", i+1, err)
		}
	}
	return certs, nil
}

// leafFirst moves the first certificate that is not a CA's to the front: some authorities
// deliver a chain with the root first.
func leafFirst(certs []*x509.Certificate) []*x509.Certificate {
	return moveFirst(certs, max(0, slices.IndexFunc(certs, func(c *x509.Certificate) bool { return !c.IsCA })))
}

func moveFirst(certs []*x509.Certificate, i int) []*x509.Certificate {
	return slices.Concat(certs[i:i+1], certs[:i], certs[i+1:])
}

// keyBlock returns the first private key of a file, or nil.
func keyBlock(data []byte) *pem.Block {
	for _, block := range fileform.Blocks(data) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") || block.Type == "PKCS12" {
			return block
		}
	}
	return nil
}

// parseKey reads a private key in PKCS #8, PKCS #1 or SEC 1 form, whatever its label says.
func parseKey(data []byte) (crypto.Signer, error) {
	if _, err := fileform.Text(data); err != nil && len(fileform.Blocks(data)) == 0 {
		return nil, fmt.Errorf("no private key found: the key file is not DER, and %w", err)
	}
	return parseKeyBlock(keyBlock(data))
}

func parseKeyBlock(block *pem.Block) (crypto.Signer, error) {
	switch {
	case block == nil:
		return nil, errors.New("no private key (PEM or DER) found in the key file")
	case block.Type == "PKCS12":
		return nil, fileform.ErrPKCS12
	case block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
		return nil, errors.New("the private key is encrypted, and Haven cannot ask for a passphrase; decrypt it with: openssl pkey -in FILE -out host.key")
	case block.Type == "OPENSSH PRIVATE KEY":
		return nil, errors.New("the key file holds an OpenSSH key; use the key that the certificate was issued for")
	}
	if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
		return key, nil
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if key, ok := parsed.(crypto.Signer); ok && err == nil {
		return key, nil
	}
	return nil, errors.New("the private key is damaged or of an unsupported type; use RSA, ECDSA (P-256, P-384, P-521) or Ed25519")
}

// parsePair returns the certificates of a pair, the one that belongs to the key first.
func parsePair(pair Pair) ([]*x509.Certificate, crypto.Signer, error) {
	certs, err := parseCertificates(pair.Cert)
	if err != nil {
		return nil, nil, err
	}
	key, err := parseKey(pair.Key)
	if err != nil {
		return nil, nil, err
	}
	for _, key := range append([]crypto.Signer{key}, allKeys(pair.Key)...) {
		if i := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return sameKey(c.PublicKey, key.Public()) }); i >= 0 {
			return moveFirst(certs, i), key, nil
		}
	}
	return nil, nil, errors.New("private key does not belong to the certificate")
}

// allKeys returns the usable keys of a file. After a renewal there are two; see Credentials.Replace.
func allKeys(data []byte) (keys []crypto.Signer) {
	for _, block := range fileform.Blocks(data) {
		if key, err := parseKeyBlock(block); err == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

func sameKey(a, b crypto.PublicKey) bool {
	public, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(b)
}

// checkStrength refuses keys that are too weak, or that TLS 1.3 cannot sign with.
func checkStrength(public crypto.PublicKey) error {
	switch key := public.(type) {
	case *rsa.PublicKey:
		if bits := key.N.BitLen(); bits < 2048 {
			return fmt.Errorf("the RSA key has %d bits; use at least 2048", bits)
		}
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P224() {
			return errors.New("TLS 1.3 does not support the curve P-224; use P-256, P-384 or P-521")
		}
	}
	return nil
}

func (p Pair) forTLS() (tls.Certificate, error) {
	chain, key, err := parsePair(p)
	if err != nil {
		return tls.Certificate{}, err
	}
	cert := tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, c := range chain {
		cert.Certificate = append(cert.Certificate, c.Raw)
	}
	return cert, nil
}

// LoadServerCertificate reads the certificate, chain and key of a TLS server that needs
// no Haven identity, such as the helper.
func LoadServerCertificate(certPath, keyPath string) (tls.Certificate, error) {
	certData, certErr := readFile(certPath)
	keyData, keyErr := readFile(keyPath)
	if err := errors.Join(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	cert, err := Pair{Cert: certData, Key: keyData}.forTLS()
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s with key %s: %w", certPath, keyPath, err)
	}
	return cert, nil
}
