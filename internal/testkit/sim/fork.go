package sim

import (
	"maps"
	"slices"

	"github.com/haven-ha/haven/internal/ledger"
)

// fork is the ledger of a majority that kept its master while the quorum was recovered
// elsewhere. Each of the two ledgers must satisfy P7 on its own.
type fork struct {
	history *history
	// asides has the hosts of that majority, and how many logs each had set aside before.
	asides map[*Host]int
}

// RecoverQuorumBeside recovers the quorum on m although the hosts in majority still have a
// master. They are checked against their own ledger until they set it aside.
func (c *Cluster) RecoverQuorumBeside(m *Host, majority []*Host) {
	var shared uint64
	m.Agent().Ledger().View(func(_ *ledger.State, at ledger.Position) { shared = at.Index })
	f := &fork{history: c.history.splitAfter(shared), asides: map[*Host]int{}}
	for _, h := range majority {
		f.asides[h] = h.LogsAside()
	}
	c.check.splitAfter(shared)
	c.fork.Store(f)
	c.RecoverQuorum(m)
}

// RecoverQuorumOnBoth recovers the quorum on two hosts. The second is checked against its own ledger until it sets
// that aside.
func (c *Cluster) RecoverQuorumOnBoth(kept, replaced *Host) {
	c.RecoverQuorumBeside(kept, []*Host{replaced})
	c.RecoverQuorum(replaced)
}

// forked reports whether the host is still on the ledger of the old majority.
func (c *Cluster) forked(h *Host) bool {
	f := c.fork.Load()
	if f == nil {
		return false
	}
	before, ok := f.asides[h]
	return ok && h.LogsAside() == before
}

// historyOf returns the history of the ledger that the host is on.
func (c *Cluster) historyOf(h *Host) *history {
	if c.forked(h) {
		return c.fork.Load().history
	}
	return c.history
}

// checkHistories checks the history of each ledger. It needs the real clock.
func (c *Cluster) checkHistories() []string {
	violations := c.history.check()
	if f := c.fork.Load(); f != nil {
		violations = append(violations, f.history.check()...)
	}
	return violations
}

// splitAfter returns a copy of the history, and keeps only what is certain to be in a log that
// has the entries up to index. Later commits may or may not be in that log.
func (y *history) splitAfter(index uint64) *history {
	y.mu.Lock()
	defer y.mu.Unlock()
	other := &history{clock: y.clock, log: maps.Clone(y.log), origins: maps.Clone(y.origins)}
	maps.DeleteFunc(y.log, func(p place, _ []byte) bool { return p.index > index })
	var kept []*operation
	for _, op := range y.ops {
		copied := *op
		other.ops = append(other.ops, &copied)
		switch {
		case op.ret != never && op.outcome.Index <= index:
			kept = append(kept, op)
		case op.entry != nil:
			kept = append(kept, &operation{who: op.who, entry: op.entry, call: op.call, ret: never})
		}
	}
	y.ops = slices.Clip(kept)
	return other
}

// splitAfter lets the two ledgers have different entries after index.
func (k *checker) splitAfter(index uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.appliedInFork = maps.Clone(k.applied)
	maps.DeleteFunc(k.applied, func(i uint64, _ ledger.Position) bool { return i > index })
}
