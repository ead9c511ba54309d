package master

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

// OutageEvidence returns what the master of a term knows about the beginnings of outages.
func (rn *Reconciler) OutageEvidence(m *Term, now time.Time) outage.Evidence {
	e := outage.Evidence{Seen: &rn.d.Evidence.LastAlive, MasterSince: m.Since}
	// An agent that has only just started takes that for the start of the cluster, until the others have reported.
	if startup, _ := rn.d.Evidence.Startup.State(now); startup.Age.Duration() >= outage.RecogniseDelay {
		e.ClusterSince = now.Add(-startup.Age.Duration())
	}
	return e
}

// recordFailures returns the commands that update the ledger's record of outages, and of the alarms that were sent.
func (rn *Reconciler) recordFailures(m *Term) (cmds []ledger.Command) {
	now, seen := time.Now(), &rn.d.Evidence.LastAlive
	startup, _ := rn.d.Evidence.Startup.State(now)
	evidence := rn.OutageEvidence(m, now)
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		cmds = slices.Concat(outage.CorrectStartTimes(s, evidence, now), outage.CorrectEndTimes(s, seen, now), outage.Close(s, seen, now))
		if o, ok := outage.Recognise(s, seen, rn.d.Host, now.Add(-startup.Age.Duration()), now); ok {
			cmds = append(cmds, ledger.RecordClusterOutage{Outage: o})
		}
	})
	if alarms := rn.d.Notices.TakeSentAlarms(); len(alarms) > 0 {
		cmds = append(cmds, ledger.RecordSent{Alarms: alarms})
	}
	return cmds
}
