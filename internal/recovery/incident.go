package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// step opens or advances the incident of one host.
func (ih *incidentHandler) step(s *ledger.State, h *ledger.Host) {
	view, judged := ih.in.Hosts[h.ID]
	judged = judged && view.Boot == h.Boot
	trackSince(ih.troubledSince, h.ID, warrantsIncident(view.Verdict), ih.now)
	if judged {
		ih.recordShutOff(s, h, view)
	}
	in := s.Incidents[h.Incident]
	if in == nil {
		if judged && !h.ProvedDead() {
			ih.openIncident(s, h, view)
		}
		return
	}
	switch in.Step {
	case haven.StepSuspected, haven.StepConfirmed, haven.StepFencing:
		if judged {
			ih.advance(s, h, in, view)
		}
	case haven.StepProved, haven.StepPlacing, haven.StepRestarting, haven.StepClosed: // see settleAll
	}
}

// settleAll advances the incidents that have a proof. A host that came back may have several,
// because each stays open until the VMs that it freed run again.
func (ih *incidentHandler) settleAll(s *ledger.State) {
	for _, in := range s.OpenIncidents() {
		switch in.Step {
		case haven.StepProved, haven.StepPlacing, haven.StepRestarting:
			ih.settle(s, in)
		case haven.StepSuspected, haven.StepConfirmed, haven.StepFencing, haven.StepClosed:
		}
	}
}

// openIncident opens an incident if the verdict warrants one.
func (ih *incidentHandler) openIncident(s *ledger.State, h *ledger.Host, view HostView) {
	if !warrantsIncident(view.Verdict) {
		return
	}
	// It counts from the first verdict that this master saw: a new master may have
	// been the one that was cut off before, and a host that lost its storage only
	// is never suspected.
	lasted := ih.now.Sub(ih.troubledSince[h.ID])
	if !view.Verdict.Actionable() && lasted < ih.cfg.ReportAfter {
		ih.wake(ih.cfg.ReportAfter - lasted)
		return
	}
	id := ih.incidentID(s, h)
	ih.propose(ledger.OpenIncident{
		ID: id, Host: h.ID, Boot: h.Boot, Verdict: view.Verdict, SuspectedAt: ih.now.Add(-view.SuspectedFor),
		Entry: ih.entry(view.Evidence, "%s after %s of suspicion: %s", view.Verdict, round(view.SuspectedFor), view.Explanation),
	})
	ih.notice(Notice{Kind: "incident-opened", Alarm: true, Host: h.ID, Incident: id, Text: fmt.Sprintf("%s: %s", view.Verdict, view.Explanation)})
	ih.applyVerdict(s, h, &ledger.Incident{ID: id, Host: h.ID, Boot: h.Boot, Step: haven.StepSuspected, Verdict: view.Verdict}, view)
}

// warrantsIncident reports whether a verdict warrants an incident.
func warrantsIncident(v haven.Verdict) bool {
	switch v {
	case haven.VerdictHealthy, haven.VerdictUnknown, haven.VerdictStopped, haven.VerdictShutdown:
		return false
	case haven.VerdictSuspect, haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned,
		haven.VerdictAgentDown, haven.VerdictUnreachable, haven.VerdictFailed, haven.VerdictDead:
	}
	return true
}

// incidentID returns an ID that is short enough to type: day, time and host.
func (ih *incidentHandler) incidentID(s *ledger.State, h *ledger.Host) haven.IncidentID {
	base := haven.IncidentID(fmt.Sprintf("%s-%s", ih.now.UTC().Format("0102-150405"), h.ID))
	id := base
	for n := 2; s.Incidents[id] != nil; n++ {
		id = haven.IncidentID(fmt.Sprintf("%s-%d", base, n))
	}
	return id
}

// advance advances an incident that has no proof yet.
func (ih *incidentHandler) advance(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	ih.refreshWatchdogHold(in, view)
	proof, proved := ih.fencing.unrecordedProof(in.ID)
	if proved {
		ih.propose(proof)
		ih.wake(time.Millisecond)
	}
	if attempt, pending := in.Pending(); pending {
		if ih.fencing.endIfFinished(in.ID, attempt.N) {
			return
		}
		if view.Verdict == haven.VerdictDead {
			ih.proveByPower(h, in, view)
			return
		}
		if ih.proveByWatchdog(h, in, view) {
			return
		}
		// An attempt that this master did not begin was its predecessor's. Fencing
		// reads the power state first, so that beginning again repeats nothing.
		ih.begin(Fence{Incident: in.ID, N: attempt.N, Host: in.Host, Boot: in.Boot})
		return
	}
	if proved {
		return
	}
	if view.Verdict == haven.VerdictHealthy {
		ih.closeIfHealthy(h, in)
		return
	}
	if view.Verdict != in.Verdict {
		ih.propose(ledger.NoteIncident{
			ID: in.ID, Verdict: view.Verdict, Step: ih.revertedStep(in, view),
			Entry: ih.entry(view.Evidence, "now %s: %s", view.Verdict, view.Explanation),
		})
		ih.notice(Notice{Kind: "verdict-changed", Host: h.ID, Incident: in.ID, About: string(view.Verdict), Text: fmt.Sprintf("%s: %s", view.Verdict, view.Explanation)})
	}
	if ih.proveByWatchdog(h, in, view) || ih.proveByBoot(h, in, view) {
		return
	}
	if view.Verdict == haven.VerdictAgentDown && len(vmsOn(s, h)) > 0 {
		ih.inventories.handOver(s)
	}
	ih.applyVerdict(s, h, in, view)
	ih.responses.respond(s, h, in, view)
	if view.Verdict == haven.VerdictFailed && in.Step != haven.StepSuspected {
		ih.fencing.fence(s, h, in, view)
	}
}

// revertedStep returns the step to which a new verdict sets an incident back, if any. A host that
// shows activity before anything was done to it is only suspected.
func (ih *incidentHandler) revertedStep(in *ledger.Incident, view HostView) haven.Step {
	if in.Step == haven.StepConfirmed && !view.Verdict.Actionable() {
		return haven.StepSuspected
	}
	return ""
}

// applyVerdict confirms an incident whose verdict is actionable, or records what holds it.
func (ih *incidentHandler) applyVerdict(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	switch view.Verdict {
	case haven.VerdictDead:
		ih.proveByPower(h, in, view)
	case haven.VerdictFailed:
		if in.Step == haven.StepSuspected {
			ih.propose(ledger.NoteIncident{
				ID: in.ID, Step: haven.StepConfirmed, Verdict: view.Verdict,
				Entry: ih.entry(view.Evidence, "confirmed: %s", view.Explanation),
			})
			ih.wake(time.Millisecond)
		}
	default:
		if !ih.responses.ownsHold(s, h, in, view) && !keepsHold(s, in, view) {
			ih.holdIncident(in, view.Hold)
		}
	}
}

// proveByPower records that the BMC's readings prove the host off.
func (ih *incidentHandler) proveByPower(h *ledger.Host, in *ledger.Incident, view HostView) {
	if in.Step == haven.StepSuspected {
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepConfirmed, Verdict: view.Verdict})
	}
	ih.propose(ledger.ProveDead{
		ID: in.ID,
		Proof: haven.Proof{
			Kind: haven.ProofPowerOff, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now,
			Detail: view.Explanation, Evidence: view.Evidence,
		},
		Entry: ih.entry(view.Evidence, "proved dead: %s", view.Explanation), Manual: ih.cfg.ManualRelease[h.ID],
	})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: view.Explanation})
	ih.wake(time.Millisecond)
}

// proveByWatchdog records that the host's watchdog must have reset it, whatever its fence devices
// report meanwhile: the first proof wins. The host must be silent on every path, because any
// activity means that the countdown is wrong.
func (ih *incidentHandler) proveByWatchdog(h *ledger.Host, in *ledger.Incident, view HostView) bool {
	if _, proved := ih.fencing.unrecordedProof(in.ID); proved || view.Fired == nil || view.Fired.Boot != h.Boot || view.Fired.Host != h.ID || view.Verdict != haven.VerdictFailed {
		return false
	}
	if in.Step == haven.StepSuspected {
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepConfirmed, Verdict: view.Verdict})
	}
	proof := *view.Fired
	ih.propose(ledger.ProveDead{ID: in.ID, Proof: proof, Entry: ih.entry(proof.Evidence, "proved dead: %s", proof.Detail), Manual: ih.cfg.ManualRelease[in.Host]})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: proof.Detail})
	ih.wake(time.Millisecond)
	return true
}

// registerWithin is how long a rebooted host may take to register before its helper's heartbeat is
// enough to prove that the previous boot ended.
const registerWithin = time.Minute

// proveByBoot records that a host has rebooted although its agent does not start: its helper sends
// heartbeats from another boot. Otherwise every VM in the cluster would wait for a report that
// never comes (P7). The VMs that the helper lists still wait.
func (ih *incidentHandler) proveByBoot(h *ledger.Host, in *ledger.Incident, view HostView) bool {
	b := view.Beat
	if view.Connected || !b.Complete || !h.Unregistered(b.Boot) {
		delete(ih.rebootedSince, h.ID)
		return false
	}
	if ih.rebootedSince[h.ID].IsZero() {
		ih.rebootedSince[h.ID] = ih.now
	}
	if left := registerWithin - ih.now.Sub(ih.rebootedSince[h.ID]); left > 0 {
		ih.wake(left)
		return false
	}
	proof := haven.Proof{Kind: haven.ProofReboot, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now, Detail: fmt.Sprintf("it runs in boot %s, says its helper; its agent does not register", b.Boot), Evidence: view.Evidence}
	ih.propose(ledger.ProveDead{ID: in.ID, Proof: proof, Entry: ih.entry(proof.Evidence, "proved: boot %s is over: %s", h.Boot, proof.Detail)})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: proof.Detail + ": look at havend there"})
	ih.wake(time.Millisecond)
	return true
}

// closeIfHealthy closes the incident of a host that has been healthy for long enough.
func (ih *incidentHandler) closeIfHealthy(h *ledger.Host, in *ledger.Incident) {
	if left := ih.cfg.ReturnAfter - ih.now.Sub(ih.healthySince[h.ID]); left > 0 {
		ih.wake(left)
		return
	}
	outcome := "host is healthy again"
	if len(in.Attempts) > 0 {
		outcome = "host is healthy again; fencing was given up"
	}
	ih.propose(ledger.CloseIncident{ID: in.ID, Outcome: outcome, Entry: ih.entry(nil, "closed: %s", outcome)})
	ih.notice(Notice{Kind: "incident-closed", Host: h.ID, Incident: in.ID, Text: outcome})
}

// holdIncident records why an incident cannot advance, once for each reason.
func (sc *stepContext) holdIncident(in *ledger.Incident, hold haven.Hold) {
	if in.Hold.Reason == hold.Reason {
		return
	}
	if hold.Reason != "" {
		hold.Since = sc.now
	}
	note := ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: sc.entry(nil, "")}
	if hold.Reason != "" {
		note.Entry = sc.entry(nil, "held, %s: %s", hold.Reason, hold.Detail)
		sc.notice(Notice{Kind: "held", Alarm: true, Host: in.Host, Incident: in.ID, About: hold.Reason, Text: hold.Reason + ": " + hold.Detail})
	}
	sc.propose(note)
}

// endAttempt records the end of a fence attempt.
func (fc *fencer) endAttempt(e ledger.EndFence) {
	fc.propose(e)
	fc.wake(time.Millisecond)
}

// fence decides a power-off, unless something forbids it.
func (fc *fencer) fence(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	if hold := fc.fenceHold(s, h, in, view); hold.Reason != "" {
		fc.holdIncident(in, hold)
		if hold.Reason == haven.HoldActionNone && h.Role != haven.RoleWitness {
			fc.blink(in)
		}
		return
	}
	if r, ok := fc.fenceBackoff[in.ID]; ok && fc.now.Before(r.after) {
		fc.wake(r.after.Sub(fc.now))
		return
	}
	fc.propose(ledger.BeginFence{ID: in.ID, Attempt: ledger.FenceAttempt{
		N: in.NextAttempt(), Action: haven.ActionOff, Term: fc.in.Term, By: fc.in.Self, BegunAt: fc.now,
	}, Manual: fc.cfg.ManualRelease[h.ID]})
	fc.notice(Notice{Kind: "fencing", Alarm: true, Host: h.ID, Incident: in.ID, About: fmt.Sprint(in.NextAttempt()), Text: "power-off decided: " + view.Explanation})
	fc.wake(time.Millisecond)
}

// fenceHold returns what forbids a power command for this host now (P6).
func (fc *fencer) fenceHold(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) haven.Hold {
	if s.Disarm != nil {
		return disarmed(s)
	}
	if h.Maintenance != nil {
		return maintenance(h)
	}
	if len(fc.in.Brakes) > 0 {
		return fc.in.Brakes[0]
	}
	if view.Hold.Reason != "" {
		return view.Hold
	}
	if view.NoFence != "" {
		return haven.Hold{Reason: haven.HoldObserver, Detail: view.NoFence}
	}
	if h.Role == haven.RoleWitness {
		return haven.Hold{Reason: haven.HoldActionNone, Detail: "it is a witness: it runs no VMs, and nothing is won by powering it off"}
	}
	switch fc.cfg.action(h.ID) {
	case haven.ActionOff, haven.ActionReboot:
	case haven.ActionBlink:
		return awaitingProof(haven.HoldActionNone, "fencing.action is blink for this host: its identify light is made to blink, and nothing else", h.ID, view)
	case haven.ActionNone, haven.ActionOn, haven.ActionStatus, haven.ActionTest:
		fallthrough
	default:
		return awaitingProof(haven.HoldActionNone, "fencing.action is none for this host", h.ID, view)
	}
	if hold := wrongDevice(h); hold.Reason != "" {
		return hold
	}
	if !fc.cfg.Devices[h.ID] {
		return awaitingProof(haven.HoldNoDevice, "no fence device is configured", h.ID, view)
	}
	return fc.limitHold(s, in, view)
}

// limitHold checks the limits on power-offs. A further attempt on a host that was already counted
// is not another power-off.
func (fc *fencer) limitHold(s *ledger.State, in *ledger.Incident, view HostView) haven.Hold {
	may, whose := fc.cfg.Cap.Allow(fc.now, fc.history(s, ""), in.ID, in.Host), ""
	if limit := fc.cfg.hostCap(in.Host); may.Allowed && limit.Count > 0 {
		may, whose = limit.Allow(fc.now, fc.history(s, in.Host), in.ID, in.Host), "of this host, "
	}
	if may.Allowed {
		return haven.Hold{}
	}
	if !may.Until.IsZero() {
		fc.wake(may.Until.Sub(fc.now))
	}
	return awaitingProof(haven.HoldCap, whose+may.Why+"; it goes on by itself when the limit allows", in.Host, view)
}

// hostCap is the limit on power-downs of one host.
func (c *Config) hostCap(host haven.HostID) fencing.Limit {
	if limit, ok := c.HostCaps[host]; ok {
		return limit
	}
	return c.HostCap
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
	for _, c := range fc.out.Commands { // decided a moment ago
		if b, ok := c.(ledger.BeginFence); ok {
			add(fencing.FenceRecord{Host: s.Incidents[b.ID].Host, Incident: b.ID, At: b.Attempt.BegunAt})
		}
	}
	return history
}

// provedFirst is how an attempt ends whose host was proved dead otherwise.
const provedFirst = "another proof came first"

// fenceDone handles the result of a fence attempt.
func (fc *fencer) fenceDone(s *ledger.State, act Fence, d Done) {
	in := s.Incidents[act.Incident]
	if in == nil || !in.Open() {
		return
	}
	detail := d.Detail
	if d.Err != nil {
		detail = d.Err.Error()
	}
	if in.Proof != nil && !proves(in, d) {
		detail = provedFirst
	}
	// An earlier master may have sent a command in an attempt that this one only resumed.
	attempt, pending := in.Pending()
	nothingSent := d.NothingSent && pending && attempt.N == act.N && attempt.Term == fc.in.Term
	fc.attemptEnds[in.ID] = ledger.EndFence{ID: in.ID, N: act.N, Proved: proves(in, d), Detail: detail, At: fc.now, NothingSent: nothingSent}
	if in.Proof != nil || fc.keepProof(s, act, d) {
		return
	}
	r := fc.fenceBackoff[in.ID]
	r.n++
	r.after = fc.now.Add(fencePause(r.n))
	fc.fenceBackoff[in.ID] = r
	hold := awaitingProof(haven.HoldFenceBlocked, fmt.Sprintf("%s; next attempt in %s", detail, fencePause(r.n)), in.Host, fc.in.Hosts[in.Host])
	hold.Since = fc.now
	fc.propose(ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: fc.entry(nil, "held, %s: %s", hold.Reason, hold.Detail)})
	fc.notice(Notice{Kind: "fence-blocked", Alarm: true, Host: in.Host, Incident: in.ID, Text: hold.Detail})
}

// proves says whether a fence brought a proof about the boot of an incident.
func proves(in *ledger.Incident, d Done) bool {
	return d.Proof != nil && d.Proof.Boot == in.Boot && d.Proof.Host == in.Host
}

// keepProof keeps the proof that a fence attempt produced, if any, until the ledger has it. A proof
// is about a boot, so it counts whichever master began the attempt.
func (fc *fencer) keepProof(s *ledger.State, act Fence, d Done) bool {
	in := s.Incidents[act.Incident]
	if in == nil || !in.Open() || in.Proof != nil || !proves(in, d) {
		return false
	}
	fc.proofs[in.ID] = ledger.ProveDead{
		ID: in.ID, Proof: *d.Proof, Entry: fc.entry(d.Proof.Evidence, "proved dead: %s", d.Proof.Detail), Manual: fc.cfg.ManualRelease[in.Host],
	}
	fc.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: in.Host, Incident: in.ID, Text: d.Proof.Detail})
	return true
}

// fencePause grows from 10 s to 5 minutes: long enough for a BMC that restarts,
// short enough for an operator who is watching.
func fencePause(n int) time.Duration {
	return min(5*time.Minute, 10*time.Second<<min(n-1, 5))
}

// settle follows the VMs of a proved incident until each runs again, and then closes it.
func (ih *incidentHandler) settle(s *ledger.State, in *ledger.Incident) {
	if attempt, pending := in.Pending(); pending {
		ih.fencing.endAfterProof(in, attempt.N)
		return
	}
	waiting, ordered, running, locked := 0, 0, 0, 0
	for _, id := range in.VMs {
		vm := s.VMs[id]
		switch {
		case vm == nil:
		case vm.Phase == ledger.PhaseOwned:
			running++
		case vm.Incident != in.ID || vm.Desired != ledger.DesiredRunning: // it is another incident's, or nobody's
		case vm.Phase == ledger.PhaseFreed && s.PolicyOf(vm).Priority == haven.PriorityOff: // nobody starts it
		case vm.Migrating && vm.MayBeOutside(): // its hold says so; that may last, and is not about the host
		case vm.Phase == ledger.PhaseFreed:
			if waiting++; vm.Hold.Reason == haven.HoldLocked {
				locked++
			}
		default:
			ordered++
		}
	}
	switchesOn := ih.fencing.powerOn(s, in, waiting, ordered)
	switch {
	case waiting+ordered == 0 && switchesOn:
	case waiting+ordered == 0:
		outcome := fmt.Sprintf("all %d VMs run again", len(in.VMs))
		switch {
		case len(in.VMs) == 0:
			outcome = "it ran no protected VMs"
		case running < len(in.VMs):
			outcome = fmt.Sprintf("%d of %d VMs run again; the others were lost once more, given up by their users, may run outside the cluster, or are not to be started", running, len(in.VMs))
		}
		ih.propose(ledger.CloseIncident{ID: in.ID, Outcome: outcome, Entry: ih.entry(nil, "closed: %s", outcome)})
		ih.notice(Notice{Kind: "incident-closed", Host: in.Host, Incident: in.ID, Text: outcome})
	case waiting > 0 && waiting == locked && in.Step == haven.StepRestarting: // two lines for each retry would flood the timeline
	case waiting > 0 && in.Step != haven.StepPlacing:
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepPlacing, Entry: ih.entry(nil, "%d VMs want a host", waiting)})
	case waiting == 0 && in.Step != haven.StepRestarting:
		ih.propose(ledger.NoteIncident{ID: in.ID, Step: haven.StepRestarting, Entry: ih.entry(nil, "%d VMs are being started", ordered)})
	}
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
