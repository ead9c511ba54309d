package election

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/election/internal/storevote"
)

// Raft's timeouts suit a network. On a slow store, each server extends those that wait for the vote by
// what it has measured. That decides only when a server campaigns or steps down. A vote, a commit and
// a verification need the same reads and writes at any speed.

// storeSpeed is how long the latest tests of the vote took.
type storeSpeed struct {
	read   time.Duration // one read, which is all that a verification needs
	commit time.Duration // a write and a read; a vote needs one more read
}

// storeLimits returns the speed at which a failover no longer works reliably. A verification is valid
// for one lease from its request, and may have to wait for a commit. A vote must end within RPCTimeout.
func (c Config) storeLimits() storeSpeed {
	commit := min(c.Lease*9/10, c.RPCTimeout/2)
	return storeSpeed{read: min(c.Lease/2, commit), commit: commit}
}

// check returns why the speed is outside the limits, or "". The text has no measured time, so that
// it does not change with each test.
func (s storeSpeed) check(limits storeSpeed) string {
	switch {
	case s.commit >= limits.commit:
		return fmt.Sprintf("it answers too slowly: a commit must take less than %s", limits.commit)
	case s.read >= limits.read:
		return fmt.Sprintf("it answers too slowly: a read of the vote must take less than %s", limits.read)
	}
	return ""
}

// slowCommit returns how long a commit takes, at most the limit. It returns 0 if Raft's own timeouts suffice.
func (v *storeVoter) slowCommit() time.Duration {
	speed := v.currentView().speed
	took := max(speed.read, speed.commit)
	if took < v.n.cfg.Lease/8 {
		return 0
	}
	return min(took, v.n.cfg.storeLimits().commit)
}

// maxLivenessGap returns the longest expected gap between a leader's liveness writes (Seat.Pulse) on a slow store, or 0
// on a fast one. It covers a pause, a tick of watch, two queued operations, and the write itself.
func (v *storeVoter) maxLivenessGap() time.Duration {
	took := v.slowCommit()
	if took == 0 {
		return 0
	}
	return v.n.cfg.Heartbeat + 4*took
}

// electionTimeout leaves time for a vote, and for one operation queued before it.
func (v *storeVoter) electionTimeout() time.Duration { return v.n.cfg.Election + 3*v.slowCommit() }

// hasMajorityWithoutStore reports whether this leader has lately had a majority without the store.
func (v *storeVoter) hasMajorityWithoutStore() (bool, Leadership) {
	followed, lead := v.n.majorityContactAmong(func(s ServerID) bool { return !s.IsStore() })
	return time.Since(followed) < v.n.cfg.Lease/3, lead
}

// leadsOnSlowStore reports whether this server's majority depends on the vote of a slow store.
// Sending Raft's heartbeats there would take longer than the lease, and keep the store busy.
// Instead, watch does the liveness writes, and Node.Verify reads the store itself.
func (v *storeVoter) leadsOnSlowStore() bool {
	if v.slowCommit() == 0 || v.voteUseSuspended() {
		return false
	}
	answer, lead := v.hasMajorityWithoutStore()
	return lead.Self && !answer
}

// extendsLease reports whether a heartbeat is answered without I/O, because a slow store has lately
// taken a write and shown no newer term.
func (v *storeVoter) extendsLease(term uint64) bool {
	w := v.currentView()
	return v.leadsOnSlowStore() && w.err == nil && w.state.Term() <= term && time.Since(w.ownChangedAt) < v.maxLivenessGap()
}

// errNotNeeded ends an operation before it does any I/O.
var errNotNeeded = errors.New("the operation is no longer needed")

// verify reads the vote for Node.Verify, unless another operation has confirmed the term since a given
// time. So callers that wait together share one read. The result is in the node's contacts.
func (v *storeVoter) verify(term uint64, since time.Time) {
	server, _ := findStore(v.n.servers())
	_, _ = v.withSeat(server.ID, func(ctx context.Context, seat *storevote.Seat) error {
		if c, ok := v.n.contacts.get(server.ID, term); ok && !c.at.Before(since) {
			return errNotNeeded
		}
		begun := time.Now()
		err := seat.Read(ctx)
		if err == nil && seat.State().Term() <= term {
			v.n.contacts.note(server.ID, contact{term: term, at: begun}, 0)
		}
		return err
	})
}
