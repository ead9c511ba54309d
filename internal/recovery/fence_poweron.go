package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// PowerOn switches a fenced host back on.
type PowerOn struct {
	Incident haven.IncidentID
	Host     haven.HostID
	Boot     haven.BootID // the boot that is confirmed off
}

// Blink makes a host's identify light blink.
type Blink struct {
	Incident haven.IncidentID
	Host     haven.HostID
}

// Key returns the same key as a Fence of the host, so that a host is never powered on and off concurrently.
func (a PowerOn) Key() string { return Fence{Host: a.Host}.Key() }

// Key returns the same key as a Fence of the host, because both actions use the same devices.
func (a Blink) Key() string { return Fence{Host: a.Host}.Key() }

// blinkEvery is shorter than the longest time for which a BMC keeps its identify light on.
const blinkEvery = 4 * time.Minute

// powerOn powers a fenced host on again if its fencing action is "reboot", which Haven performs as a power-off and
// a later power-on. It reports whether the incident must stay open for the power-on. waiting counts the incident's
// VMs that have no new host yet, and ordered those that are being started.
func (fc *fencer) powerOn(s *ledger.State, in *ledger.Incident, waiting, ordered int) bool {
	h := s.Hosts[in.Host]
	if in.PowerOn != nil && !in.SwitchingOn() {
		return false
	}
	why, booted := fc.whyStaysOff(s, h, in), fc.in.PowerSigns[in.ID].BootedSince
	if in.SwitchingOn() {
		if _, inFlight := fc.inFlight[PowerOn{Host: in.Host}.Key()]; inFlight {
			return true
		}
		end, over := fc.powerOnEnds[in.ID]
		switch {
		case over:
		case h == nil, h.Boot != in.Boot, booted:
			end = ledger.EndOn{ID: in.ID, Detail: "it booted", At: fc.now}
		case why != "":
			end = ledger.EndOn{ID: in.ID, Failed: true, Detail: why, At: fc.now}
		case fc.powerOnBlocked(in, waiting, &end):
			if end.At.IsZero() {
				return true
			}
		default:
			// This may resume a previous master's power-on. The power state is read first, so a host that is on gets nothing.
			fc.begin(PowerOn{Incident: in.ID, Host: in.Host, Boot: in.Boot})
			return true
		}
		fc.propose(end)
		fc.wake(time.Millisecond)
		return true
	}
	if !rebootApplies(s, in, fc.cfg.action(in.Host)) {
		return false
	}
	if why != "" {
		if in.StaysOff == "" {
			fc.propose(ledger.NoteIncident{ID: in.ID, StaysOff: why, Entry: fc.entry(nil, "it stays off: %s", why)})
		}
		if waiting+ordered == 0 && !booted { // A host that has booted may be about to rejoin.
			fc.notice(Notice{Kind: "power-on-withheld", Host: in.Host, Incident: in.ID, Text: fmt.Sprintf("%s stays off: %s. To power it on, run: haven fence on %[1]s", in.Host, why)})
		}
		return false
	}
	if left := fc.powerOnDelay(in, waiting) - fc.now.Sub(fc.offSince[in.Host]); left > 0 {
		fc.wake(left)
		return true
	}
	fc.propose(ledger.BeginOn{ID: in.ID, On: ledger.PowerOn{Term: fc.in.Term, By: fc.in.Self, BegunAt: fc.now}})
	fc.notice(Notice{Kind: "power-on", Host: in.Host, Incident: in.ID, Text: string(in.Host) + " is being powered on again"})
	fc.wake(time.Millisecond)
	return true
}

// powerOnTries bounds the attempts to power a host on. It does not apply while VMs are waiting for a host.
const powerOnTries = 6

// powerOnBlocked reports whether a power-on must wait because the last one failed; the BMC may only
// have been busy. It sets end when it gives up.
func (fc *fencer) powerOnBlocked(in *ledger.Incident, waiting int, end *ledger.EndOn) bool {
	r, failed := fc.powerOnBackoff[in.ID]
	switch {
	case !failed:
		return false
	case r.n >= powerOnTries && waiting == 0:
		*end = ledger.EndOn{ID: in.ID, Failed: true, Detail: r.why, At: fc.now}
		fc.notice(Notice{Kind: "power-on-failed", Alarm: true, Host: in.Host, Incident: in.ID, DedupKey: "given up", Text: fmt.Sprintf("%s could not be powered on: %s. Its VMs are reassigned. To try again, run: haven fence on %[1]s", in.Host, r.why)})
		return true
	case fc.now.Before(r.after):
		fc.wake(r.after.Sub(fc.now))
		return true
	}
	return false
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
	if fc.whyStaysOff(s, s.Hosts[in.Host], in) != "" {
		return // The host must now stay off, so there is no retry.
	}
	r := fc.powerOnBackoff[in.ID]
	r.n, r.why = r.n+1, plain.Error(d.Err)
	pause := fencePause(r.n)
	r.after = fc.now.Add(pause)
	if r.n == 1 {
		fc.notice(Notice{Kind: "power-on-failed", Alarm: true, Host: in.Host, Incident: in.ID, Text: fmt.Sprintf("%s could not be powered on: %s; next attempt in %s", in.Host, r.why, plain.Duration(pause))})
	}
	fc.powerOnBackoff[in.ID] = r
}

// blink turns on a host's identify light, and again before it would time out.
func (fc *fencer) blink(in *ledger.Incident) {
	if fc.cfg.action(in.Host) != haven.ActionBlink || !fc.cfg.Hosts[in.Host].HasFenceDevice {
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

// blinkDone handles the result of a Blink. Each master reports only the first result of an incident.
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
	fc.notice(Notice{Kind: "blink", Alarm: true, Host: in.Host, Incident: in.ID, Text: plain.WithSubject(in.Host, what)})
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

// trackOff records, for each host that is known to be off, since when this master has known that.
func (fc *fencer) trackOff(s *ledger.State) {
	for id, h := range s.Hosts {
		trackSince(fc.offSince, id, h.ConfirmedOff(), fc.now)
	}
}
