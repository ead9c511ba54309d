package nfsd

import (
	"path/filepath"
	"strings"
	"testing"
)

// The device test must fail too, so that the operator learns of it before a host fails.
func TestServerCannotKeepADenial(t *testing.T) {
	for file, want := range map[string]string{"midclt": "TrueNAS", "exports.d": "not a directory"} {
		s, put := denyServer(t)
		s.TrueNASMarker = filepath.Join(filepath.Dir(s.Proc), "midclt")
		wantAccess(t, s, Unseen)
		put(file, "")
		if _, err := s.Status(t.Context(), addrs("10.0.0.2")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("status: got %v, want %q", err, want)
		}
		if _, err := s.Deny(t.Context(), addrs("10.0.0.2")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("deny: got %v, want %q", err, want)
		}
		if left, _ := filepath.Glob(s.ExportsDir + "/*"); len(left) > 0 {
			t.Errorf("a refused denial left %v", left)
		}
	}
}

func TestEarlierDenialOnTrueNASCanBeLifted(t *testing.T) {
	s, _ := denyServer(t)
	mustDeny(t, s)
	trueNAS := s
	trueNAS.TrueNASMarker = s.Etab
	if err := trueNAS.Admit(t.Context(), addrs("10.0.0.2"), wantAccess(t, trueNAS, Denied).Denial); err != nil {
		t.Fatal(err)
	}
	wantAccess(t, s, Unseen)
}
