// Package pki issues and verifies the certificates of a Haven cluster, and builds TLS configurations from them.
//
// A cluster has one private CA. Each host has a certificate for both server and client authentication,
// and each operator has a client certificate. A certificate's identity is in exactly one URI:
//
//	haven://CLUSTER/host/HOST-ID
//	haven://CLUSTER/role/ROLE/NAME
//
// Only that URI grants rights. A host's certificate also has a DNS name and IP addresses, so that
// other TLS clients can verify it.
package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/haven-ha/haven"
)

// Role is an operator's level of access.
type Role string

// The roles of operators. Each includes the ones before it.
const (
	RoleViewer   Role = "viewer"   // may read
	RoleOperator Role = "operator" // may also fence, restart and maintain
	RoleAdmin    Role = "admin"    // may also change the cluster itself
)

// ParseRole checks that s is one of the roles.
func ParseRole(s string) (Role, error) {
	switch r := Role(s); r {
	case RoleViewer, RoleOperator, RoleAdmin:
		return r, nil
	}
	return "", fmt.Errorf("the role must be viewer, operator or admin, not %q", s)
}

func (r Role) rank() int {
	switch r {
	case RoleViewer:
		return 1
	case RoleOperator:
		return 2
	case RoleAdmin:
		return 3
	}
	return 0
}

// Includes reports whether r grants all rights of need. It returns false if either role is unknown.
func (r Role) Includes(need Role) bool {
	return need.rank() > 0 && r.rank() >= need.rank()
}

// Identity is the subject of a certificate: either a host (Host is set) or an operator (Role and Name are set).
type Identity struct {
	Cluster string
	Host    haven.HostID
	Role    Role
	Name    string
}

// IsHost reports whether the identity is a host's.
func (id Identity) IsHost() bool { return id.Host != "" }

// String describes the identity for logs and audit entries.
func (id Identity) String() string {
	if id.IsHost() {
		return "host " + string(id.Host)
	}
	return string(id.Role) + " " + id.Name
}

func (id Identity) uri() *url.URL {
	path := "/role/" + string(id.Role) + "/" + id.Name
	if id.IsHost() {
		path = "/host/" + string(id.Host)
	}
	return &url.URL{Scheme: "haven", Host: id.Cluster, Path: path}
}

var (
	// ErrNoIdentity is returned for a certificate that does not have exactly one well-formed haven URI.
	ErrNoIdentity = errors.New("certificate has no haven identity")
	// ErrWrongIdentity is returned when a peer's verified identity is not the expected one.
	ErrWrongIdentity = errors.New("peer has another identity")
)

var namePattern = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9._@-]*[a-zA-Z0-9])?$`)

func isOperatorName(s string) bool { return len(s) <= 64 && namePattern.MatchString(s) }

// CheckName checks that a certificate can be issued for a name.
func CheckName(name string) error {
	if !isOperatorName(name) {
		return fmt.Errorf("invalid name %q: use 1 to 64 of a-z, A-Z, 0-9 and ._@-, starting and ending with a letter or digit", name)
	}
	return nil
}

// CheckCluster checks that a cluster name is valid in a certificate. The rules are those for host names.
func CheckCluster(name string) error {
	if _, err := haven.ParseHostID(name); err != nil {
		return fmt.Errorf("cluster name: %w", err)
	}
	return nil
}

// CertificateIdentity reads the identity from a certificate. It does not
// check who signed it.
func CertificateIdentity(cert *x509.Certificate) (Identity, error) {
	var found *url.URL
	for _, u := range cert.URIs {
		if u.Scheme != "haven" {
			continue
		}
		if found != nil {
			return Identity{}, fmt.Errorf("%w: it has more than one haven URI", ErrNoIdentity)
		}
		found = u
	}
	if found == nil {
		return Identity{}, ErrNoIdentity
	}
	id, err := parseURI(found)
	if err != nil {
		return Identity{}, fmt.Errorf("%w: %q: %w", ErrNoIdentity, found, err)
	}
	return id, nil
}

func parseURI(u *url.URL) (Identity, error) {
	id := Identity{Cluster: u.Host}
	if err := CheckCluster(id.Cluster); err != nil {
		return Identity{}, err
	}
	parts := strings.Split(strings.TrimPrefix(u.Path, "/"), "/")
	var err error
	switch {
	case len(parts) == 2 && parts[0] == "host":
		id.Host, err = haven.ParseHostID(parts[1])
	case len(parts) == 3 && parts[0] == "role":
		if id.Role, err = ParseRole(parts[1]); err == nil && !isOperatorName(parts[2]) {
			err = fmt.Errorf("operator name %q", parts[2])
		}
		id.Name = parts[2]
	default:
		err = errors.New("want /host/ID or /role/ROLE/NAME")
	}
	if err != nil {
		return Identity{}, err
	}
	// Accept only the canonical form, without a query or user, so that each identity has one spelling.
	if *u != *id.uri() {
		return Identity{}, errors.New("not in canonical form")
	}
	return id, nil
}

// PeerIdentity reads the identity of the other end of a connection whose
// handshake verified the certificate chain. It fails when the chain was not
// verified.
func PeerIdentity(state tls.ConnectionState) (Identity, error) {
	if len(state.VerifiedChains) == 0 || len(state.PeerCertificates) == 0 {
		return Identity{}, fmt.Errorf("%w: no verified certificate", ErrNoIdentity)
	}
	id, err := CertificateIdentity(state.PeerCertificates[0])
	if err != nil {
		return Identity{}, err
	}
	if err := checkIssuers(id, state.VerifiedChains); err != nil {
		return Identity{}, err
	}
	return id, nil
}
