package master

import (
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// trialLists holds the start_after conditions that each host is to try while all is well.
type trialLists struct {
	latest atomic.Pointer[trialsAt]
}

// trialsAt is immutable.
type trialsAt struct {
	at     ledger.Position
	byHost map[haven.HostID][]peer.ReadinessCheck
}

// update computes the lists again if the ledger has changed.
func (l *trialLists) update(s *ledger.State, at ledger.Position) {
	last := l.latest.Load()
	if last != nil && last.at == at {
		return
	}
	next := &trialsAt{at: at, byHost: map[haven.HostID][]peer.ReadinessCheck{}}
	for host, conditions := range recovery.ConditionsToTry(s) {
		for _, c := range conditions {
			next.byHost[host] = append(next.byHost[host], peer.ReadinessCheck(c))
		}
	}
	l.latest.Store(next)
}

// of returns a host's list. The caller must not modify it.
func (l *trialLists) of(host haven.HostID) []peer.ReadinessCheck {
	latest := l.latest.Load()
	if latest == nil {
		return nil
	}
	return latest.byHost[host]
}

func trialResults(reported []peer.TrialResult) (all []recovery.TrialResult) {
	for _, r := range reported {
		all = append(all, recovery.TrialResult(r))
	}
	return all
}
