package ledger

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
)

// TestEndOfUnregisteredBoot guards P2: it takes a proof, and never touches a boot that registered.
func TestEndOfUnregisteredBoot(t *testing.T) {
	for _, tt := range []struct {
		name  string
		level int
		proof haven.Proof
		taken bool
	}{
		{"by power", 2, haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "a2", By: "b"}, true},
		{"by a word", 2, haven.Proof{Kind: haven.ProofOperator, Host: "a", Boot: "a2", By: "op"}, true},
		{"by nobody's word", 2, haven.Proof{Kind: haven.ProofOperator, Host: "a", Boot: "a2"}, false},
		{"of the registered boot", 2, haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "a1", By: "b"}, false},
		{"of a host that lives", 2, haven.Proof{Kind: haven.ProofPowerOff, Host: "c", Boot: "c2", By: "b"}, false},
		{"before its level", 1, haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "a2", By: "b"}, false},
	} {
		s := build(t, dead()...)
		s.Level = tt.level
		var want []haven.BootID
		if tt.taken {
			want = append(want, tt.proof.Boot)
		}
		for range 2 {
			err := s.Apply(ProveOff{Proof: tt.proof, Unregistered: true}, pos)
			if got := s.Hosts[tt.proof.Host].OffBoots; (err == nil) != tt.taken || !slices.Equal(got, want) {
				t.Errorf("%s: %v, off are %v", tt.name, err, got)
			}
		}
	}
}
