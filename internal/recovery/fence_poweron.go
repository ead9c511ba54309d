package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// PowerOn switches a host on that was powered off.
type PowerOn struct {
	Incident haven.IncidentID
	Host     haven.HostID
	Boot     haven.BootID // that is confirmed off
}

// Blink makes a host's identify light blink.
type Blink struct {
	Incident haven.IncidentID
	Host     haven.HostID
}

// Key of a power-on: it never runs at once with a fence of the host.
func (a PowerOn) Key() string { return Fence{Host: a.Host}.Key() }

// Key of a blink.
func (a Blink) Key() string { return Fence{Host: a.Host}.Key() }

const (
	// onAfter is how long a host that is to be rebooted stays off for VMs that find
	// no host: its return may be what they wait for.
	onAfter = time.Minute
	// blinkEvery is shorter than a BMC's light blinks for at most.
	blinkEvery = 4 * time.Minute
)

// powerOn advances the power-on half of the action "reboot". It reports whether the incident must
// stay open for it.
func (fc *fencer) powerOn(s *ledger.State, in *ledger.Incident, waiting, ordered int) bool {
	h := s.Hosts[in.Host]
	if in.On != nil && !in.SwitchingOn() {
		return false
	}
	why := fc.staysOff(s, h, in)
	if in.SwitchingOn() {
		if _, inFlight := fc.inFlight[PowerOn{Host: in.Host}.Key()]; inFlight {
			return true
		}
		end, over := fc.powerOnEnds[in.ID]
		switch {
		case over:
		case h == nil || h.Boot != in.Boot:
			end = ledger.EndOn{ID: in.ID, Detail: "it booted", At: fc.now}
		case why != "":
			end = ledger.EndOn{ID: in.ID, Failed: true, Detail: why, At: fc.now}
		case fc.powerOnBlocked(in, waiting, &end):
			if end.At.IsZero() {
				return true
			}
		default:
			// One that this master did not begin was its predecessor's. The power state
			// is read first, so that beginning again repeats nothing.
			fc.begin(PowerOn{Incident: in.ID, Host: in.Host, Boot: in.Boot})
			return true
		}
		fc.propose(end)
		fc.wake(time.Millisecond)
		return true
	}
	if !fc.shouldPowerOn(h, in) {
		return false
	}
	if waited := fc.now.Sub(fc.offSince[in.Host]); waiting > 0 && waited < onAfter {
		fc.wake(onAfter - waited)
		return false
	}
	if why != "" {
		if waiting+ordered == 0 {
			fc.notice(Notice{Kind: "power-on-withheld", Host: in.Host, Incident: in.ID, Text: string(in.Host) + " stays off: " + why})
		}
		return false
	}
	fc.propose(ledger.BeginOn{ID: in.ID, On: ledger.PowerOn{Term: fc.in.Term, By: fc.in.Self, BegunAt: fc.now}})
	fc.notice(Notice{Kind: "power-on", Host: in.Host, Incident: in.ID, Text: string(in.Host) + " is being powered on again; its VMs are reassigned"})
	fc.wake(time.Millisecond)
	return true
}

// onTries is how often a host that refuses to be switched on is asked. One for which VMs
// wait is asked again for as long as they do.
const onTries = 6

// powerOnBlocked reports whether a power-on must wait because the last one failed; the BMC may only
// have been busy. It sets end when it gives up.
func (fc *fencer) powerOnBlocked(in *ledger.Incident, waiting int, end *ledger.EndOn) bool {
	r, failed := fc.powerOnBackoff[in.ID]
	switch {
	case !failed:
		return false
	case r.n >= onTries && waiting == 0:
		*end = ledger.EndOn{ID: in.ID, Failed: true, Detail: r.why, At: fc.now}
		fc.notice(Notice{Kind: "power-on-failed", Alarm: true, Host: in.Host, Incident: in.ID, About: "given up", Text: fmt.Sprintf("%s could not be powered on: %s. Its VMs are reassigned. To try again, run: haven fence on %[1]s", in.Host, r.why)})
		return true
	case fc.now.Before(r.after):
		fc.wake(r.after.Sub(fc.now))
		return true
	}
	return false
}

// shouldPowerOn reports whether a host is to be powered on: Haven decided the power-off, and a
// device proved it. A host that was found off, or that an operator confirmed off, is left alone.
// One that was only cut off from its storage may still run VMs that restart elsewhere, and must not
// get its disks back (P1).
func (fc *fencer) shouldPowerOn(h *ledger.Host, in *ledger.Incident) bool {
	return fc.cfg.action(in.Host) == haven.ActionReboot && h != nil && h.Boot == in.Boot && h.ProvedDead() && len(in.Attempts) > 0 &&
		in.Proof != nil && in.Proof.Kind == haven.ProofPowerOff
}

// staysOff returns what forbids powering a host on.
func (fc *fencer) staysOff(s *ledger.State, h *ledger.Host, in *ledger.Incident) string {
	switch {
	case s.Disarm != nil:
		return "recovery is disarmed by " + s.Disarm.By
	case h != nil && h.Maintenance != nil:
		return "it was put into maintenance by " + h.Maintenance.By
	}
	if by := poweredOff(s, in); by != "" {
		return "it was powered off by " + by + ". To power it on, run: haven fence on " + string(in.Host)
	}
	return fc.atHostLimit(s, in)
}

// shortlyBefore is how long before an incident an operator's power-off may have been
// its cause.
const shortlyBefore = 10 * time.Minute

// poweredOff names the operator who powered a host off in an incident or shortly
// before it, if nobody switched it on since. Haven may have decided the same
// meanwhile; that the host is off is the operator's request all the same.
func poweredOff(s *ledger.State, in *ledger.Incident) (by string) {
	for _, act := range s.Acts {
		if act.Host != in.Host || act.At.Before(in.OpenedAt.Add(-shortlyBefore)) {
			continue
		}
		switch act.Action {
		case haven.ActionOff:
			by = act.By
		case haven.ActionOn:
			by = ""
		case haven.ActionNone, haven.ActionReboot, haven.ActionBlink, haven.ActionStatus, haven.ActionTest:
		}
	}
	return by
}

// atHostLimit returns why a host could not be powered off once more if it were powered on. A host
// that keeps failing stays off at its limit.
func (fc *fencer) atHostLimit(s *ledger.State, in *ledger.Incident) string {
	limit := fc.cfg.hostCap(in.Host)
	if limit.Count <= 0 {
		return ""
	}
	if may := limit.Allow(fc.now, fc.history(s, in.Host), "", in.Host); !may.Allowed {
		return "it reached its own power-off limit: " + may.Why
	}
	return ""
}

// powerOnDone handles the result of a power-on.
func (fc *fencer) powerOnDone(s *ledger.State, act PowerOn, d Done) {
	in := s.Incidents[act.Incident]
	if in == nil || !in.SwitchingOn() {
		return
	}
	if d.Err == nil {
		fc.powerOnEnds[in.ID] = ledger.EndOn{ID: in.ID, Detail: d.Detail, At: fc.now}
		fc.notice(Notice{Kind: "power-on-over", Host: in.Host, Incident: in.ID, Text: plain.Detailed(string(in.Host)+" is powered on", d.Detail)})
		return
	}
	if fc.staysOff(s, s.Hosts[in.Host], in) != "" {
		return // that is why, and it is not tried again
	}
	r := fc.powerOnBackoff[in.ID]
	r.n, r.why = r.n+1, plain.Error(d.Err)
	pause := fencePause(r.n)
	if r.after = fc.now.Add(pause); r.n == 1 {
		fc.notice(Notice{Kind: "power-on-failed", Alarm: true, Host: in.Host, Incident: in.ID, Text: fmt.Sprintf("%s could not be powered on: %s; next attempt in %s", in.Host, r.why, plain.Duration(pause))})
	}
	fc.powerOnBackoff[in.ID] = r
}

// blink turns on a host's identify light, and again before it would time out.
func (fc *fencer) blink(in *ledger.Incident) {
	if fc.cfg.action(in.Host) != haven.ActionBlink || !fc.cfg.Devices[in.Host] {
		return
	}
	if last, ok := fc.lastBlink[in.ID]; ok && fc.now.Sub(last) < blinkEvery {
		fc.wake(blinkEvery - fc.now.Sub(last))
		return
	}
	if fc.begin(Blink{Incident: in.ID, Host: in.Host}) {
		fc.lastBlink[in.ID] = fc.now
	}
}

// blinkDone handles the result of a blink. Each master reports its first.
func (fc *fencer) blinkDone(s *ledger.State, act Blink, d Done) {
	in := s.Incidents[act.Incident]
	if in == nil || !in.Open() || fc.blinkReported[in.ID] {
		return
	}
	fc.blinkReported[in.ID] = true
	what := "its identify light blinks: " + d.Detail
	if d.Err != nil {
		what = "its identify light does not blink: " + plain.Error(d.Err)
	}
	fc.propose(ledger.NoteIncident{ID: in.ID, Entry: fc.entry(nil, "%s", what)})
	fc.notice(Notice{Kind: "blink", Alarm: true, Host: in.Host, Incident: in.ID, Text: plain.About(in.Host, what)})
}

// prunePowerOns drops the power-on and blink state of incidents that no longer need it.
func (fc *fencer) prunePowerOns(s *ledger.State) {
	for id := range fc.powerOnEnds {
		if in := s.Incidents[id]; in == nil || !in.SwitchingOn() {
			delete(fc.powerOnEnds, id)
		}
	}
	for id := range fc.powerOnBackoff {
		if in := s.Incidents[id]; in == nil || !in.SwitchingOn() {
			delete(fc.powerOnBackoff, id)
		}
	}
	for id := range fc.lastBlink {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(fc.lastBlink, id)
			delete(fc.blinkReported, id)
		}
	}
}

// trackOff records since when each host's boot has been over.
func (fc *fencer) trackOff(s *ledger.State) {
	for id, h := range s.Hosts {
		trackSince(fc.offSince, id, h.Over(), fc.now)
	}
}
