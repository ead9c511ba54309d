package lockrelease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// newLeaseFixture has a failed host h2 with a storage lease, and a release step beside the built-in release.
func newLeaseFixture(t *testing.T) *fixture {
	b := newNFSFixture(t)
	b.seen.Dead, b.seen.Failed = false, true
	b.m = lockrelease.New(lockrelease.Settings{NFS: true, Steps: []config.LockRelease{{Name: "nfs1", Paths: []string{"/a"}}}})
	b.apply(ledger.DeclareLease{Host: "h2", Boot: "b1", Lease: haven.Lease{Serial: 1, Term: 10 * time.Second, Stores: []string{"s1"}}})
	b.apply(ledger.NoteIncident{ID: "i1", Step: haven.StepConfirmed})
	return b
}

func (b *fixture) revoke() {
	b.apply(ledger.RevokeLease{ID: "i1", Serial: 1, Clients: lockrelease.Clients(b.s, "h2"), Entry: ledger.Entry{At: b.now, Term: haven.Term{Generation: 1}}})
}

func TestReleaseIsDueOnlyAfterTheRevocation(t *testing.T) {
	b := newLeaseFixture(t)
	if due := lockrelease.DueIncidents(b.now, b.s); len(due) != 0 {
		t.Errorf("%d incidents are due while the lease is held", len(due))
	}
	b.revoke()
	if due := lockrelease.DueIncidents(b.now, b.s); len(due) != 1 {
		t.Errorf("%d incidents are due after the revocation, want 1", len(due))
	}
}

func TestRevokedLeasePermitsOnlyTheBuiltInRelease(t *testing.T) {
	b := newLeaseFixture(t)
	b.expect(b.step(time.Minute))
	b.revoke()
	if got := b.step(0).Start; !slices.Equal(got, []lockrelease.Job{b.job}) {
		t.Fatalf("started %v", got)
	}
	out := b.step(0, b.result(nil))
	b.apply(ledger.NoteIncident{ID: "i1", ReleasedNFSClient: out.Reports[0].Released})
	if !b.s.Hosts["h2"].Lease.SessionsEnded(b.s.Incidents["i1"]) {
		t.Errorf("the release of %v does not complete %+v", out.Reports[0].Released, b.s.Hosts["h2"].Lease)
	}
}

func TestRevokedLeaseReleasesNothingWhileTheHostMayRun(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"it is no longer failed": func(b *fixture) { b.seen.Failed = false },
		"it writes heartbeats":   func(b *fixture) { b.seen.Heartbeat = true },
		"it has booted again":    func(b *fixture) { b.seen.Boots = []haven.BootID{"b2"} },
		"recovery is disarmed":   func(b *fixture) { b.apply(ledger.SetArmed{By: "op", Now: true}) },
		"it is too late":         func(b *fixture) { b.now = b.now.Add(lockrelease.BootWindow + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newLeaseFixture(t)
			b.revoke()
			change(b)
			if got := b.step(0).Start; len(got) > 0 {
				t.Errorf("started %v", got)
			}
		})
	}
}

func TestRepeatedRevocationRepeatsAnAbandonedRelease(t *testing.T) {
	b := newLeaseFixture(t)
	b.revoke()
	b.expect(b.step(0), "start")
	b.expect(b.step(0, b.result(lockrelease.ErrAlive)), "alive:abandoned")
	b.expect(b.step(lockrelease.BootWindow + time.Second))
	b.revoke()
	b.expect(b.step(0), "start")
}

func TestFailedVerdictDoesNotReplaceAProof(t *testing.T) {
	b := newLeaseFixture(t)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0))
}
