package messenger

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/messages"
	"github.com/haven-ha/haven/internal/ledger"
)

// masterSpeaksWithin is how long a master that has returned needs to report what is still wrong.
const masterSpeaksWithin = 45 * time.Second

// absence is this agent's conversation about a time without a master.
type absence struct {
	conversation *messages.Conversation
	sent         []string // the IDs of the messages that may still be queued
	received     bool     // whether somebody may have received one
	lastSentAt   time.Time
	masterSince  time.Time
	unsaved      string // the ID of the latest message, until the conversation is saved with it
}

// absences are the conversations that this agent has to end.
type absences struct {
	current *absence
	// earlier is the one that an earlier run of the agent left open. It is ended but never continued, because
	// other hosts may have sent messages since.
	earlier *absence
	// ended has been concluded, but its last message may still be queued.
	ended *absence
}

// RunWithoutMaster reports this host's own status while it has no master, until ctx ends.
func (ms *Messenger) RunWithoutMaster(ctx context.Context) {
	wait := newBootWait(time.Now())
	open := absences{earlier: ms.loadAbsence()}
	master.Repeat(ctx, interval, func() time.Duration {
		leader, found := ms.d.Consensus.Master()
		speaks := !found && ms.d.Notices.HasBriefTarget() && ms.speaksForItsSide(wait.started)
		if speaks && wait.lasts(time.Now()) {
			ms.askForStarts(ctx, wait)
		}
		now := time.Now()
		switch {
		case found:
			wait.hadMaster = true
			if a := cmp.Or(open.current, open.earlier); a != nil && ms.conclude(now, a, leader) {
				open.end(a)
			}
		case speaks:
			a := open.resume()
			switch st := ms.d.Views.FullStatus(); {
			case !st.Stale:
			case wait.lasts(now):
				a.conversation.Watch(now, st)
			default:
				ms.step(now, a, st)
			}
		}
		ms.saveDelivered(&open)
		return pauseFactor * time.Since(now)
	})
}

// resume returns the conversation for a time without a master, and restarts every wait for a master's message.
func (open *absences) resume() *absence {
	if open.current == nil {
		open.current = &absence{conversation: messages.New(nil)}
	}
	open.current.masterSince = time.Time{}
	if open.earlier != nil {
		open.earlier.masterSince = time.Time{}
	}
	return open.current
}

// end drops a concluded conversation. If people received any of it, it has replaced the earlier one.
func (open *absences) end(a *absence) {
	open.current = nil
	if a.received {
		open.earlier, open.ended = nil, a
	}
}

// saveDelivered saves a conversation once somebody has received its latest message, and deletes it once its end
// has been delivered or given up.
func (ms *Messenger) saveDelivered(open *absences) {
	if a := open.ended; a != nil && (ms.d.Notices.Received(a.unsaved) || !ms.d.Notices.Waiting(a.unsaved)) {
		ms.saveLater(nil)
		open.ended = nil
	}
	if a := open.current; a != nil && a.unsaved != "" && ms.d.Notices.Received(a.unsaved) {
		ms.saveLater(a.conversation.Records())
		a.unsaved, a.received, open.ended = "", true, nil
	}
}

// speaksForItsSide reports whether this agent is the one that reports for the hosts that it reaches. Nobody does
// while the cluster shuts down, because the quorum is then meant to end. started is when this agent started.
func (ms *Messenger) speaksForItsSide(started time.Time) bool {
	voters := ms.d.Planner.ReachableVoters()
	return !ms.shutdownBeganAfter(started) && (len(voters) == 0 || voters[0] == ms.d.Host)
}

// shutdownBeganAfter reports whether a cluster shutdown is in progress that began after t.
func (ms *Messenger) shutdownBeganAfter(t time.Time) (began bool) {
	ms.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { began = s.Shutdown.Active() && s.Shutdown.At.After(t) })
	return began
}

// maxRemembered is how many of its latest messages an agent can withdraw.
const maxRemembered = 32

func (ms *Messenger) step(now time.Time, a *absence, st client.Status) (sent bool) {
	m, due := a.conversation.Step(now, messages.Input{Status: st, RemindEvery: ms.d.Config.Current().Notify.RemindEvery})
	if !due || m.Event.Kind == "" {
		return false
	}
	// No ledger remembers this conversation, so only the time makes an ID a new one.
	m.Event.ID += now.UTC().Format("/20060102T150405Z")
	ms.d.Notices.Notify(m.Event)
	a.sent, a.lastSentAt = append(a.sent[max(0, len(a.sent)-maxRemembered+1):], m.Event.ID), now
	a.unsaved = m.Event.ID
	return true
}

// conclude ends the conversation once there is a master again, and reports whether it has. Messages that nobody could
// receive meanwhile are dropped. If the master has sent one since, people already know more than this host could say.
func (ms *Messenger) conclude(now time.Time, a *absence, leader haven.HostID) (done bool) {
	if a.masterSince.IsZero() {
		a.masterSince = now
	}
	for _, id := range a.sent {
		a.received = ms.d.Notices.Withdraw(id) || a.received
	}
	a.sent = nil
	records := ms.records()
	if !a.received || slices.ContainsFunc(records, func(r messages.Record) bool { return r.At.After(a.lastSentAt) }) {
		return true
	}
	over := client.Status{Sentence: fmt.Sprintf("%s has a master again, which is %s.", ms.d.Host, leader) + messages.StillDown(records)}
	// A cluster shutdown ends the wait, because this host may then be off for long.
	if now.Sub(a.masterSince) < masterSpeaksWithin && !ms.shutdownBeganAfter(a.lastSentAt) {
		a.conversation.Watch(now, over)
		return false
	}
	return ms.step(now, a, over)
}
