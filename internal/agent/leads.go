package agent

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Reign returns the term in which this agent is master and ready.
func (a *Agent) Reign() (haven.Term, bool) {
	if m := a.reign.Load(); m != nil {
		return m.term, true
	}
	return haven.Term{}, false
}

// Voters are the hosts that vote by this agent's log.
func (a *Agent) Voters() []haven.HostID { return a.election.Voters() }

// Verdict returns what this agent holds a host for.
func (a *Agent) Verdict(host haven.HostID) haven.Verdict {
	if j, ok := a.judgement.Load().host(host); ok {
		return j.Verdict
	}
	return haven.VerdictUnknown
}

// isMaster says whether this agent leads and knows all that was committed.
func (a *Agent) isMaster() bool { return a.reign.Load() != nil }

// term is that of this master, or the highest that was seen.
func (a *Agent) term() haven.Term {
	if m := a.reign.Load(); m != nil {
		return m.term
	}
	return a.executor.Highest()
}

// masterSince says whether and since when this agent is master.
func (a *Agent) masterSince() (bool, time.Duration) {
	if m := a.reign.Load(); m != nil {
		return true, a.at(m.since)
	}
	return false, 0
}

func (a *Agent) masterFor() (time.Duration, bool) {
	if m := a.reign.Load(); m != nil {
		return time.Since(m.since), true
	}
	return 0, false
}

// coldStart says whether the first master that this agent ever knew was itself:
// then nobody was there before who knew more.
func (a *Agent) coldStart() (bool, time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.coldLed {
		return false, 0
	}
	return true, a.at(a.firstLed)
}

// noteMaster remembers the first master that was seen.
func (a *Agent) noteMaster(host haven.HostID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.firstLed.IsZero() {
		a.firstLed, a.coldLed = time.Now(), host == a.d.Host
	}
}

// master finds out who leads: from Raft when this agent takes part in it, else
// from the newest hint in gossip.
func (a *Agent) master() (haven.HostID, bool) {
	if l := a.election.Leader(); l.Host != "" {
		return l.Host, true
	}
	hint := a.cluster.Master()
	return hint, hint != ""
}

func (a *Agent) bootOf(host haven.HostID) (boot haven.BootID) {
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil {
			boot = h.Boot
		}
	})
	if boot == "" {
		boot = a.cluster.Member(host).Meta.Boot
	}
	return boot
}
