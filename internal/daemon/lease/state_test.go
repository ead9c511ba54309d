package lease

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/haven-ha/haven"
)

const (
	second = time.Second
	term   = 10 * second
)

// begun returns a state whose lease 1 began at 100 s, and so expires at 110 s.
func begun() *State {
	s := &State{}
	s.Begin(100*second, haven.Lease{Serial: 1, Term: term, Stores: []string{"nas"}})
	return s
}

func wantDeadline(t *testing.T, s *State, want time.Duration) {
	t.Helper()
	if got := s.Deadline(); got != want {
		t.Fatalf("the deadline is %s, want %s", got, want)
	}
}

func TestKernelFindsTheDeadlineInOnePage(t *testing.T) {
	var s State
	if unsafe.Offsetof(s.deadline) != 0 || unsafe.Sizeof(s) > 4096 {
		t.Errorf("the deadline is at byte %d of %d", unsafe.Offsetof(s.deadline), unsafe.Sizeof(s))
	}
}

func TestDeadlineCountsFromTheStartOfAnEvent(t *testing.T) {
	s := begun()
	s.RecordAnswer(105*second, 102*second)
	wantDeadline(t, s, 112*second)
	s.NextHeartbeat(103*second).RecordWrite(111*second, "nas")
	wantDeadline(t, s, 113*second)
	s.RecordAnswer(111*second, 101*second)
	wantDeadline(t, s, 113*second)
	if s.Closed(113*second-1) || !s.Closed(113*second) {
		t.Error("the gate does not close at the deadline")
	}
}

func TestNoEventRevivesAnExpiredLease(t *testing.T) {
	s := begun()
	s.NextHeartbeat(109*second).RecordWrite(110*second, "nas")
	s.RecordAnswer(110*second, 109*second)
	s.Withdraw(1)
	s.NextHeartbeat(109*second).RecordWrite(110*second, "nas")
	wantDeadline(t, s, 110*second)
	s.RecordEnd(0)
	wantDeadline(t, s, 110*second)
	s.RecordEnd(1)
	wantDeadline(t, s, 0)
}

func TestOnlyDeclaredStoresCount(t *testing.T) {
	s := begun()
	s.NextHeartbeat(105*second).RecordWrite(105*second, "other")
	s.Withdraw(1)
	s.NextHeartbeat(105*second).RecordWrite(105*second, "other")
	wantDeadline(t, s, 110*second)
}

func TestWithdrawalOpensTheGateOnceAStoreHasIt(t *testing.T) {
	s := begun()
	earlier := s.NextHeartbeat(101 * second)
	s.Withdraw(1)
	earlier.RecordWrite(102*second, "nas")
	wantDeadline(t, s, 111*second)
	withdrawal := s.NextHeartbeat(103 * second)
	if !earlier.Holds || withdrawal.Holds {
		t.Fatalf("the heartbeats say %t and %t", earlier.Holds, withdrawal.Holds)
	}
	withdrawal.RecordWrite(104*second, "nas")
	wantDeadline(t, s, 0)
	s.RecordAnswer(105*second, 105*second)
	wantDeadline(t, s, 0)
}

func TestHostWithoutMasterWithdrawsAfterOneTerm(t *testing.T) {
	s := begun()
	for now := 101 * second; now < 110*second; now += second {
		s.NextHeartbeat(now).RecordWrite(now, "nas")
	}
	wantDeadline(t, s, 119*second)
	s.NextHeartbeat(110*second).RecordWrite(110*second, "nas")
	wantDeadline(t, s, 0)
}

// A record without the lease would take the proof away, and could not open the gate.
func TestHeartbeatsOfAnExpiredLeaseStillHoldIt(t *testing.T) {
	if !begun().NextHeartbeat(120 * second).Holds {
		t.Error("the heartbeat withdraws the lease")
	}
}

func TestStalledFeederCannotTouchTheNextLease(t *testing.T) {
	s := begun()
	s.Withdraw(1)
	withdrawal := s.NextHeartbeat(101 * second)
	s.RecordEnd(1)
	between := s.NextHeartbeat(102 * second)
	s.Begin(103*second, haven.Lease{Serial: 2, Term: term, Stores: []string{"nas"}})
	withdrawal.RecordWrite(104*second, "nas")
	between.RecordWrite(104*second, "nas")
	s.RecordEnd(1)
	wantDeadline(t, s, 113*second)
}

func TestRevokedBootNeverOpensItsGate(t *testing.T) {
	s := begun()
	s.ForceOpen()
	s.RecordRevocation()
	s.RecordEnd(1)
	s.RecordAnswer(105*second, 105*second)
	if s.ForceOpen() || !s.Closed(105*second) {
		t.Errorf("the deadline is %s", s.Deadline())
	}
}

func TestHelperResetsARevokedHostIfTheAgentDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s, start := begun(), time.Now()
		h := &Helper{Boot: "b1", Now: func() time.Duration { return time.Since(start) }, Find: func() *State { return s }, Log: slog.New(slog.DiscardHandler)}
		h.Reset = func() error { cancel(); return nil }
		time.AfterFunc(time.Minute+second/2, func() { h.Record(Record{Boot: "b1", Revoked: true}) })
		h.Run(ctx)
		if after := time.Since(start) - time.Minute; after < resetWithoutAgentAfter || after > resetWithoutAgentAfter+2*second {
			t.Errorf("the host was reset %s after the revocation", after)
		}
	})
}

func TestOperatorOpensTheGateOfAnExpiredLease(t *testing.T) {
	s := begun()
	if !s.ForceOpen() || !s.Forced() || s.NextHeartbeat(120*second).Holds {
		t.Error("the lease still holds")
	}
	wantDeadline(t, s, 0)
}

func TestHelperEndsOnlyLeasesOfItsOwnBoot(t *testing.T) {
	h := &Helper{Boot: "b2"}
	if _, ok := h.Record(Record{Boot: "b2", Ended: 1}); ok {
		t.Fatal("a helper without a gate has answered")
	}
	h.state.Store(begun())
	if reply, _ := h.Record(Record{Boot: "b1", Ended: 7, Revoked: true}); reply != (Reply{Boot: "b2", InForce: 1}) {
		t.Fatalf("after the end of another boot's leases: %+v", reply)
	}
	if reply, _ := h.Record(Record{Boot: "b2", Ended: 1}); reply != (Reply{Boot: "b2"}) {
		t.Fatalf("after the end of its lease: %+v", reply)
	}
}
