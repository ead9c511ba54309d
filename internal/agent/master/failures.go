package master

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

// recordFailures returns the commands that update the ledger's record of outages, and of the alarms that were sent.
func (rn *Reconciler) recordFailures() (cmds []ledger.Command) {
	now, seen := time.Now(), &rn.d.Evidence.LastAlive
	startup, _ := rn.d.Evidence.Startup.State(now)
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		cmds = slices.Concat(outage.CorrectStartTimes(s, seen, now), outage.CorrectEndTimes(s, seen, now), outage.Close(s, seen, now))
		if o, ok := outage.Recognise(s, seen, rn.d.Host, now.Add(-startup.Age.Duration()), now); ok {
			cmds = append(cmds, ledger.RecordClusterOutage{Outage: o})
		}
	})
	if alarms := rn.d.Notices.TakeSentAlarms(); len(alarms) > 0 {
		cmds = append(cmds, ledger.RecordSent{Alarms: alarms})
	}
	return cmds
}
