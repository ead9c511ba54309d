package master

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/patience"
)

// imageLocksTimeout bounds the request for a dead host's locks. Its VMs and the release of the locks wait for it.
const imageLocksTimeout = 2 * time.Second

// lockTests has the latest test of each dead host's locks in one term.
type lockTests struct {
	mu     sync.Mutex
	byHost map[haven.HostID]*lockTest
}

// lockTest is one test of the locks that a boot has left on its VMs' images.
type lockTest struct {
	boot haven.BootID
	done chan struct{}
	// result is valid once done is closed.
	result peer.ImageLocks
}

// of returns the test of a boot, and whether the caller must carry it out.
func (l *lockTests) of(dead recovery.HostBoot) (t *lockTest, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.byHost[dead.Host]; t != nil && t.boot == dead.Boot {
		return t, false
	}
	if l.byHost == nil {
		l.byHost = map[haven.HostID]*lockTest{}
	}
	t = &lockTest{boot: dead.Boot, done: make(chan struct{})}
	l.byHost[dead.Host] = t
	return t, true
}

// finished returns the result for a boot if its test has ended.
func (l *lockTests) finished(dead recovery.HostBoot) peer.ImageLocks {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.byHost[dead.Host]; t != nil && t.boot == dead.Boot {
		select {
		case <-t.done:
			return t.result
		default:
		}
	}
	return peer.ImageLocks{}
}

// BeforeLockRelease records which images a dead host had not locked, while its locks still exist.
func (ac *Actions) BeforeLockRelease(ctx context.Context, term *consensus.Leadership, incident haven.IncidentID) error {
	m := ac.reconciler.CurrentTerm()
	if m == nil || m.Leadership != term {
		return haven.ErrNotMaster
	}
	var dead recovery.HostBoot
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := s.Incidents[incident]; in != nil {
			dead = recovery.HostBoot{Host: in.Host, Boot: in.Boot}
		}
	})
	_, err := ac.leftoverLocks(ctx, m, dead)
	return err
}

// leftoverLocks returns the locks that a boot had on its VMs' images when it died. They are tested once in a term,
// before they are released and before any of those VMs is started. The boot must have a proof of death or a revoked
// storage lease: the test can make an NFS server drop the locks of a host that is only cut off (P11).
func (ac *Actions) leftoverLocks(ctx context.Context, m *Term, dead recovery.HostBoot) (peer.ImageLocks, error) {
	t, first := m.lockTests.of(dead)
	if first {
		t.result = ac.testLocks(context.WithoutCancel(ctx), m, dead) // Other callers wait for it too.
		close(t.done)
	}
	select {
	case <-t.done:
		return t.result, nil
	case <-ctx.Done():
		return peer.ImageLocks{}, ctx.Err()
	}
}

// testLocks has a hypervisor test a dead host's locks, and commits the images that lack one. A test that fails twice
// finds nothing, as on storage that keeps no locks.
func (ac *Actions) testLocks(ctx context.Context, m *Term, dead recovery.HostBoot) peer.ImageLocks {
	var expected map[haven.VMID][]string
	var testers []recovery.LockTester
	in, reports := ac.reconciler.CurrentInput(m)
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Level >= ledger.EvidenceLevel {
			ac.reconciler.FillLedgerViews(s, &in, reports)
			expected = recovery.ExpectedLocks(s, in, dead)
			testers = recovery.LockTesters(s, in, dead.Host, ac.d.Host)
		}
	})
	if len(expected) == 0 || len(testers) == 0 {
		return peer.ImageLocks{}
	}
	vms := slices.Sorted(maps.Keys(expected))
	q := peer.ImageLocksRequest{Term: m.Term}
	for _, id := range vms {
		q.Images = append(q.Images, expected[id]...)
	}
	found := askLockTesters(testers, func(tester haven.HostID, patient bool) peer.ImageLocks {
		q.Patient = patient
		return ac.askForLocks(ctx, tester, dead.Host, q)
	})
	var notes []ledger.Command
	for _, id := range vms {
		unlocked := slices.DeleteFunc(expected[id], func(image string) bool { return !slices.Contains(found.Unlocked, image) })
		if len(unlocked) > 0 {
			notes = append(notes, ledger.NoteUnlocked{VM: id, Boot: dead.Boot, Images: unlocked})
		}
	}
	if len(notes) == 0 {
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
	defer cancel()
	if err := ac.d.Consensus.Propose(ctx, notes...); err != nil { // This term's orders still get the result.
		ac.d.Log.Warn("cannot record the images that a dead host had not locked", "host", dead.Host, "error", err)
	}
	return found
}

// askLockTesters returns what the first tester finds, or the first two if the first cannot test all images. A timeout
// on storage that works is no reason to ask again: the file server is then waiting for the dead host to return a
// delegation, and does not answer before the locks are gone.
func askLockTesters(testers []recovery.LockTester, ask func(tester haven.HostID, patient bool) peer.ImageLocks) peer.ImageLocks {
	first := testers[0]
	found := ask(first.Host, false)
	storageIsSlow := found.TimedOut && first.StorageTrouble
	if !found.Failed && !storageIsSlow {
		return found
	}
	second := testers[min(1, len(testers)-1)]
	again := ask(second.Host, second.StorageTrouble)
	again.Locked = append(again.Locked, found.Locked...)
	again.Unlocked = append(again.Unlocked, found.Unlocked...)
	return again
}

// askForLocks has one host test the locks of a dead one.
func (ac *Actions) askForLocks(ctx context.Context, tester, dead haven.HostID, q peer.ImageLocksRequest) peer.ImageLocks {
	if q.Patient {
		ctx = patience.Extend(ctx)
	}
	ctx, cancel := patience.WithTimeout(ctx, imageLocksTimeout)
	defer cancel()
	found, err := ac.d.Peers.ImageLocks.Call(ctx, tester, q)
	if err != nil {
		ac.d.Log.Warn("cannot test the image locks of a dead host", "host", dead, "tester", tester, "error", err)
		return peer.ImageLocks{Failed: true}
	}
	return found
}
