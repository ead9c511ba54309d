package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"time"

	"github.com/haven-ha/haven"
)

// Default lifetimes. A CA outlives many generations of host certificates;
// hosts' certificates are long-lived because an expired one takes a host's
// control plane away, and are watched by an alarm.
const (
	DefaultCALifetime       = 20 * 365 * 24 * time.Hour
	DefaultHostLifetime     = 3 * 365 * 24 * time.Hour
	DefaultOperatorLifetime = 365 * 24 * time.Hour
)

// backdate makes a new certificate valid for hosts whose clocks are behind.
const backdate = time.Hour

// Pair is a certificate and its private key, both PEM.
type Pair struct {
	Cert []byte
	Key  []byte
}

// CA signs certificates for one cluster.
type CA struct {
	cluster string
	cert    *x509.Certificate
	key     crypto.Signer
	pair    Pair
}

// NewCA makes a new CA (ECDSA P-256) for a cluster, valid for the lifetime
// given.
func NewCA(cluster string, lifetime time.Duration) (*CA, error) {
	if err := CheckCluster(cluster); err != nil {
		return nil, err
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: caName(cluster), Organization: []string{cluster}},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(lifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // for the signer
	}
	pair, err := sign(template, template, key, key)
	if err != nil {
		return nil, fmt.Errorf("sign CA: %w", err)
	}
	return ParseCA(pair)
}

// ParseCA reads a CA that NewCA made.
func ParseCA(pair Pair) (*CA, error) {
	chain, key, err := parsePair(pair)
	if err != nil {
		return nil, err
	}
	cert := chain[0]
	if !cert.IsCA {
		return nil, errors.New("certificate is not a CA")
	}
	if len(cert.Subject.Organization) != 1 {
		return nil, errors.New("CA certificate does not name its cluster")
	}
	return &CA{cluster: cert.Subject.Organization[0], cert: cert, key: key, pair: pair}, nil
}

// Cluster is the name of the cluster that the CA belongs to.
func (ca *CA) Cluster() string { return ca.cluster }

// Pair gives the CA's certificate and key.
func (ca *CA) Pair() Pair { return ca.pair }

// IssueHost issues a host's certificate, for both server and client authentication. It has the host's
// name as its DNS name, and the given addresses.
func (ca *CA) IssueHost(host haven.HostID, addrs []netip.Addr, lifetime time.Duration) (Pair, error) {
	template, err := hostTemplate(ca.cluster, host, addrs)
	if err != nil {
		return Pair{}, err
	}
	return ca.issue(template, lifetime)
}

func hostTemplate(cluster string, host haven.HostID, addrs []netip.Addr) (*x509.Certificate, error) {
	if _, err := haven.ParseHostID(string(host)); err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: string(host), Organization: []string{cluster}},
		DNSNames:    []string{string(host)},
		URIs:        []*url.URL{Identity{Cluster: cluster, Host: host}.uri()},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, a := range addrs {
		template.IPAddresses = append(template.IPAddresses, net.IP(a.AsSlice()))
	}
	return template, nil
}

// IssueOperator issues an operator's client certificate. The name must pass CheckName.
func (ca *CA) IssueOperator(name string, role Role, lifetime time.Duration) (Pair, error) {
	if _, err := ParseRole(string(role)); err != nil {
		return Pair{}, err
	}
	if err := CheckName(name); err != nil {
		return Pair{}, err
	}
	return ca.issue(&x509.Certificate{
		Subject:     pkix.Name{CommonName: name, Organization: []string{ca.cluster}, OrganizationalUnit: []string{string(role)}},
		URIs:        []*url.URL{Identity{Cluster: ca.cluster, Role: role, Name: name}.uri()},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, lifetime)
}

func (ca *CA) issue(template *x509.Certificate, lifetime time.Duration) (Pair, error) {
	if err := ca.setValidity(template, lifetime); err != nil {
		return Pair{}, err
	}
	key, err := newKey()
	if err != nil {
		return Pair{}, err
	}
	pair, err := sign(template, ca.cert, key, ca.key)
	if err != nil {
		return Pair{}, fmt.Errorf("sign certificate: %w", err)
	}
	return pair, nil
}

// setValidity sets a template's validity period, capped at the CA's expiry, and its default key usage.
func (ca *CA) setValidity(template *x509.Certificate, lifetime time.Duration) error {
	now := time.Now()
	if now.After(ca.cert.NotAfter) {
		return fmt.Errorf("the CA expired on %s", ca.cert.NotAfter.Format(time.DateOnly))
	}
	template.NotBefore = now.Add(-backdate)
	template.NotAfter = now.Add(lifetime)
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.BasicConstraintsValid = true
	return nil
}

func sign(template, parent *x509.Certificate, key *ecdsa.PrivateKey, parentKey crypto.Signer) (Pair, error) {
	cert, err := signPublic(template, parent, &key.PublicKey, parentKey)
	if err != nil {
		return Pair{}, err
	}
	keyPEM, err := encodeKey(key)
	return Pair{Cert: cert, Key: keyPEM}, err
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

func encodeCertificates(certs ...*x509.Certificate) (out []byte) {
	for _, c := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return out
}

func signPublic(template, parent *x509.Certificate, key crypto.PublicKey, parentKey crypto.Signer) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template.SerialNumber = serial
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, parentKey)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}

// caName is the common name of the CA that Haven makes for a cluster.
func caName(cluster string) string { return "haven CA of " + cluster }
