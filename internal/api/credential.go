package api

import (
	"encoding/json"

	"github.com/haven-ha/haven/internal/pki"
)

// Credential is the token or certificate that a caller used, directly or to log in. It is zero for
// the local socket and its login links.
type Credential struct {
	Token       string            `json:"token,omitempty"` // its name
	Certificate pki.CertificateID `json:"certificate,omitzero"`
}

// Header returns the value of client.HeaderOnBehalfWith.
func (c Credential) Header() string {
	data, err := json.Marshal(c)
	if err != nil {
		return ""
	}
	return string(data)
}

// parseForwardedCredential parses the value of client.HeaderOnBehalfWith.
func parseForwardedCredential(header string) Credential {
	var c Credential
	if json.Unmarshal([]byte(header), &c) != nil {
		return Credential{}
	}
	return c
}

// RevocationCheck returns an error for a revoked certificate. A nil one accepts all.
type RevocationCheck func(pki.CertificateID) error

func (revoked RevocationCheck) check(id pki.CertificateID) error {
	if revoked == nil {
		return nil
	}
	if err := revoked(id); err != nil {
		return unauthenticated(err.Error())
	}
	return nil
}

// caller is an authenticated client.
type caller struct {
	pki.Identity
	credential Credential
}
