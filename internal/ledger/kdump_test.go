package ledger_test

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestKdumpProofNeedsItsLevel(t *testing.T) {
	s := ledger.New("test")
	for _, c := range []ledger.Command{
		ledger.Found{Cluster: "test", Generation: 1},
		ledger.RegisterHost{Host: "h", Role: haven.RoleHypervisor, Boot: "b", State: "s", Incarnation: 1},
		ledger.OpenIncident{ID: "i", Host: "h", Boot: "b"},
	} {
		if err := s.Apply(c, ledger.Position{}); err != nil {
			t.Fatal(err)
		}
	}
	prove := ledger.ProveDead{ID: "i", Proof: haven.Proof{Kind: haven.ProofKdump, Host: "h", Boot: "b", By: "m"}}
	for _, s.Level = range []int{ledger.KdumpLevel - 1, ledger.KdumpLevel} {
		err := s.Apply(prove, ledger.Position{})
		if want := s.Level == ledger.KdumpLevel; (err == nil) != want || s.Hosts["h"].ProvedDead() != want {
			t.Errorf("level %d: %v", s.Level, err)
		}
	}
}
