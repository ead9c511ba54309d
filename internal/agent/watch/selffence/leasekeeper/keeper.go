// Package leasekeeper decides when the agent begins and ends its storage leases; see decision 0044.
package leasekeeper

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/daemon/lease"
)

const (
	// answerValidFor is how long a master's answer allows a new lease.
	answerValidFor = 2 * time.Second
	// helperPatience is how long the helper may be away, as for a restart.
	helperPatience = 5 * time.Second
	// longestStepGap is the time between two steps beyond which the agent has stalled.
	longestStepGap = 2 * time.Second
)

// Keeper decides when a lease begins and ends. The zero value is ready. It is not safe for
// concurrent use.
type Keeper struct {
	current haven.Lease // the latest that this process began
	begunAt time.Duration

	steppedAt time.Duration
	// helperAt is the helper's latest sign of life, and helperMissed how long the agent has run since then. A host that
	// is short of CPU stalls both, which says nothing against the helper.
	helperAt, helperMissed time.Duration
}

// Input is what a step knows besides the shared state.
type Input struct {
	// Term is that of a new lease, or 0 if the setting is off. Interval is the time between two heartbeats.
	Term, Interval time.Duration
	// Obstacle is why this host must not have a lease now, or "".
	Obstacle string
	// Wrote has, for each store, when the agent's last heartbeat reached it.
	Wrote map[string]time.Duration
	// Answer is the latest answer of a master, which arrived at AnsweredAt.
	Answer     peer.LeaseAnswer
	AnsweredAt time.Duration
}

// Step begins or withdraws a lease, and returns what to report. s is nil while the host has no gate.
func (k *Keeper) Step(now time.Duration, s *lease.State, in Input) peer.LeaseReport {
	var out peer.LeaseReport
	if held := in.Answer.Held; held.Exists() && !held.Equal(k.current) {
		out.End = held.Serial // It is an earlier process's lease, whose conditions this one has not checked.
	}
	if s == nil {
		out.WhyNot = in.Obstacle
		return out
	}
	stores := recentStores(now, in)
	out.WhyNot = whyNot(s, in, stores, k.helperAway(now, s))
	switch {
	case s.Holds() && (out.WhyNot != "" || k.isOutdated(s, in, stores)):
		s.Withdraw(s.Serial())
	case out.WhyNot == "" && mayBegin(now, s, in, stores):
		k.current, k.begunAt = haven.Lease{Serial: in.Answer.Ended + 1, Term: in.Term, Stores: stores}, now
		s.Begin(now, k.current)
	}
	switch {
	case s.Holds() && !s.Closed(now):
		// The master finds no proof in heartbeats from before the lease, so both writers get time to replace them.
		if now-k.begunAt >= 2*in.Interval {
			out.Declare = k.current
		}
	case s.Serial() > in.Answer.Ended:
		out.End = max(out.End, s.Serial())
	}
	return out
}

// recentStores returns the stores that got a heartbeat within one term, sorted.
func recentStores(now time.Duration, in Input) []string {
	stores := slices.DeleteFunc(slices.Sorted(maps.Keys(in.Wrote)), func(id string) bool { return now-in.Wrote[id] > in.Term })
	return stores[:min(len(stores), lease.MaxStores)]
}

// helperAway reports whether the helper has given no sign of life for too long.
func (k *Keeper) helperAway(now time.Duration, s *lease.State) bool {
	if at := s.HelperAt(); at != k.helperAt {
		k.helperAt = at
		k.helperMissed = 0
	}
	k.helperMissed += min(now-max(k.steppedAt, k.helperAt), longestStepGap)
	k.steppedAt = now
	if !s.InForce() { // A new lease can wait for the helper.
		return k.helperAt == 0 || now-k.helperAt > helperPatience
	}
	return k.helperMissed > helperPatience
}

// whyNot returns what forbids a lease, or "". A lease outlasts the loss of its stores, because a master's answers
// extend it too.
func whyNot(s *lease.State, in Input, stores []string, helperAway bool) string {
	switch why := cmp.Or(in.Obstacle, in.Answer.WhyNot); {
	case why != "":
		return why
	case in.Term == 0:
		return "fencing.lease is off"
	case helperAway: // Nothing could open the gate after a failure of the agent.
		return "its helper does not run, or cannot use the lease; check haven-helper.service there"
	case len(stores) == 0 && !s.InForce():
		return "it cannot write to a store"
	}
	return ""
}

// isOutdated reports whether the lease in force must make way for another.
func (k *Keeper) isOutdated(s *lease.State, in Input, stores []string) bool {
	switch {
	case s.Serial() != k.current.Serial: // An earlier process began it.
		return true
	case in.Term != k.current.Term:
		return true
	default:
		return len(stores) > 0 && !slices.Equal(stores, k.current.Stores)
	}
}

func mayBegin(now time.Duration, s *lease.State, in Input, stores []string) bool {
	switch {
	case s.InForce(), len(stores) == 0:
		return false
	case in.Answer.Held.Exists(), in.Answer.Ended < s.Serial(): // The ledger may still hold an earlier lease.
		return false
	default:
		return in.Answer.MayBegin && now-in.AnsweredAt <= answerValidFor
	}
}
