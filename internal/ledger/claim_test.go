package ledger

import (
	"testing"

	"github.com/haven-ha/haven"
)

// P1: a claim and any other right to run a VM exclude each other.
func TestClaims(t *testing.T) {
	claim := func(h haven.HostID) Command { return ClaimStart{Claim{VM: vm1, Host: h, Boot: haven.BootID(h + "1")}} }
	stopped := with(withSource(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped})
	start := order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1"))
	move := MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1"}
	for _, tt := range []struct {
		name     string
		before   []Command
		do       Command
		rejected string
	}{
		{"below its level", three(), claim("a"), "level"},
		{"running elsewhere", withSource(), claim("b"), "starting on a"},
		{"by its owner", withSource(), claim("a"), ""},
		{"stopped", stopped, claim("b"), ""},
		{"claimed", with(stopped, claim("b")), claim("a"), "starting on b"},
		{"ended", with(stopped, claim("b"), EndClaim{VM: vm1, Index: pos.Index}), claim("c"), ""},
		{"another claim ended", with(stopped, claim("b"), EndClaim{VM: vm1, Index: pos.Index + 1}), claim("c"), "starting on b"},
		{"claimant dead", with(stopped, claim("b"), opened("i1", "b", "b1"), note("i1", haven.StepConfirmed), proved("i1", "b", "b1")), claim("c"), ""},
		{"by a dead host", diedAfter(), claim("a"), "confirmed off"},
		{"ordered", with(diedAfter(), start), claim("c"), "starting on b"},
		{"order after a claim", with(diedAfter(), claim("c")), start, "by hand on c"},
		{"move to the claimant", with(stopped, claim("b")), move, ""},
		{"move to another host", with(stopped, claim("c")), move, "host"},
	} {
		t.Run(tt.name, func(t *testing.T) { tryOne(t, tt.before, tt.do, tt.rejected, nil) })
	}
}

// handStartHistory is for the corpus: a stopped clone runs on another host, and is saved before a report shows it.
func handStartHistory() (all []happened) {
	clone := protect(vm1, "a", "a1")
	clone.Facts.Needs.Backing = []haven.WritableDisk{{Name: "/base", ID: "base"}}
	commands := with(withSourceAt(8), clone,
		ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped, Saved: true, SavedAt: stamp},
		ClaimStart{Claim{VM: vm1, Host: "b", Boot: "b1", At: stamp}})
	commands = append(commands, EndClaim{VM: vm1, Index: uint64(len(commands)), Ran: true, Saved: true})
	for i, c := range commands {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}
