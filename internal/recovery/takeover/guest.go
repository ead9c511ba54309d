package takeover

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// maxFailures is how many recovery calls for one guest may be refused or fail. The pause after
	// each doubles, from failurePause.
	maxFailures  = 4
	failurePause = 10 * time.Second
	// maxLost is how many recovery calls for one guest may get no reply and have no visible effect.
	maxLost = 8
	// maxAccepted limits the accepted calls for one guest, in case the manager keeps asking for further steps.
	maxAccepted = 12
	// If the manager does not finish a guest's recovery, the incident gets a hold after stuckAfter, and Haven abandons
	// the guest after abandonAfter. The recovery call is never sent again.
	stuckAfter   = 5 * time.Minute
	abandonAfter = 30 * time.Minute
	// After quickFor, a guest is read only every slowPoll.
	quickFor = 30 * time.Second
	slowPoll = 3 * time.Second
)

// guest combines the ledger's record of a guest with its failed host, its takeover and its in-memory state. It is
// valid for one step.
type guest struct {
	*ledger.ManagedGuest
	host     *ledger.Host
	takeover *ledger.Takeover
	key      Key
	tr       *track
}

// recoverGuests follows the guests that the manager is working on, and begins with others, by priority, while one
// of the platform.parallel slots is free. Members of one server group are recovered one at a time, because the
// affinity checks of the manager's scheduler would otherwise race.
func (m *Machine) recoverGuests(s *ledger.State) {
	var queue []guest
	active, groups := 0, map[string]bool{}
	run := func(g guest) {
		active, g.tr.holdsSlot = active+1, true
		for _, id := range g.Groups {
			groups[id] = true
		}
		m.stepGuest(s, g)
	}
	for _, g := range m.pendingGuests(s) {
		hold := Objection(s, g.takeover.Incident, m.in.Hosts[g.host.ID], m.in.Now)
		switch {
		case !g.tr.idle() || (g.Call.InEffect() && m.usesSameManager(g.host)):
			run(g)
		case !m.usesSameManager(g.host):
			m.abandon(g, "the cloud manager was taken out of the configuration")
		case !s.AllowsTakeover(g.takeover.Incident):
			m.leaveOnHost(g)
		case !g.takeover.Down:
		case hold.Reason != "":
			m.noteHold(g.takeover.Incident, hold.Reason, "%s", hold.Detail)
		case g.tr.holdsSlot:
			run(g)
		case g.tr.yielded:
			if m.explain(g); m.reached(g.tr.notBefore) {
				queue = append(queue, g)
			}
		case g.Failures == 0 || m.reached(g.tr.notBefore):
			queue = append(queue, g)
		default:
			m.noteHold(g.takeover.Incident, haven.HoldPlatform, "%s of %s failed: %s; Haven retries", g.Call.Step, g.Name, g.Call.Detail)
		}
	}
	slices.SortStableFunc(queue, func(a, b guest) int {
		return cmp.Or(m.queueSortKey(a).Compare(m.queueSortKey(b)), Compare(a.ManagedGuest, b.ManagedGuest))
	})
	for _, g := range queue {
		if active < m.cfg().Parallel && !slices.ContainsFunc(g.Groups, func(id string) bool { return groups[id] }) {
			if !g.tr.yielded {
				g.tr.since = m.in.Now
			}
			run(g)
		}
	}
}

// queueSortKey returns the primary sort key of a guest in the queue; priorities only break ties. Guests that have given up
// their slot come after the others. Once they have waited for quickFor, they are sorted by when their next read is
// due, so that polling one of them cannot starve the rest.
func (m *Machine) queueSortKey(g guest) time.Time {
	switch {
	case !g.tr.yielded:
		return time.Time{}
	case m.in.Now.Sub(g.tr.since) < quickFor:
		return m.began
	}
	return g.tr.notBefore
}

// pendingGuests returns the guests that have no result yet. If a guest's recovery has just failed, it also frees
// that guest's slot and starts the pause before the retry.
func (m *Machine) pendingGuests(s *ledger.State) (all []guest) {
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		t := h.Takeover()
		for i := 0; t != nil && i < len(t.Guests); i++ {
			if t.Guests[i].Result != ledger.GuestPending {
				continue
			}
			g := guest{ManagedGuest: &t.Guests[i], host: h, takeover: t, key: Key{Host: id, Guest: t.Guests[i].ID}}
			g.tr = m.track(g.key)
			m.noteCall(g.tr, g.Call)
			if g.tr.failures != g.Failures && !g.Call.InEffect() && g.Failures < maxFailures {
				g.tr.failures, g.tr.holdsSlot = g.Failures, false
				m.pause(g.tr, failurePause<<max(g.Failures-1, 0))
			}
			all = append(all, g)
		}
	}
	return all
}

// stepGuest reads a guest's state, and acts on the answer.
func (m *Machine) stepGuest(s *ledger.State, g guest) {
	switch {
	case g.tr.answer == nil:
		m.read(g.tr, Read{Key: g.key, Name: g.takeover.Name, OfGuest: asListed(g.ManagedGuest), Job: g.Call.Job})
	case g.Call.Open():
		m.resolve(g, g.tr.answer.Progress)
	default:
		g.tr.waitsFor, g.tr.busyWith = "", ""
		m.advance(s, g, g.tr.answer.Progress)
	}
	m.explain(g)
}

// explain gives the incident a hold that says why a guest's recovery is not advancing, if that is the case.
func (m *Machine) explain(g guest) {
	unanswered := g.Call.Open() && g.tr.sending == nil && g.tr.outcome == nil
	stuck := g.tr.stalled || !g.Call.InEffect()
	switch why := m.requestProblem(g.tr); {
	case unanswered && (why != "" || m.reached(g.tr.callSeen.Add(slowAfter))):
		m.noteHold(g.takeover.Incident, haven.HoldPlatform, "%s of %s got no reply, and is repeated only once it can no longer arrive%s", g.Call.Step, g.Name, suffix(why))
	case why != "":
		m.noteHold(g.takeover.Incident, haven.HoldPlatform, "%s", why)
	case g.tr.waitsFor != "":
		m.noteHold(g.takeover.Incident, haven.HoldMaybeElsewhere, "%s", g.tr.waitsFor)
	case g.tr.busyWith != "" && stuck && m.reached(g.tr.since.Add(slowAfter)):
		m.noteHold(g.takeover.Incident, haven.HoldPlatform, "guest %s cannot be recovered yet: %s", g.Name, g.tr.busyWith)
	case m.reached(g.tr.since.Add(stuckAfter)):
		m.noteHold(g.takeover.Incident, haven.HoldPlatform, "%s has worked on %s for more than %s%s", g.takeover.Manager.Title(), g.Name, plain.Duration(stuckAfter), suffix(g.tr.busyWith))
	}
}

func suffix(why string) string {
	if why == "" {
		return ""
	}
	return ": " + why
}

// resolve decides from the guest's state p whether a call that got no reply has reached the manager. The call
// counts as lost only if the read began after the last moment at which the call could arrive; see arrivedBy.
func (m *Machine) resolve(g guest, p vmrestart.Progress) {
	end := ledger.EndPlatformCall{Host: g.host.ID, N: g.Call.N}
	switch {
	case clip(p.Attempt) != g.Call.PreviousAttempt, p.Phase == vmrestart.PhaseDone, p.Phase == vmrestart.PhaseGone:
		end.State, end.Entry = ledger.CallAccepted, m.entry("%s of %s has arrived, without a reply", g.Call.Step, g.Name)
		end.Job = clip(p.Job)
	case g.tr.began.Before(g.tr.arrivedBy(g.Call)):
		m.pause(g.tr, 2*poll)
		return
	default:
		end.State, end.Entry = ledger.CallDropped, m.entry("%s of %s has left no trace%s", g.Call.Step, g.Name, suffix(g.tr.problem))
		g.tr.lost, g.tr.lostWhy = g.tr.lost+1, cmp.Or(g.tr.problem, g.tr.lostWhy)
		g.tr.holdsSlot, g.tr.yielded = false, true
	}
	g.tr.tookEffect()
	m.propose(end)
}

// advance acts on the state of a guest that has no call on its way.
func (m *Machine) advance(s *ledger.State, g guest, p vmrestart.Progress) {
	accepted := g.Call.State == ledger.CallAccepted
	failed, repeats := p.Phase == vmrestart.PhaseFailed, string(p.Next) == g.Call.Step
	// A read may lag behind the call, and still show the attempt before it.
	showsJob := g.Call.Job != "" && (failed || p.Job == g.Call.Job)
	current := showsJob || clip(p.Attempt) != g.Call.PreviousAttempt
	hadNoEffect := accepted && (failed || repeats)
	triedEnough := g.Failures >= maxFailures || g.tr.accepted >= maxAccepted || g.tr.lost >= maxLost
	switch {
	case m.leftToManager(g, p):
		m.schedulePoll(g)
	case m.settleIfMoved(g, p):
	case p.Reconnected && g.host.Boot != g.takeover.Boot && m.has(g.host.ID, g.VM).Suggested(): // The manager has started it on its old host, which is back.
		m.recordResult(g, ledger.GuestResumed, "", "it runs on "+g.takeover.Name+" again")
	case p.Reconnected && g.host.Boot != g.takeover.Boot:
		m.leaveOnHost(g)
	case p.Phase == vmrestart.PhaseWorking, !failed && p.Next == "", hadNoEffect && !current:
		g.tr.busyWith, g.tr.stalled = clip(p.Detail), p.Stalled
		m.schedulePoll(g)
	case hadNoEffect:
		detail := cmp.Or(clip(p.Detail), "it is still on the failed host")
		m.propose(ledger.EndPlatformCall{
			Host: g.host.ID, N: g.Call.N, State: ledger.CallFailed, Detail: detail, Entry: m.entry("%s of %s failed: %s", g.Call.Step, g.Name, detail),
		})
	case p.Next == "" || triedEnough:
		result := ledger.GuestFailed
		if g.Stopped {
			result = ledger.GuestAbandoned
		}
		m.recordResult(g, result, "", cmp.Or(clip(p.Detail), g.Call.Detail, g.tr.lostWhy, "the calls had no effect"))
	case !s.AllowsTakeover(g.takeover.Incident) && p.Host != "" && p.Host != g.takeover.Name:
		m.abandon(g, fmt.Sprintf("it is on %s, and still needs the step %s", clip(p.Host), p.Next))
	case !s.AllowsTakeover(g.takeover.Incident):
		m.leaveOnHost(g)
	default:
		m.recover(s, g, p)
	}
}

func (m *Machine) recover(s *ledger.State, g guest, p vmrestart.Progress) {
	if hold := Objection(s, g.takeover.Incident, m.in.Hosts[g.host.ID], m.in.Now); hold.Reason != "" {
		m.noteHold(g.takeover.Incident, hold.Reason, "%s", hold.Detail)
		m.pause(g.tr, 2*poll)
		return
	}
	if (p.Host == "" || p.Host == g.takeover.Name) && m.stays(s, g, p) {
		return
	}
	record := ledger.BeginPlatformCall{
		Purpose: ledger.PurposeRecover, Guest: g.ID, After: g.Call.N, Call: ledger.PlatformCall{PreviousAttempt: clip(p.Attempt)},
	}
	if g.Call.State != ledger.CallDropped || g.Call.Detail == "" { // Calls that are rate-limited would flood the timeline.
		record.Entry = m.entry("asking %s to recover %s: %s", g.takeover.Manager.Title(), g.Name, p.Next)
	}
	g.tr.since, g.tr.yielded = m.in.Now, false
	m.send(g.tr, g.host, Send{Key: g.key, Record: record, Call: vmrestart.Call{Step: p.Next, Host: g.takeover.Name, Guest: *asListed(g.ManagedGuest)}})
}

// ownerStopped is the reason for excluding a guest that was stopped after it was listed.
const ownerStopped = "its owner has stopped it since the failure"

// stays reports whether a guest must not be moved off its host now. If so, it records the guest's final result, or
// schedules another read.
func (m *Machine) stays(s *ledger.State, g guest, p vmrestart.Progress) bool {
	now, other := replan(m.cfg(), g.ManagedGuest, s.Incidents[g.takeover.Incident].Proof.Kind), m.lastSeenOn(g)
	silent := m.unconfirmed(g.VM, g.host.ID)
	switch {
	case now.Result != ledger.GuestPending:
		m.recordResult(g, now.Result, "", now.Detail)
	case p.OwnerStopped:
		m.recordResult(g, ledger.GuestExcluded, "", ownerStopped)
	case other != "":
		g.tr.waitsFor = fmt.Sprintf("%s is present on host %s, although %s has it on %s", g.Name, other, g.takeover.Manager.Title(), g.takeover.Name)
		m.schedulePoll(g)
	case silent != "":
		if m.reached(g.tr.since.Add(reportWait)) {
			g.tr.waitsFor = unconfirmedHold(g, silent)
		}
		m.schedulePoll(g)
	default:
		return false
	}
	return true
}

// schedulePoll schedules the next read of a guest that the manager is busy with, or abandons the guest after
// abandonAfter. If no call of Haven's is in effect, the guest gives up its slot meanwhile. A system guest keeps
// its slot for quickFor, because the other guests depend on it.
func (m *Machine) schedulePoll(g guest) {
	g.tr.tookEffect()
	age := m.in.Now.Sub(g.tr.since)
	if !g.Call.InEffect() && (!g.System || age >= quickFor) {
		g.tr.holdsSlot, g.tr.yielded = false, true
	}
	switch {
	case age >= abandonAfter:
		m.abandon(g, fmt.Sprintf("%s has not finished its recovery in %s%s", g.takeover.Manager.Title(), plain.Duration(abandonAfter), suffix(cmp.Or(g.tr.waitsFor, g.tr.busyWith))))
	case age >= quickFor:
		m.pause(g.tr, slowPoll)
	default:
		m.pause(g.tr, poll)
	}
}

// settleIfMoved records the result of a guest that has left its host, and reports whether it has.
func (m *Machine) settleIfMoved(g guest, p vmrestart.Progress) bool {
	switch {
	case p.Phase == vmrestart.PhaseGone:
		m.recordResult(g, ledger.GuestDeleted, "", "it no longer exists")
	case p.Phase == vmrestart.PhaseDone && p.Stopped:
		m.recordResult(g, ledger.GuestRecovered, clip(p.Host), "it is stopped on "+cmp.Or(clip(p.Host), "another host"))
	case p.Phase == vmrestart.PhaseDone:
		m.recordResult(g, ledger.GuestRecovered, clip(p.Host), "it runs on "+cmp.Or(clip(p.Host), "another host"))
	default:
		return false
	}
	return true
}

func (m *Machine) leaveOnHost(g guest) {
	m.recordResult(g, staysResult(g.ManagedGuest), "", "its host has booted again, or is no longer confirmed off")
}

func (m *Machine) abandon(g guest, why string) {
	if g.Call.Open() {
		m.propose(ledger.EndPlatformCall{Host: g.host.ID, N: g.Call.N, State: ledger.CallAccepted, Detail: "not followed"})
	}
	m.recordResult(g, ledger.GuestAbandoned, "", why)
}

// recordResult records and announces the result of a guest.
func (m *Machine) recordResult(g guest, result ledger.GuestResult, to, detail string) {
	m.propose(ledger.SettleGuest{
		Host: g.host.ID, ID: g.takeover.Incident, Guest: g.ID, Result: result, To: to, Detail: detail, Entry: m.entry("guest %s: %s%s", g.Name, result, suffix(detail)),
	})
	m.announce(g.host.ID, g.takeover.Incident, g.ManagedGuest, result, detail)
}

func (m *Machine) announce(host haven.HostID, id haven.IncidentID, g *ledger.ManagedGuest, result ledger.GuestResult, detail string) {
	n := recovery.Notice{Kind: "vm-started", Host: host, VM: g.VM, Incident: id, DedupKey: string(result), Text: fmt.Sprintf("%s: %s%s", g.Name, result, suffix(detail))}
	n.Title = fmt.Sprintf("%s: %s", g.Name, result)
	switch result {
	case ledger.GuestRecovered, ledger.GuestResumed:
	case ledger.GuestNotMoved, ledger.GuestFailed:
		n.Kind = "vm-failed"
		n.Alarm = true
		n.Advice = "It is started again when its host is back. To move it, use " + m.cfg().Type.Title()
	case ledger.GuestAbandoned:
		n.Kind = "vm-failed"
		n.Alarm = true
		n.Advice = "Haven does nothing more for it. Check its state in the cloud manager"
	case ledger.GuestPending, ledger.GuestDeleted, ledger.GuestExcluded:
		return
	}
	m.notice(n)
}
