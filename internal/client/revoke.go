package client

import "github.com/haven-ha/haven"

// PathRevokeCertificate takes a RevokeCertificateAct.
const PathRevokeCertificate = "/v1/certificates/revoke"

// RevokeCertificateAct asks to revoke certificates. It has either Name or Certificate.
type RevokeCertificateAct struct {
	Act
	// Name selects all certificates that were issued for it until now.
	Name string `json:"name,omitempty"`
	// Certificate, in PEM, selects those with its name and key.
	Certificate string `json:"certificate,omitempty"`
}

// Revoked is the result of a revocation.
type Revoked struct {
	// Ended lists the derived tokens that were revoked too, and Remaining those that still work.
	Ended     Descendants `json:"ended,omitzero"`
	Remaining Descendants `json:"remaining,omitzero"`
	// Pending are the hosts that have not confirmed the revocation of a certificate.
	Pending []haven.HostID `json:"pending,omitempty"`
	// Unknown is set if the ledger has no trace of the name, which may then be mistyped.
	Unknown bool `json:"unknown,omitempty"`
}

// Descendants lists the tokens that derive from a revoked credential. Join tokens are listed by the invited host.
type Descendants struct {
	Tokens      []Token        `json:"tokens,omitempty"`
	Invitations []haven.HostID `json:"invitations,omitempty"`
}
