package consensus

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
)

// MasterTerm returns the term in which this agent is master and ready.
func (nd *Node) MasterTerm() (haven.Term, bool) {
	if m := nd.Leading(); m != nil {
		return m.Term, true
	}
	return haven.Term{}, false
}

// IsMaster says whether this agent leads and knows all that was committed.
func (nd *Node) IsMaster() bool { return nd.Leading() != nil }

// Term is that of this master, or the highest that was seen.
func (nd *Node) Term() haven.Term {
	if m := nd.Leading(); m != nil {
		return m.Term
	}
	return nd.d.Executor.Highest()
}

func (nd *Node) MasterFor() (time.Duration, bool) {
	if m := nd.Leading(); m != nil {
		return time.Since(m.Since), true
	}
	return 0, false
}

// ColdStart says whether the first master that this agent ever knew was itself:
// then nobody was there before who knew more.
func (nd *Node) ColdStart() (bool, time.Duration) {
	nd.leadMu.Lock()
	defer nd.leadMu.Unlock()
	if !nd.coldLed {
		return false, 0
	}
	return true, nd.d.Clock.At(nd.firstLed)
}

// NoteMaster remembers the first master that was seen.
func (nd *Node) NoteMaster(host haven.HostID) {
	nd.leadMu.Lock()
	defer nd.leadMu.Unlock()
	if nd.firstLed.IsZero() {
		nd.firstLed, nd.coldLed = time.Now(), host == nd.d.Host
	}
}

// Master finds out who leads: from Raft when this agent takes part in it, else
// from the newest hint in gossip.
func (nd *Node) Master() (haven.HostID, bool) {
	if l := nd.Election.Leader(); l.Host != "" {
		return l.Host, true
	}
	hint := nd.Gossip.Master()
	return hint, hint != ""
}

func (nd *Node) BootOf(host haven.HostID) (boot haven.BootID) {
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil {
			boot = h.Boot
		}
	})
	if boot == "" {
		boot = nd.Gossip.Member(host).Meta.Boot
	}
	return boot
}

// Leadership is one term in which this agent is the master. It is compared by pointer, and
// does not change once it is published.
type Leadership struct {
	Term  haven.Term
	Since time.Time
	// ReadyAt is when all entries of earlier masters were applied here. Every answer of an
	// earlier master was to a report sent before then.
	ReadyAt time.Time
}

// Leading returns the current term if this agent is the master and ready, or nil.
func (nd *Node) Leading() *Leadership { return nd.Leadership.Load() }

// SetLeading publishes the start of a term, or with nil its end. Only the reconcile loop calls it.
func (nd *Node) SetLeading(l *Leadership) { nd.Leadership.Store(l) }

// VerifiedAge is how long ago this agent, for certain, led in a term; negative when
// that is not known. It is measured from the sending of what was answered.
func (nd *Node) VerifiedAge(term haven.Term) client.Millis {
	v, ok := nd.Election.VerifiedWithin(time.Hour)
	if !ok || v.Term != term.Term {
		return -1
	}
	return client.MillisOf(max(0, v.Age(time.Now())))
}

// LatestChecksum is what a report tells of this agent's copy.
func (nd *Node) LatestChecksum() peer.LedgerMark {
	marks := nd.d.Ledger.Marks()
	if len(marks) == 0 {
		return peer.LedgerMark{}
	}
	m := marks[len(marks)-1]
	return peer.LedgerMark{Index: m.Index, Sum: m.Sum}
}

// CheckMaster checks that who asks is the master that this agent knows, in a term that
// is not over.
func CheckMaster(from, master haven.HostID, term, highest haven.Term) error {
	switch {
	case from == "" || from != master:
		return fmt.Errorf("asked by %q, and the master that this agent knows is %q: %w", from, master, haven.ErrNotMaster)
	case term.Older(highest):
		return fmt.Errorf("%w: %s, %s was seen", haven.ErrStaleTerm, term, highest)
	}
	return nil
}
