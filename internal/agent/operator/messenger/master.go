package messenger

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/messages"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery/outage"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// learnsFor is how long a new master needs to hear the hosts and read their fence devices.
	learnsFor = 3 * time.Second
	// startsFor is how long the cluster must have been up for the status to show an outage of all hosts, and its missing mounts.
	startsFor = outage.RecogniseDelay + 5*time.Second
	// minPause limits the readings while the ledger changes all the time.
	minPause = 100 * time.Millisecond
	// commitTimeout bounds the commit of a record. It is tried again in the next round.
	commitTimeout = 5 * time.Second
	// maxUndelivered is how many messages wait for their delivery before the oldest is recorded without it.
	maxUndelivered = 256
)

// term is the messenger's state in one term as the master.
type term struct {
	*Messenger
	since        time.Time
	conversation *messages.Conversation
	// undelivered are the messages that are still queued, oldest first. Each is recorded in the ledger when it has
	// left the queues. If this master fails before then, the next one sends it.
	undelivered []delivery
	// announced has the IDs of the events about cluster outages that this master has sent.
	announced map[string]bool
}

type delivery struct {
	id     string
	record []ledger.Command
}

// RunAsMaster is the master's task that reports the changes of the cluster's status.
func (ms *Messenger) RunAsMaster(ctx context.Context, m *master.Term) {
	t := &term{Messenger: ms, since: m.Since, conversation: messages.New(ms.records()), announced: map[string]bool{}}
	for ctx.Err() == nil {
		changed, begun := ms.d.Ledger.Changed(), time.Now()
		cmds := t.round(begun)
		pause := max(minPause, pauseFactor*time.Since(begun))
		t.record(ctx, cmds)
		sleep.For(ctx, pause)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(interval - pause):
		}
	}
}

// round sends what is due. It returns the commands that can be committed at once.
func (t *term) round(now time.Time) (cmds []ledger.Command) {
	startup, _ := t.d.Evidence.Startup.State(now)
	if startup.Age.Duration() < startsFor {
		return nil
	}
	cmds = t.announceOutages()
	forPeople := t.d.Notices.HasBriefTarget()
	toReport := map[string][]ledger.Command{}
	t.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, f := range outage.Unreported(s) {
			if f.Silent || !forPeople {
				cmds = append(cmds, f.MarkReported...)
			} else {
				toReport[f.ID] = f.MarkReported
			}
		}
	})
	if forPeople {
		t.report(now, toReport)
	}
	return cmds
}

// report sends people the message that is due. toReport has the commands that mark each failure as reported.
func (t *term) report(now time.Time, toReport map[string][]ledger.Command) {
	in := messages.Input{Learning: now.Sub(t.since) < learnsFor, RemindEvery: t.d.Config.Current().Notify.RemindEvery}
	if len(toReport) > 0 {
		in.Failures = t.d.Views.FailureSummaries()
		maps.DeleteFunc(in.Failures, func(id string, _ client.Summary) bool { return toReport[id] == nil }) // It has only just ended.
	}
	if in.Status = t.d.Views.FullStatus(); in.Status.Stale {
		return
	}
	m, due := t.conversation.Step(now, in)
	if !due {
		return
	}
	if m.Event.Kind != "" {
		m.Event.VMName = t.d.Notices.VMName(m.Event.VM)
		t.d.Notices.Notify(m.Event)
	}
	d := delivery{id: m.Event.ID, record: []ledger.Command{ledger.RecordSent{Alarms: encodeRecords(m.Records)}}}
	for _, id := range m.Failures {
		d.record = append(d.record, toReport[id]...)
	}
	t.undelivered = append(t.undelivered, d)
}

// record commits cmds, and the records of the messages that have left the queues.
func (t *term) record(ctx context.Context, cmds []ledger.Command) {
	done := 0
	for i, d := range t.undelivered {
		if len(t.undelivered)-i <= maxUndelivered && t.d.Notices.Waiting(d.id) {
			break
		}
		cmds, done = append(cmds, d.record...), i+1
	}
	if len(cmds) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if _, err := t.d.Consensus.Commit(ctx, cmds...); err == nil {
		t.undelivered = slices.Delete(t.undelivered, 0, done)
	}
}

// announceOutages reports the beginning and the end of an outage of the whole cluster to the targets that want all
// events. It returns the commands that record a beginning.
func (t *term) announceOutages() (cmds []ledger.Command) {
	var unreported []ledger.ClusterOutage
	t.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		unreported = slices.DeleteFunc(slices.Clone(s.ClusterOutages), func(c ledger.ClusterOutage) bool { return c.Due == ledger.DueNothing })
	})
	if len(unreported) == 0 {
		clear(t.announced)
	}
	for _, c := range unreported {
		if c.Due > ledger.DueEnd {
			t.announce(notify.Event{Kind: notify.KindClusterOutage}, c.ID)
			cmds = append(cmds, ledger.RecordSent{Incident: c.ID, Due: ledger.DueEnd})
		}
		if !c.ClosedAt.IsZero() {
			t.announce(notify.Event{Kind: notify.KindClusterBack, Resolves: notify.Critical}, c.ID)
		}
	}
	return cmds
}

func (t *term) announce(e notify.Event, id haven.IncidentID) {
	if e.ID = notify.NewID(e.Kind, string(id)); t.announced[e.ID] {
		return
	}
	if in, err := t.d.Views.Incident(id); err == nil {
		e.Incident, e.Text, e.Audience = id, in.Summary.Happened+" "+in.Summary.Affected, notify.OnlyDetailed
		t.d.Notices.Notify(e)
		t.announced[e.ID] = true
	}
}
