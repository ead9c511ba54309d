package pki

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"
)

// MaxRevocations bounds a list of revocations. A full list fits into one log entry.
const MaxRevocations = 1024

// ErrRevoked is returned for a certificate that a revocation covers.
var ErrRevoked = errors.New("was revoked")

// CertificateID has the facts about a certificate that decide whether it is revoked.
type CertificateID struct {
	Name string `json:"name"` // of the host or operator
	Host bool   `json:"host,omitempty"`
	// Key is the SHA-256 of the public key, in hex.
	Key    string    `json:"key"`
	Issued time.Time `json:"issued"`
}

// IDOf describes a certificate. It returns the zero value for one without a Haven identity.
func IDOf(cert *x509.Certificate) CertificateID {
	who, err := CertificateIdentity(cert)
	if err != nil {
		return CertificateID{}
	}
	issued := cert.NotBefore
	if cert.Issuer.CommonName == caName(who.Cluster) || slices.Contains(cert.Issuer.OrganizationalUnit, SignerUnit) {
		issued = issued.Add(backdate)
	}
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return CertificateID{Name: cmp.Or(string(who.Host), who.Name), Host: who.IsHost(), Key: hex.EncodeToString(sum[:]), Issued: issued.UTC()}
}

// Revocation revokes certificates of one host or operator: those for Key or, if Key is empty, all that
// were issued up to At. No clock is read to apply it, so all hosts agree.
type Revocation struct {
	Name string `json:"name"`
	// HostOnly limits the revocation to a host, so that an operator of the same name is not affected.
	HostOnly bool      `json:"host_only,omitempty"`
	Key      string    `json:"key,omitempty"`
	At       time.Time `json:"at"`
	// Until is when the certificates expire. A full list drops the entry with the earliest.
	Until time.Time `json:"until"`
}

// Valid reports whether the revocation is well-formed.
func (r Revocation) Valid() bool {
	return CheckName(r.Name) == nil && len(r.Key) <= 2*sha256.Size && !r.At.IsZero()
}

// Covers reports whether the revocation applies to a certificate.
func (r Revocation) Covers(id CertificateID) bool {
	switch {
	case id.Name == "" || r.Name != id.Name || (r.HostOnly && !id.Host):
		return false
	case r.Key != "":
		return r.Key == id.Key
	}
	return !id.Issued.After(r.At)
}

// scope is equal for two revocations if the later one makes the earlier one unnecessary.
func (r Revocation) scope() string { return fmt.Sprintf("%s/%t/%s", r.Name, r.HostOnly, r.Key) }

// Revocations is a list that is never modified: Merge returns a new one.
type Revocations []Revocation

// Check returns an error that wraps ErrRevoked if the list revokes a certificate.
func (l Revocations) Check(id CertificateID) error {
	for _, r := range l {
		if r.Covers(id) {
			return fmt.Errorf("the certificate of %s %w at %s; a new one needs a new key and a later date of issue", id.Name, ErrRevoked, r.At.Format(time.RFC3339))
		}
	}
	return nil
}

// Merge returns the union of two lists in a canonical form, which is the same in either order.
func (l Revocations) Merge(other Revocations) Revocations {
	byScope := map[string]Revocation{}
	for _, r := range slices.Concat(l, other) {
		r.At, r.Until = r.At.UTC(), r.Until.UTC()
		old := byScope[r.scope()]
		if old.At.After(r.At) {
			r.At = old.At
		}
		if old.Until.After(r.Until) {
			r.Until = old.Until
		}
		byScope[r.scope()] = r
	}
	var all Revocations
	for _, r := range byScope {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b Revocation) int {
		if order := cmp.Or(b.Until.Compare(a.Until), b.At.Compare(a.At)); order != 0 {
			return order
		}
		return cmp.Compare(a.scope(), b.scope())
	})
	return all[:min(len(all), MaxRevocations)]
}

// HasRoom reports whether r can be added without dropping an entry that has not expired.
func (l Revocations) HasRoom(r Revocation) bool {
	return len(l) < MaxRevocations || slices.ContainsFunc(l, func(old Revocation) bool { return old.Until.Before(r.At) || old.scope() == r.scope() })
}

// SetRevoked replaces the list against which certificates are checked.
func (c *Credentials) SetRevoked(list Revocations) { c.revoked.Store(&list) }

// CheckRevoked returns an error that wraps ErrRevoked if a certificate is revoked.
func (c *Credentials) CheckRevoked(id CertificateID) error {
	if list := c.revoked.Load(); list != nil {
		return list.Check(id)
	}
	return nil
}

// ID describes the certificate in use.
func (c *Credentials) ID() CertificateID { return IDOf(c.current.Load().cert.Leaf) }

// Describe verifies that a certificate is of a host or operator of this cluster, and returns its ID
// and expiry.
func (c *Credentials) Describe(certPEM []byte) (CertificateID, time.Time, error) {
	certs, err := parseCertificates(certPEM)
	if err != nil {
		return CertificateID{}, time.Time{}, err
	}
	leaf := leafFirst(certs)[0]
	who, err := CertificateIdentity(leaf)
	switch {
	case leaf.IsCA:
		err = errors.New("this is the certificate of a CA or signer, which can only be replaced; see docs/reference/certificates.md")
	case err != nil:
	case who.Cluster != c.cluster:
		err = fmt.Errorf("the certificate is for cluster %q, not %q", who.Cluster, c.cluster)
	case time.Now().After(leaf.NotAfter):
		err = fmt.Errorf("the certificate expired on %s; to end any newer ones, revoke the name %s", leaf.NotAfter.Format(time.DateOnly), IDOf(leaf).Name)
	default:
		_, err = verifyChain(certPEM, c.Roots(), x509.ExtKeyUsageClientAuth)
	}
	return IDOf(leaf), leaf.NotAfter, err
}

// OnlyCertificates returns the certificates of a file in PEM, without any private key that it holds.
func OnlyCertificates(data []byte) ([]byte, error) {
	certs, err := parseCertificates(data)
	if err != nil {
		return nil, err
	}
	return encodeCertificates(certs...), nil
}
