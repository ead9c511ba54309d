package ledger

import "testing"

// TestPassenger: the ledger itself starts no passenger, has none below level 2, and makes none
// of a VM that is protected.
func TestPassenger(t *testing.T) {
	s := build(t, three()...)
	board := ProtectVM{VM: vm1, Host: "a", Boot: "a1", Definition: s.VMs[vm1].Definition, Unprotected: true}
	if s.Level = firstLevel; board.apply(s, Position{}) == nil {
		t.Error("a passenger is taken at the first level")
	}
	s.Level = trackUnprotectedLevel
	if err := board.apply(s, Position{}); err != nil || s.CountProtected() != len(s.VMs) {
		t.Errorf("a late command ended a protection: %v", err)
	}
	s.VMs[vm1].free(Freed{By: FreedByGone, Host: "a", Boot: "a1", At: stamp})
	start := order(vm1, 2, "b", "b1", not("a", "a1"), not("b", "b1"), not("c", "c1"))
	for _, passenger := range []bool{true, false} {
		s.VMs[vm1].Unprotected = passenger
		if err := start.apply(s, Position{Term: start.Order.Term.Term}); (err != nil) != passenger {
			t.Errorf("passenger %t, its order: %v", passenger, err)
		}
	}
}
