package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/pki"
)

func grantFrom(s *State, name, by string, o Origin) error {
	return GrantToken{Token{Name: name, Role: "admin", Hash: fmt.Sprintf("%064x", name), By: by, At: stamp, Until: stamp.Add(time.Hour), Origin: o}}.apply(s, Position{})
}

func TestTokenThatReplacesItselfKeepsItsCertificate(t *testing.T) {
	s, maria, previous := New("prod"), pki.CertificateID{Name: "maria", Issued: stamp}, ""
	for i := range 3 * maxAncestors {
		name := fmt.Sprint("ci-", i)
		if err := grantFrom(s, name, "op", s.OriginOf(previous, maria)); err != nil {
			t.Fatal(err)
		}
		delete(s.Tokens, previous)
		previous = name
	}
	s.Revocations = pki.Revocations{{Name: "maria", At: stamp}}
	if found, _ := s.Descendants(Creator{Certificates: s.Revocations[0]}, stamp); len(found) != 1 {
		t.Errorf("descendants: %+v", found)
	}
	for _, token := range []string{"", "ci-0"} {
		if o := s.OriginOf(token, maria); grantFrom(s, "late", "op", o) == nil {
			t.Errorf("a revoked creator got a token: %+v", o)
		}
	}
}

func TestTokensFromBeforeOriginsAreTraced(t *testing.T) {
	s := New("prod")
	for name, by := range map[string]string{"a": "admin maria", "b": "joe as admin a (token)", "c": "maria as root (local)"} {
		if err := grantFrom(s, name, by, Origin{}); err != nil {
			t.Fatal(err)
		}
	}
	found, _ := s.Descendants(Creator{Certificates: pki.Revocation{Name: "maria", At: stamp}}, stamp)
	if len(found) != 2 || found[0].Name != "a" || found[1].Name != "b" {
		t.Errorf("descendants: %+v", found)
	}
}
