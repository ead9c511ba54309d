package consensus

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// Leadership is one term in which this agent is the master. It is compared by pointer, and
// does not change once it is published.
type Leadership struct {
	Term  haven.Term
	Since time.Time
	// ReadyAt is when this agent had applied all log entries of earlier masters. An earlier master can
	// only have acknowledged reports that were sent before this time.
	ReadyAt time.Time
	// SoleMasterSince equals ReadyAt, unless this process has won several terms with no other master in
	// between. It is then the ReadyAt of the first of those terms.
	SoleMasterSince time.Time

	ended chan struct{}
}

// Ended returns a channel that is closed when this published term ends.
func (l *Leadership) Ended() <-chan struct{} { return l.ended }

// Leading returns the current term if this agent is the master and ready, or nil.
func (nd *Node) Leading() *Leadership { return nd.Leadership.Load() }

// SetLeading publishes the start of a term, or with nil its end. Only the reconcile loop calls it.
func (nd *Node) SetLeading(l *Leadership) {
	if l != nil {
		l.ended = make(chan struct{})
	}
	if old := nd.Leadership.Swap(l); old != nil && old.ended != nil {
		close(old.ended)
	}
}

// MasterTerm returns the term in which this agent is master and ready.
func (nd *Node) MasterTerm() (haven.Term, bool) {
	if m := nd.Leading(); m != nil {
		return m.Term, true
	}
	return haven.Term{}, false
}

// IsMaster reports whether this agent leads and has applied all committed entries.
func (nd *Node) IsMaster() bool { return nd.Leading() != nil }

// Term returns this agent's term if it is the master, otherwise the highest term seen.
func (nd *Node) Term() haven.Term {
	if m := nd.Leading(); m != nil {
		return m.Term
	}
	return nd.d.Executor.Highest()
}

// TimeAsMaster returns how long this agent has been the master, or false if it is not.
func (nd *Node) TimeAsMaster() (time.Duration, bool) {
	if m := nd.Leading(); m != nil {
		return time.Since(m.Since), true
	}
	return 0, false
}

// ColdStart reports whether this agent was itself the first master it saw.
func (nd *Node) ColdStart() bool {
	nd.leadMu.Lock()
	defer nd.leadMu.Unlock()
	return nd.firstMaster != "" && nd.firstMaster == nd.d.Host
}

// NoteMaster records the first master that this agent sees. Later calls have no effect.
func (nd *Node) NoteMaster(host haven.HostID) {
	nd.leadMu.Lock()
	defer nd.leadMu.Unlock()
	if nd.firstMaster == "" {
		nd.firstMaster = host
	}
}

// Master returns the current master: from Raft if it knows a leader, otherwise from the newest hint in
// gossip.
func (nd *Node) Master() (haven.HostID, bool) {
	if l := nd.Election.Leader(); l.Host != "" {
		return l.Host, true
	}
	hint := nd.Gossip.Master()
	return hint, hint != ""
}

// BootOf returns a host's boot ID from the ledger, or else from gossip.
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

// VerifiedAge returns how long ago this agent's leadership in term was last confirmed, or a negative value
// if unknown. It counts from when the confirmed request was sent.
func (nd *Node) VerifiedAge(term haven.Term) client.Millis {
	v, ok := nd.Election.VerifiedWithin(time.Hour)
	if !ok || v.Term != term.Term {
		return -1
	}
	return client.MillisOf(max(0, v.Age(time.Now())))
}

// CheckMaster returns an error unless the caller is the master that this agent knows and its term is
// current.
func CheckMaster(from, master haven.HostID, term, highest haven.Term) error {
	switch {
	case from == "" || from != master:
		return fmt.Errorf("the request came from %q, but this agent's master is %q: %w", from, master, haven.ErrNotMaster)
	case term.Older(highest):
		return fmt.Errorf("%w: %s is older than %s", haven.ErrStaleTerm, term, highest)
	}
	return nil
}
