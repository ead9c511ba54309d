package ledger

import (
	"slices"

	"github.com/haven-ha/haven/internal/pki"
)

// RevokeCertificates adds revocations. It succeeds also if the list is full, so that it never holds
// up the removal of a host. The proposer checks that no member is locked out.
type RevokeCertificates struct {
	List pki.Revocations `json:"list"`
}

func (RevokeCertificates) kind() string { return "revoke-certificates" }
func (RevokeCertificates) since() int   { return revocationLevel }

func (c RevokeCertificates) apply(s *State, _ Position) error {
	if slices.ContainsFunc(c.List, func(r pki.Revocation) bool { return !r.Valid() }) {
		return reject("a revocation is damaged")
	}
	s.Revocations = s.Revocations.Merge(c.List)
	return nil
}
