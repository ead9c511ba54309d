package agent

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
)

// Reign returns the term in which this agent is master and ready.
func (nd *consensusNode) Reign() (haven.Term, bool) {
	if m := nd.leading(); m != nil {
		return m.term, true
	}
	return haven.Term{}, false
}

// isMaster says whether this agent leads and knows all that was committed.
func (nd *consensusNode) isMaster() bool { return nd.leading() != nil }

// term is that of this master, or the highest that was seen.
func (nd *consensusNode) term() haven.Term {
	if m := nd.leading(); m != nil {
		return m.term
	}
	return nd.d.Executor.Highest()
}

func (nd *consensusNode) masterFor() (time.Duration, bool) {
	if m := nd.leading(); m != nil {
		return time.Since(m.since), true
	}
	return 0, false
}

// coldStart says whether the first master that this agent ever knew was itself:
// then nobody was there before who knew more.
func (nd *consensusNode) coldStart() (bool, time.Duration) {
	nd.leadMu.Lock()
	defer nd.leadMu.Unlock()
	if !nd.coldLed {
		return false, 0
	}
	return true, nd.d.Clock.at(nd.firstLed)
}

// noteMaster remembers the first master that was seen.
func (nd *consensusNode) noteMaster(host haven.HostID) {
	nd.leadMu.Lock()
	defer nd.leadMu.Unlock()
	if nd.firstLed.IsZero() {
		nd.firstLed, nd.coldLed = time.Now(), host == nd.d.Host
	}
}

// master finds out who leads: from Raft when this agent takes part in it, else
// from the newest hint in gossip.
func (nd *consensusNode) master() (haven.HostID, bool) {
	if l := nd.election.Leader(); l.Host != "" {
		return l.Host, true
	}
	hint := nd.cluster.Master()
	return hint, hint != ""
}

func (nd *consensusNode) bootOf(host haven.HostID) (boot haven.BootID) {
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil {
			boot = h.Boot
		}
	})
	if boot == "" {
		boot = nd.cluster.Member(host).Meta.Boot
	}
	return boot
}

// leadership is one term in which this agent is the master. It is compared by pointer, and
// does not change once it is published.
type leadership struct {
	term  haven.Term
	since time.Time
	// readyAt is when all entries of earlier masters were applied here. Every answer of an
	// earlier master was to a report sent before then.
	readyAt time.Time
}

// leading returns the current term if this agent is the master and ready, or nil.
func (nd *consensusNode) leading() *leadership { return nd.reign.Load() }

// setLeading publishes the start of a term, or with nil its end. Only the reconcile loop calls it.
func (nd *consensusNode) setLeading(l *leadership) { nd.reign.Store(l) }

// verifiedAge is how long ago this agent, for certain, led in a term; negative when
// that is not known. It is measured from the sending of what was answered.
func (nd *consensusNode) verifiedAge(term haven.Term) client.Millis {
	v, ok := nd.election.VerifiedWithin(time.Hour)
	if !ok || v.Term != term.Term {
		return -1
	}
	return client.MillisOf(max(0, v.Age(time.Now())))
}

// latestMark is what a report tells of this agent's copy.
func (nd *consensusNode) latestMark() peer.LedgerMark {
	marks := nd.d.Ledger.Marks()
	if len(marks) == 0 {
		return peer.LedgerMark{}
	}
	m := marks[len(marks)-1]
	return peer.LedgerMark{Index: m.Index, Sum: m.Sum}
}

// leads checks that who asks is the master that this agent knows, in a term that
// is not over.
func leads(from, master haven.HostID, term, highest haven.Term) error {
	switch {
	case from == "" || from != master:
		return fmt.Errorf("asked by %q, and the master that this agent knows is %q: %w", from, master, haven.ErrNotMaster)
	case term.Older(highest):
		return fmt.Errorf("%w: %s, %s was seen", haven.ErrStaleTerm, term, highest)
	}
	return nil
}
