package recovery

import (
	"errors"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// P6: a master knows that nothing was sent only of an attempt that it began itself.
func TestNothingSentCountsOnlyInOwnAttempt(t *testing.T) {
	own, earlier := haven.Term{Generation: 1, Term: 5}, haven.Term{Generation: 1, Term: 4}
	for _, tt := range []struct {
		begun       haven.Term
		unsent, out bool
	}{{own, true, true}, {own, false, false}, {earlier, true, false}} {
		m, s := New(Config{}), ledger.New("c")
		m.in.Term = own
		s.Incidents["i"] = &ledger.Incident{ID: "i", Host: "a", Boot: "a1", Step: haven.StepFencing, Attempts: []ledger.FenceAttempt{{N: 1, Term: tt.begun}}}
		m.fencing.fenceDone(s, Fence{Incident: "i", N: 1, Host: "a", Boot: "a1"}, Done{Err: errors.New("unreachable"), NothingSent: tt.unsent})
		if end := m.fencing.attemptEnds["i"]; end.N != 1 || end.NothingSent != tt.out {
			t.Errorf("%+v: %+v", tt, end)
		}
	}
}
