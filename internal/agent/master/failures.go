package master

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

// recordFailures sends the outage notifications that are due, and returns the commands that update the ledger's
// record of outages. A notification is recorded as sent only after it has left the notifier's queues. If this
// master fails before then, the next master sends it.
func (rn *Reconciler) recordFailures(m *Term) (cmds []ledger.Command) {
	if rn.d.Ledger.Level() < ledger.FailuresLevel {
		return nil
	}
	now, seen := time.Now(), &rn.d.Evidence.LastAlive
	startup, _ := rn.d.Evidence.Startup.State(now)
	var due []outage.Message
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		cmds = slices.Concat(outage.CorrectStartTimes(s, seen, now), outage.CorrectEndTimes(s, seen, now), outage.Close(s, seen, now))
		if o, ok := outage.Recognise(s, seen, rn.d.Host, now.Add(-startup.Age.Duration()), now); ok {
			cmds = append(cmds, ledger.RecordClusterOutage{Outage: o})
		}
		due = outage.Messages(s, now)
	})
	if len(cmds) > 0 || startup.Age.Duration() < outage.RecogniseDelay {
		return cmds // The messages may still change.
	}
	queued := m.queuedNotices
	m.queuedNotices = map[string]bool{}
	for _, msg := range due {
		id := msg.Event.ID
		if m.queuedNotices[id] = true; id != "" && !queued[id] {
			rn.d.Notices.Notify(msg.Event)
		} else if id == "" || !rn.d.Notices.Waiting(id) {
			cmds = append(cmds, msg.MarkSent...)
		}
	}
	if alarms := rn.d.Notices.TakeSentAlarms(); len(alarms) > 0 {
		cmds = append(cmds, ledger.RecordSent{Alarms: alarms})
	}
	return cmds
}
