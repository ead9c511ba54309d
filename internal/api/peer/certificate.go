package peer

import "github.com/haven-ha/haven/internal/pki"

// The routes for host certificates.
const (
	PathSignerChain      = "/v1/agent/signer"
	PathRenewCertificate = "/v1/agent/certificate"
	PathTrustsSigner     = "/v1/agent/signer/trusted"
	PathCertificate      = "/v1/agent/certificate/current"
	PathRevocations      = "/v1/agent/revocations"
)

// RenewRequest asks the master for a new certificate for the calling host.
type RenewRequest struct {
	Request []byte `json:"request"` // a certificate signing request
	// Present is the certificate in use. Its addresses carry over.
	Present []byte `json:"present"`
}

// Revocations is the list of revoked certificates that one host has.
type Revocations struct {
	List pki.Revocations `json:"list,omitempty"`
}

// Chain is a certificate followed by its intermediates, in PEM.
type Chain struct {
	PEM []byte `json:"pem,omitempty"`
}
