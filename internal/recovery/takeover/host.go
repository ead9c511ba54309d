package takeover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// poll is the pause between reads while the manager works.
	poll = 500 * time.Millisecond
	// repeatAfter is the delay before an accepted call about a host is repeated if it shows no effect. Unlike calls
	// that recover a guest, these calls are safe to repeat.
	repeatAfter = 10 * time.Second
	// returnPoll is the pause between reads of a host that is back and still marked down.
	returnPoll = 3 * time.Second
	// guestsAtOnce is how many guests one command lists, so that it fits into a log entry.
	guestsAtOnce = 100
)

// dueIncidents returns the incidents that wait for a takeover, by host, oldest first.
func (m *Machine) dueIncidents(s *ledger.State) map[haven.HostID][]*ledger.Incident {
	due := map[haven.HostID][]*ledger.Incident{}
	for _, in := range s.OpenIncidents() {
		if in.Proof == nil || in.TakeoverOutcome != "" {
			continue
		}
		if m.in.Config.PlatformName(in.Host) != "" || s.TakingOver(in) {
			due[in.Host] = append(due[in.Host], in)
		}
	}
	for _, list := range due {
		slices.SortStableFunc(list, func(a, b *ledger.Incident) int { return a.OpenedAt.Compare(b.OpenedAt) })
	}
	return due
}

// stepIncidents advances the takeovers of a host, one at a time.
func (m *Machine) stepIncidents(s *ledger.State, h *ledger.Host, due []*ledger.Incident) {
	t := h.Takeover()
	in := due[len(due)-1]
	if i := slices.IndexFunc(due, s.TakingOver); i >= 0 {
		in = due[i]
	} else if len(due) > 1 {
		m.end(due[0], "its guests are left to incident "+string(in.ID))
		return
	} else if t.Pending() {
		m.noteHold(in.ID, haven.HoldPlatform, "guests of incident %s are still being recovered", t.Incident)
		return
	}
	switch {
	case !s.TakingOver(in), !t.Down && s.AllowsTakeover(in.ID) && m.usesSameManager(h):
		m.markDown(s, h, in)
	case !t.Pending():
		m.end(in, Outcome(t))
	default:
		m.watchHostJob(h)
	}
}

func (m *Machine) end(in *ledger.Incident, outcome string) {
	m.propose(ledger.EndTakeover{ID: in.ID, Outcome: outcome, Entry: m.entry("recovery by the cloud manager ended: %s", outcome)})
}

// Outcome sums up the results of a takeover.
func Outcome(t *ledger.Takeover) string {
	if len(t.Guests) == 0 {
		return "it had no guests of " + t.Manager.Title()
	}
	count := map[ledger.GuestResult]int{}
	for i := range t.Guests {
		count[t.Guests[i].Result]++
	}
	parts := []string{fmt.Sprintf("%s recovered %d of %s", t.Manager.Title(), count[ledger.GuestRecovered], plain.Count(len(t.Guests), "guest"))}
	for _, r := range []ledger.GuestResult{
		ledger.GuestFailed, ledger.GuestNotMoved, ledger.GuestResumed, ledger.GuestExcluded, ledger.GuestDeleted, ledger.GuestAbandoned,
	} {
		if count[r] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count[r], r))
		}
	}
	return strings.Join(parts, ", ")
}

// markDown records a host's guests and has the manager mark the host down. The guests are listed before each call,
// because a manager may forget where a guest was as soon as it stops that guest.
func (m *Machine) markDown(s *ledger.State, h *ledger.Host, in *ledger.Incident) {
	key := Key{Host: h.ID}
	tr := m.track(key)
	name := m.in.Config.PlatformName(h.ID)
	listed := s.TakingOver(in)
	var last ledger.PlatformCall
	if listed {
		name, last = h.Takeover().Name, h.Platform.Call
	} else {
		tr.jobFailure, tr.deferredAt = "", time.Time{}
	}
	m.seeHostCall(tr, last)
	hold := Objection(s, in.ID, m.in.Hosts[h.ID], m.in.Now)
	if listed && hold.Reason != "" {
		m.waits[in.ID] = hold
		return
	}
	defer m.holdIfStuck(in.ID, tr)
	if tr.answer == nil {
		m.read(tr, Read{Key: key, Name: name, OfHost: true, OfGuests: true, Job: jobOf(last), Reported: m.toLookUp(s, h, in)})
		return
	}
	m.noteFailedJob(tr, h, last)
	state, allowed := tr.answer.State, s.AllowsTakeover(in.ID)
	if allowed && m.awaitsReports() {
		m.pause(tr, poll)
		return
	}
	if other := m.mistakenFor(tr.answer.Guests, h.ID); other != "" && !allowed {
		tr.answer.Guests = nil
	} else if other != "" && !listed {
		tr.problem = fmt.Sprintf("the guests that it has on %s run on host %s, so check hosts.%s.platform_name", name, other, h.ID)
		m.pause(tr, returnPoll)
		return
	}
	switch elsewhere := state.RecoversAll && m.anyElsewhere(tr.answer.Guests, h.ID); {
	case !state.RecoversAll || state.DownStep == "":
	case m.awaitsMigrations(tr, elsewhere):
		state.DownStep, state.Detail = "", "a migration has not ended yet"
	case elsewhere, tr.failedJobs >= maxHostFailures && last.Step == string(state.DownStep):
		// Skip the call that recovers all guests at once: it would also restart a guest that runs elsewhere, or it keeps
		// failing. The guests are recovered one by one instead.
		state.Down = true
	}
	m.recordGuests(s, h, in, name, tr.answer, allowed && state.Down)
	switch {
	case !allowed || hold.Reason != "":
	case state.Down:
		m.hostCallArrived(tr, h, last)
	case state.DownStep != "" && m.mayRepeat(tr, last, state.DownStep):
		record := ledger.BeginPlatformCall{Purpose: ledger.PurposeDown, Call: ledger.PlatformCall{MarksHostDown: !state.Prepares && !state.Marked}}
		if last.Step != string(state.DownStep) {
			tr.jobFailure, tr.failedJobs = "", 0
			record.Entry = m.entry("asking %s to mark %s down: %s", m.cfg().Type.Title(), name, state.DownStep)
		}
		m.send(tr, h, Send{Key: key, Record: record, Call: vmrestart.Call{Step: state.DownStep, Host: name}})
	default:
		tr.waitsFor = cmp.Or(tr.jobFailure, clip(state.Detail), "it has not carried out the call yet")
		m.pause(tr, poll)
	}
}

// holdIfStuck gives an incident a hold if requests to the manager fail, or if it is slow to mark the host down.
func (m *Machine) holdIfStuck(id haven.IncidentID, tr *track) {
	if why := m.requestProblem(tr); why != "" {
		m.noteHold(id, haven.HoldPlatform, "%s", why)
	} else if tr.waitsFor != "" && m.reached(tr.since.Add(slowAfter)) && m.reached(tr.deferredAt.Add(migrationWait+slowAfter)) {
		m.noteHold(id, haven.HoldPlatform, "%s has not marked the host down yet: %s", m.cfg().Type.Title(), tr.waitsFor)
	}
}

// seeHostCall notes the latest call about a host. If that call got no reply, it also notes until when the call may
// still reach the manager.
func (m *Machine) seeHostCall(tr *track, call ledger.PlatformCall) {
	if m.noteCall(tr, call); call.Open() && tr.idle() {
		tr.callsExpireAt = tr.arrivedBy(call)
	}
}

func (m *Machine) hostCallArrived(tr *track, h *ledger.Host, call ledger.PlatformCall) {
	if tr.tookEffect(); call.Open() {
		m.propose(ledger.EndPlatformCall{Host: h.ID, N: call.N, State: ledger.CallAccepted})
	}
}

// mayRepeat reports whether a step about a host may be sent, after the call that was sent last.
func (m *Machine) mayRepeat(tr *track, last ledger.PlatformCall, step vmrestart.Step) bool {
	taken := last.State == ledger.CallAccepted || last.State == ledger.CallFailed
	return last.Step != string(step) || !taken || m.reached(tr.callSeen.Add(repeatAfter))
}

// recordGuests records the guests that the takeover does not have yet.
func (m *Machine) recordGuests(s *ledger.State, h *ledger.Host, in *ledger.Incident, name string, answer *Result, down bool) {
	t := &ledger.Takeover{}
	if s.TakingOver(in) {
		t = h.Takeover()
	}
	var added []ledger.ManagedGuest
	for _, g := range slices.Concat(answer.Guests, unsettled(answer.Departed)) {
		if t.Guest(g.ID) == nil {
			added = append(added, Plan(m.cfg(), g, in.Proof.Kind))
		}
	}
	if down || !s.AllowsTakeover(in.ID) {
		added = append(added, m.unlisted(h, in, slices.Concat(t.Guests, added), answer.Departed)...)
	}
	if t.Incident != "" && len(added) == 0 && !down {
		return
	}
	slices.SortStableFunc(added, func(a, b ledger.ManagedGuest) int { return Compare(&a, &b) })
	if room := ledger.MaxTakeoverGuests - len(t.Guests); len(added) > room {
		m.propose(ledger.NoteIncident{ID: in.ID, Entry: m.entry("%s beyond the limit must be recovered by hand", plain.Count(len(added)-room, "guest"))})
		added = added[:room]
	}
	for i := range added {
		m.announce(h.ID, in.ID, &added[i], added[i].Result, added[i].Detail)
	}
	c := ledger.ListGuests{ID: in.ID, Manager: m.cfg().Type, Name: name}
	for len(added) > guestsAtOnce {
		c.Guests, added = added[:guestsAtOnce], added[guestsAtOnce:]
		m.propose(c)
	}
	c.Guests, c.Down = added, down
	if down {
		c.Entry = m.entry("%s has marked %s down", c.Manager.Title(), name)
	}
	m.propose(c)
}
