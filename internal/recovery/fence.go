package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// fencer powers failed hosts off and on again, within the safety limits (rule P6 in docs/dev/safety-rules.md).
type fencer struct {
	*stepContext

	// These keep the results of actions until the ledger has them.
	attemptEnds map[haven.IncidentID]ledger.EndFence
	proofs      map[haven.IncidentID]ledger.ProveDead
	powerOnEnds map[haven.IncidentID]ledger.EndOn

	fenceBackoff   map[haven.IncidentID]backoff
	powerOnBackoff map[haven.IncidentID]backoff
	offSince       map[haven.HostID]time.Time // since when this master has known that the host is off
	lastBlink      map[haven.IncidentID]time.Time
	blinkReported  map[haven.IncidentID]bool
	watchdogWaits  map[haven.IncidentID]time.Time // since when a watchdog's proof has waited for a power-off
}

func newFencer(sc *stepContext) *fencer {
	return &fencer{
		stepContext:    sc,
		attemptEnds:    map[haven.IncidentID]ledger.EndFence{},
		proofs:         map[haven.IncidentID]ledger.ProveDead{},
		powerOnEnds:    map[haven.IncidentID]ledger.EndOn{},
		fenceBackoff:   map[haven.IncidentID]backoff{},
		powerOnBackoff: map[haven.IncidentID]backoff{},
		offSince:       map[haven.HostID]time.Time{},
		lastBlink:      map[haven.IncidentID]time.Time{},
		blinkReported:  map[haven.IncidentID]bool{},
		watchdogWaits:  map[haven.IncidentID]time.Time{},
	}
}

// awaitingProofHold returns the hold of a host that cannot be fenced, with the state of its watchdog.
func awaitingProofHold(reason, why string, view HostView) haven.Hold {
	watchdog := cmp.Or(view.Watchdog, "its watchdog is not armed")
	return haven.Hold{Reason: reason, Watchdog: watchdog, Detail: why + "; " + watchdog}
}

// provedFirst is the detail of an attempt that ends because another proof came first.
const provedFirst = "it was confirmed off in another way"

// backoff counts failed attempts, and holds the last error and the time of the next attempt.
type backoff struct {
	n     int
	after time.Time
	why   string
	// deviceRevision is the host's HostConfig.DeviceRevision when the last attempt began.
	deviceRevision uint64
	// unanswered is set if the fence devices did not answer during the last attempt. When they answer again, the next
	// attempt begins early and retriedEarly is set. That happens only once, so that a device that comes and goes is not
	// flooded with requests.
	unanswered, retriedEarly bool
}

// fence proposes a new attempt to power a failed host off. If something forbids that, it records the hold instead.
func (fc *fencer) fence(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	hold := fc.powerOffHold(s, h, in, view)
	if fc.leftToCut(s, h, in, view, hold) {
		return
	}
	if cannotFence := hold.Reason == haven.HoldNoDevice || hold.Reason == haven.HoldIdentity; cannotFence && fc.leaseSuffices(s, h, in, view) {
		fc.holdIncident(in, fc.leaseHold(s, h, in, view))
		return
	}
	if hold.Reason != "" {
		fc.holdIncident(in, hold)
		if hold.Reason == haven.HoldActionNone && h.Role != haven.RoleWitness {
			fc.blink(in)
		}
		return
	}
	if devices := fc.cfg.Hosts[h.ID].DeviceRevision; devices != fc.fenceBackoff[in.ID].deviceRevision {
		fc.fenceBackoff[in.ID] = backoff{deviceRevision: devices} // Corrected settings are tried at once.
	}
	if r, ok := fc.fenceBackoff[in.ID]; ok && fc.now.Before(r.after) {
		if !r.unanswered || !view.DevicesAnswer || r.retriedEarly {
			fc.addTimer(Timer{Kind: TimerFenceRetry, Host: h.ID}, r.after.Sub(fc.now))
			return
		}
		r.after, r.retriedEarly = fc.now, true
		fc.fenceBackoff[in.ID] = r
	}
	fc.propose(ledger.BeginFence{ID: in.ID, Attempt: ledger.FenceAttempt{
		N: in.NextAttempt(), Action: haven.ActionOff, Term: fc.in.Term, By: fc.in.Self, BegunAt: fc.now, Unsent: true,
	}, ManualRelease: fc.cfg.Hosts[h.ID].ManualRelease})
	fc.notice(Notice{Kind: "fencing", Alarm: true, Host: h.ID, Incident: in.ID, DedupKey: fmt.Sprint(in.NextAttempt()), Text: plain.WithSubject(h.ID, "fencing started: "+view.Explanation)})
	fc.wake(time.Millisecond)
}

// powerOffHold returns what forbids or postpones the power-off of a failed host.
func (fc *fencer) powerOffHold(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) haven.Hold {
	if hold := fc.fenceHold(s, h, in, view); hold.Reason != "" {
		return hold
	}
	if hold := fc.dumpHold(h, in, view); hold.Reason != "" {
		return hold
	}
	return fc.bmcHold(in, view)
}

// fenceHold returns what forbids a power command for this host now (P6).
func (fc *fencer) fenceHold(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) haven.Hold {
	if hold := fc.policyHold(s, h, view); hold.Reason != "" {
		return hold
	}
	if hold := wrongDeviceHold(h); hold.Reason != "" {
		return hold
	}
	if !fc.cfg.Hosts[h.ID].HasFenceDevice {
		return awaitingProofHold(haven.HoldNoDevice, fc.andLease("no fence device is configured", s, h, in, view), view)
	}
	return fc.limitHold(s, in, view)
}

// policyHold returns what forbids fencing a host now, with any device.
func (fc *fencer) policyHold(s *ledger.State, h *ledger.Host, view HostView) haven.Hold {
	if s.Disarm != nil {
		return disarmedHold(s)
	}
	if s.OutOfService(h) {
		return maintenanceHold(h)
	}
	if len(fc.in.SafetyLimits) > 0 {
		return fc.in.SafetyLimits[0]
	}
	if view.Hold.Reason != "" {
		return view.Hold
	}
	if view.NoFenceReason != "" {
		return haven.Hold{Reason: haven.HoldObserver, Detail: view.NoFenceReason}
	}
	if h.Role == haven.RoleWitness {
		return haven.Hold{Reason: haven.HoldActionNone, Detail: "a witness runs no VMs, so it is not fenced"}
	}
	switch fc.cfg.action(h.ID) {
	case haven.ActionOff, haven.ActionReboot:
	case haven.ActionBlink:
		return awaitingProofHold(haven.HoldActionNone, "fencing.action is blink for this host, so Haven only blinks its identify light", view)
	case haven.ActionNone, haven.ActionOn, haven.ActionStatus, haven.ActionTest:
		fallthrough
	default:
		return awaitingProofHold(haven.HoldActionNone, "fencing.action is none for this host", view)
	}
	return haven.Hold{}
}

// limitHold checks the limits on power-offs. A further attempt on a host that was already counted
// is not another power-off.
func (fc *fencer) limitHold(s *ledger.State, in *ledger.Incident, view HostView) haven.Hold {
	may, whose := fc.cfg.PowerOffLimit.Allow(fc.now, fc.history(s, ""), in.ID, in.Host), ""
	if limit := fc.cfg.powerOffLimitOf(in.Host); may.Allowed && limit.Count > 0 {
		may, whose = limit.Allow(fc.now, fc.history(s, in.Host), in.ID, in.Host), "for this host, "
	}
	if may.Allowed {
		return haven.Hold{}
	}
	if !may.Until.IsZero() {
		fc.addTimer(Timer{Kind: TimerCap, Host: in.Host}, may.Until.Sub(fc.now))
	}
	return awaitingProofHold(haven.HoldCap, whose+may.Why+"; fencing resumes when the limit allows", view)
}

// history returns the past power-offs of one host, or of all hosts.
func (fc *fencer) history(s *ledger.State, of haven.HostID) []fencing.FenceRecord {
	history := make([]fencing.FenceRecord, 0, len(s.Fences))
	add := func(r fencing.FenceRecord) {
		if of == "" || of == r.Host {
			history = append(history, r)
		}
	}
	for _, f := range s.Fences {
		add(fencing.FenceRecord{Host: f.Host, Incident: f.Incident, At: f.At})
	}
	for _, c := range fc.out.Commands { // Include those proposed in this step.
		if b, ok := c.(ledger.BeginFence); ok {
			add(fencing.FenceRecord{Host: s.Incidents[b.ID].Host, Incident: b.ID, At: b.Attempt.BegunAt})
		}
		if b, ok := c.(ledger.BeginCut); ok {
			add(fencing.FenceRecord{Host: s.Incidents[b.ID].Host, Incident: b.ID, At: b.Entry.At})
		}
		if r, ok := c.(ledger.RevokeLease); ok {
			add(fencing.FenceRecord{Host: s.Incidents[r.ID].Host, Incident: r.ID, At: r.Entry.At})
		}
	}
	return history
}

// fenceDone handles the result of a fence attempt.
func (fc *fencer) fenceDone(s *ledger.State, act Fence, d Done) {
	in := s.Incidents[act.Incident]
	if in == nil || !in.Open() {
		return
	}
	detail := d.Detail
	if d.Err != nil {
		detail = plain.Error(d.Err)
	}
	if in.Proof != nil && !proves(in, d) {
		detail = provedFirst
	}
	// An earlier master may have sent a command in an attempt that this one only resumed.
	attempt, pending := in.PendingAttempt()
	ownAttempt := pending && attempt.N == act.N && attempt.Term == fc.in.Term
	nothingSent := d.NothingSent && ownAttempt
	fc.attemptEnds[in.ID] = ledger.EndFence{
		ID: in.ID, N: act.N, Proved: proves(in, d), Detail: detail, At: fc.now, NothingSent: nothingSent,
		StillOn: !proves(in, d) && fc.in.Hosts[in.Host].BMC.On,
	}
	if in.Proof != nil || fc.keepProof(s, act, d) {
		return
	}
	if BMCWaitLeft(fc.now, in, fc.in.Hosts[in.Host].BMC) > 0 {
		return // The attempt did not fail: it was withdrawn because the BMC has just come back; see bmcWait.
	}
	r := fc.fenceBackoff[in.ID]
	r.n++
	r.after, r.unanswered = fc.now.Add(fencePause(r.n)), !fc.in.Hosts[in.Host].DevicesAnswer
	fc.fenceBackoff[in.ID] = r
	if h := s.Hosts[in.Host]; h != nil && (fc.cutSuffices(s, h) || fc.leaseSuffices(s, h, in, fc.in.Hosts[h.ID])) {
		return // No VM waits for the power-off.
	}
	hold := awaitingProofHold(haven.HoldFenceBlocked, fmt.Sprintf("%s; next attempt in %s", detail, plain.Duration(fencePause(r.n))), fc.in.Hosts[in.Host])
	hold.Since = fc.now
	fc.propose(ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: fc.entry(nil, "recovery paused: %s", plain.HoldClause(hold))})
	fc.notice(Notice{Kind: "fence-blocked", Alarm: true, Host: in.Host, Incident: in.ID, Text: plain.WithSubject(in.Host, plain.HoldClause(hold))})
}

// keepProof keeps the proof that a fence attempt produced, if any, until the ledger has it. A proof
// is about a boot, so it counts whichever master began the attempt.
func (fc *fencer) keepProof(s *ledger.State, act Fence, d Done) bool {
	in := s.Incidents[act.Incident]
	if !needsProof(in) || !proves(in, d) {
		return false
	}
	fc.proofs[in.ID] = ledger.ProveDead{
		ID: in.ID, Proof: *d.Proof, Entry: fc.entry(d.Proof.Evidence, "confirmed off: %s", d.Proof.Detail), ManualRelease: fc.cfg.Hosts[in.Host].ManualRelease,
	}
	return true
}

// unrecordedProof returns the proof from a fence attempt that the ledger does not have yet.
func (fc *fencer) unrecordedProof(id haven.IncidentID) (ledger.ProveDead, bool) {
	proof, ok := fc.proofs[id]
	return proof, ok
}

// endIfFinished records the end of an incident's attempt number n, and returns true. It returns false if the
// result of that attempt has not arrived yet.
func (fc *fencer) endIfFinished(id haven.IncidentID, n int) bool {
	result, ok := fc.attemptEnds[id]
	if !ok || result.N != n {
		return false
	}
	fc.endAttempt(result)
	return true
}

// endAfterProof ends attempt n of an incident that has a proof, unless it is still in flight.
func (fc *fencer) endAfterProof(in *ledger.Incident, n int) {
	if _, inFlight := fc.inFlight[Fence{Host: in.Host}.Key()]; !inFlight && !fc.endIfFinished(in.ID, n) {
		fc.endAttempt(ledger.EndFence{ID: in.ID, N: n, Detail: provedFirst, At: fc.now})
	}
}

// endAttempt records the end of a fence attempt.
func (fc *fencer) endAttempt(e ledger.EndFence) {
	fc.propose(e)
	fc.wake(time.Millisecond)
}

// pruneAttempts drops the results that the ledger has, and the state of closed incidents.
func (fc *fencer) pruneAttempts(s *ledger.State) {
	for id := range fc.fenceBackoff {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(fc.fenceBackoff, id)
		}
	}
	for id := range fc.proofs {
		if !needsProof(s.Incidents[id]) {
			delete(fc.proofs, id)
		}
	}
	maps.DeleteFunc(fc.watchdogWaits, func(id haven.IncidentID, _ time.Time) bool { return !needsProof(s.Incidents[id]) })
	for id, end := range fc.attemptEnds {
		in := s.Incidents[id]
		if in == nil {
			delete(fc.attemptEnds, id)
		} else if attempt, pending := in.PendingAttempt(); !pending || attempt.N != end.N {
			delete(fc.attemptEnds, id)
		}
	}
}

// needsProof reports whether an incident is open, and has no proof yet. in may be nil.
func needsProof(in *ledger.Incident) bool {
	return in != nil && in.Open() && in.Proof == nil
}

// proves reports whether the result of a Fence has a proof for the incident's host and boot.
func proves(in *ledger.Incident, d Done) bool {
	return d.Proof != nil && d.Proof.Boot == in.Boot && d.Proof.Host == in.Host
}

// fencePause returns the pause after the nth failed attempt. It grows from 10 s to 5 minutes: long enough for a
// BMC that restarts, short enough for an operator who is watching.
func fencePause(n int) time.Duration {
	return min(5*time.Minute, 10*time.Second<<min(n-1, 5))
}
