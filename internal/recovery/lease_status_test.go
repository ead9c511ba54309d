package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestLeaseIsAwaitedOnlyWhileItCanGiveTheProof(t *testing.T) {
	sc := newLeaseWorld(t)
	want := func(when string, awaited bool) {
		t.Helper()
		if got := AwaitsLease(sc.state, sc.input(), sc.cfg, sc.record()); got != awaited {
			t.Errorf("%s: awaited is %v", when, got)
		}
	}
	want("healthy", false)
	sc.fail(fencing.TimeWaiting)
	sc.run(5 * time.Second)
	want("failed", true)
	sc.lease.AnswersAt = "10.0.1.1"
	want("answering", false)
	sc.fail(fencing.TimeProved)
	sc.run(time.Second)
	want("revoked", true)
	sc.endSessions()
	sc.run(time.Second)
	want("proved", false)
}

func TestVMWaitsForAResetWithoutAnOperatorAtFirst(t *testing.T) {
	sc := newLeaseWorld(t)
	sc.fail(fencing.TimeProved)
	sc.run(5 * time.Second)
	sc.a.hold = haven.Hold{Reason: haven.HoldContradiction}
	sc.endSessions()
	if sc.run(haven.MaxSelfResetDuration - 5*time.Second); sc.db().Phase != ledger.PhaseFreed || sc.db().Hold.Reason != haven.HoldLeaseRevoked {
		t.Fatalf("db is %s, with the hold %+v", sc.db().Phase, sc.db().Hold)
	}
	sc.wantIntervention("", "")
	sc.run(10 * time.Second)
	sc.wantIntervention(haven.HoldLeaseRevoked, "a has not reset itself")
}

func TestOtherProofsAreStillContradicted(t *testing.T) {
	h, hold := &ledger.Host{Proof: &haven.Proof{Kind: haven.ProofPowerOff}}, haven.Hold{Reason: haven.HoldContradiction}
	if got := HoldAfterProof(h, hold); got != hold {
		t.Errorf("got %+v", got)
	}
}
