package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A VM that counted on both hosts would let the rest of its affinity group start on either.
func TestVMStartedByHandGivesUpItsKeptPlace(t *testing.T) {
	db := vmID("db")
	for name, tc := range map[string]struct {
		change func(*world)
		want   int
	}{
		"it waits": {func(*world) {}, 1},
		"its start is claimed": {func(w *world) {
			w.mustApply(t, ledger.ClaimStart{Claim: ledger.Claim{VM: db, Name: "db", Host: "c", Boot: w.state.Hosts["c"].Boot}})
		}, 0},
		"it was just found running": {func(w *world) { w.m.out.Commands = []ledger.Command{ledger.MoveVM{VM: db, Host: "c"}} }, 0},
	} {
		w := newWorld()
		for _, id := range []haven.HostID{"a", "b", "c"} {
			w.addHost(id, haven.RoleHypervisor)
		}
		w.addVM("db", w.hosts["a"], 1024)
		w.run(time.Second)
		w.setFacts("db", haven.VMFacts{Policy: haven.Policy{Groups: []haven.Group{{Name: "pair", Rule: haven.KeepTogether, Strength: haven.GroupStrict}}}})
		w.hosts["b"].onOrder = "lock"
		w.off(w.hosts["a"])
		w.hosts["a"].verdict = haven.VerdictDead
		w.run(time.Second)
		tc.change(w)
		got := 0
		for _, members := range w.m.restarts.withKeptPlaces(w.state, Candidates(w.state, w.m.in, w.cfg), nil)[1].Groups {
			got += members
		}
		if got != tc.want {
			t.Errorf("%s: host b counts %d members of the group, want %d", name, got, tc.want)
		}
	}
}
