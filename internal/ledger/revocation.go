package ledger

import (
	"slices"

	"github.com/haven-ha/haven/internal/pki"
)

// RevocationLevel is the level from which the ledger holds revocations and the origins of tokens.
const RevocationLevel = 5

// RevokeCertificates adds revocations. It succeeds also if the list is full, so that it never holds
// up the removal of a host. The proposer checks that no member is locked out.
type RevokeCertificates struct {
	List pki.Revocations `json:"list"`
}

func (RevokeCertificates) kind() string { return "revoke-certificates" }
func (RevokeCertificates) since() int   { return RevocationLevel }

func (c RevokeCertificates) apply(s *State, _ Position) error {
	if slices.ContainsFunc(c.List, func(r pki.Revocation) bool { return !r.Valid() }) {
		return reject("a revocation is damaged")
	}
	s.Revocations = s.Revocations.Merge(c.List)
	return nil
}
