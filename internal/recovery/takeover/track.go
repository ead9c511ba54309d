package takeover

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// Pauses after errors of the manager.
const (
	firstPause    = time.Second
	longestPause  = 15 * time.Second
	maxRetryAfter = 5 * time.Minute
	// slowAfter is how long a request to the manager may take before the incident gets a hold.
	slowAfter = 10 * time.Second
)

// maxText limits the length of each text from the manager that is stored in the ledger.
const maxText = 255

// track is this master's in-memory state for one Key, which is a host or a guest.
type track struct {
	used  bool      // the current step has used this track; see prune
	since time.Time // when this master began to work on the key
	// busy is set while a request (a Read or a Send) is in flight. began is when the latest request started.
	busy  bool
	began time.Time
	// sending is the Send that is in flight. outcome holds its result until the ledger has recorded it.
	sending *Send
	outcome *ledger.EndPlatformCall
	// answer is a successful read. It is valid only in the step in which it arrives.
	answer *Result

	notBefore time.Time
	errors    int
	problem   string // the latest error, until a request succeeds
	// sendFailed keeps the pause growing while reads succeed and calls do not.
	sendFailed bool

	// call is the number of the latest call in the ledger, and callSeen is when this master first saw that call.
	call     uint64
	callSeen time.Time

	waitsFor string // why the latest answer allowed no call
	// busyWith is what the manager was doing with the guest at the latest answer.
	busyWith string
	stalled  bool // see [vmrestart.Progress]
	alarmed  bool // an alarm has said why the guest cannot be resumed
	// seenOn is the latest other host that had the guest, until it is known not to.
	seenOn        haven.HostID
	yielded       bool      // the guest gave up its slot, because it had to wait with no call in effect
	lost          int       // calls of this master that left no trace
	lostWhy       string    // the error of the latest lost call
	holdsSlot     bool      // the guest holds one of the parallel slots
	accepted      int       // calls of this master that the manager accepted
	failures      int       // failures of the guest that have already caused a pause
	ignored       bool      // the crashed guest is not to be restarted
	callsExpireAt time.Time // from then on, no call about the host can still arrive

	// deferredAt is when a call was first put off, to let the manager finish work of its own.
	deferredAt time.Time
	// These are about a host.
	activeAt   time.Time // when the manager's own HA was last seen working on one of its guests
	jobFailure string    // the step and error of its latest failed job
	failedJobs int       // how often the manager's job for the current step has failed
	back       hostReturn
}

func (m *Machine) track(k Key) *track {
	tr := m.tracks[k]
	if tr == nil {
		tr = &track{since: m.in.Now}
		m.tracks[k] = tr
	}
	tr.used = true
	return tr
}

// noteCall notes the ledger's latest call for the key. The call's age counts from when this master first saw it,
// because its timestamp in the ledger may come from another host's clock.
func (m *Machine) noteCall(tr *track, call ledger.PlatformCall) {
	if tr.call != call.N || tr.callSeen.IsZero() {
		tr.call, tr.callSeen = call.N, m.in.Now
	}
}

// arrivedBy returns the time after which a call without a reply can no longer take effect. It allows one timeout
// for the sender to give up, and a second one for the manager to process what it has received.
func (tr *track) arrivedBy(call ledger.PlatformCall) time.Time {
	return tr.callSeen.Add(2 * call.Timeout)
}

// tookEffect clears the error of a call that the manager turns out to have carried out.
func (tr *track) tookEffect() {
	tr.sendFailed = false
	tr.errors = 0
	tr.problem = ""
}

// idle reports whether no request is in flight for the key, and the ledger has the result of the last one.
func (tr *track) idle() bool { return !tr.busy && tr.outcome == nil }

// read starts a read, unless the key is busy or has to pause.
func (m *Machine) read(tr *track, r Read) {
	if tr.idle() && m.reached(tr.notBefore) && m.reached(m.pausedUntil) {
		tr.busy, tr.began = true, m.in.Now
		m.out.Reads = append(m.out.Reads, r)
	}
}

// pause delays the key's next read.
func (m *Machine) pause(tr *track, d time.Duration) {
	tr.notBefore = m.in.Now.Add(d)
	m.reached(tr.notBefore)
}

// send numbers a call and starts it.
func (m *Machine) send(tr *track, h *ledger.Host, s Send) {
	if !m.reached(m.pausedUntil) {
		return
	}
	if h.Platform != nil {
		m.calls[h.ID] = max(m.calls[h.ID], h.Platform.Calls)
	}
	m.calls[h.ID]++
	r, c := &s.Record, &s.Record.Call
	r.Host, r.Boot = h.ID, h.Boot
	c.N = m.calls[h.ID]
	c.Step = string(s.Call.Step)
	c.Term = m.in.Term
	c.By = m.in.Self
	c.At = m.in.Now
	c.Timeout = m.cfg().Timeout
	tr.busy = true
	tr.began = m.in.Now
	tr.sending = &s
	m.out.Sends = append(m.out.Sends, s)
}

func (m *Machine) takeResult(r Result) {
	tr := m.track(r.Key)
	sent := tr.sending
	tr.busy, tr.sending = false, nil
	limit, limited := errors.AsType[vmrestart.RateLimited](r.Err)
	switch {
	case r.Err != nil:
		tr.errors++
		tr.problem = clip(r.Err.Error())
		m.pause(tr, min(longestPause, firstPause<<min(tr.errors-1, 8)))
		if limited {
			m.pausedUntil = m.in.Now.Add(min(max(limit.After, tr.notBefore.Sub(m.in.Now)), maxRetryAfter))
		}
	case sent == nil:
		tr.answer = &r
		if !tr.sendFailed {
			tr.errors, tr.problem = 0, ""
		}
	default:
		tr.errors, tr.problem = 0, ""
	}
	if sent == nil {
		return
	}
	tr.sendFailed = r.Err != nil
	end := ledger.EndPlatformCall{Host: r.Host, N: sent.Record.Call.N, Job: clip(r.Job), Detail: tr.problem}
	switch {
	case r.Err == nil:
		end.State = ledger.CallAccepted
		tr.accepted++
	case limited || errors.Is(r.Err, vmrestart.ErrNotSent):
		end.State = ledger.CallDropped
	case errors.Is(r.Err, vmrestart.ErrRefused):
		end.State = ledger.CallRefused
		if sent.Record.Purpose == ledger.PurposeRecover {
			end.Entry = m.entry("%s of %s was refused: %s", sent.Call.Step, sent.Call.Guest.Name, tr.problem)
		}
	default:
		return // The call may or may not have arrived. A later read of the manager's state will tell.
	}
	tr.outcome = &end
}

// recordOutcomes proposes the results of calls until the ledger has them.
func (m *Machine) recordOutcomes(s *ledger.State) {
	var ends []ledger.EndPlatformCall
	for k, tr := range m.tracks {
		if tr.outcome == nil {
			continue
		}
		var call *ledger.PlatformCall
		if h := s.Hosts[k.Host]; h != nil {
			call, _ = h.Platform.FindCall(tr.outcome.N)
		}
		if call == nil || !call.Open() {
			tr.outcome = nil
			continue
		}
		ends = append(ends, *tr.outcome)
	}
	slices.SortFunc(ends, func(a, b ledger.EndPlatformCall) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.N, b.N))
	})
	for _, end := range ends {
		m.propose(end)
	}
}

// requestProblem returns what keeps the key's requests from succeeding, or "".
func (m *Machine) requestProblem(tr *track) string {
	manager := m.cfg().Type.Title()
	switch {
	case tr.problem != "":
		return fmt.Sprintf("%s: %s; Haven retries", manager, tr.problem)
	case tr.busy && m.reached(tr.began.Add(slowAfter)):
		return fmt.Sprintf("%s has not answered for more than %s", manager, plain.Duration(slowAfter))
	case !tr.busy && m.in.Now.Before(m.pausedUntil):
		return manager + " limits the rate of requests; Haven retries"
	}
	return ""
}

// prune drops unused answers, and the idle tracks that this step did not use.
func (m *Machine) prune() {
	for k, tr := range m.tracks {
		if !tr.used && tr.idle() {
			delete(m.tracks, k)
		}
		tr.used, tr.answer = false, nil
	}
}

// clip reduces a message from the manager to one line within maxText.
func clip(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
	return plain.Clip(s, maxText)
}
