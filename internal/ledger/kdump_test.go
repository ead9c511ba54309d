package ledger

import (
	"testing"

	"github.com/haven-ha/haven"
)

func TestKdumpProofNeedsItsLevel(t *testing.T) {
	s := New("test")
	for _, c := range []Command{
		Found{Cluster: "test", Generation: 1},
		RegisterHost{Host: "h", Role: haven.RoleHypervisor, Boot: "b", State: "s", Incarnation: 1},
		OpenIncident{ID: "i", Host: "h", Boot: "b"},
	} {
		if err := s.Apply(c, Position{}); err != nil {
			t.Fatal(err)
		}
	}
	prove := ProveDead{ID: "i", Proof: haven.Proof{Kind: haven.ProofKdump, Host: "h", Boot: "b", By: "m"}}
	for _, s.Level = range []int{kdumpLevel - 1, kdumpLevel} {
		err := s.Apply(prove, Position{})
		if want := s.Level == kdumpLevel; (err == nil) != want || s.Hosts["h"].HasProof() != want {
			t.Errorf("level %d: %v", s.Level, err)
		}
	}
}
