package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// OffTakesEffect is how long a slow BMC may take to carry out a power-off.
const OffTakesEffect = 30 * time.Second

// PowerOn is the second half of a power cycle. Its result is not a proof, and has no effect on VMs.
type PowerOn struct {
	Term    haven.Term   `json:"term"`
	By      haven.HostID `json:"by"`
	BegunAt time.Time    `json:"begun_at"`
	EndedAt time.Time    `json:"ended_at,omitzero"`
	Failed  bool         `json:"failed,omitempty"`
	Detail  string       `json:"detail,omitempty"`
}

// BeginOn records the power-on of a host that Haven powered off, before the command is sent.
type BeginOn struct {
	ID haven.IncidentID `json:"id"`
	On PowerOn          `json:"on"`
}

// EndOn records the result of a power-on.
type EndOn struct {
	ID     haven.IncidentID `json:"id"`
	Failed bool             `json:"failed,omitempty"`
	Detail string           `json:"detail"`
	At     time.Time        `json:"at"`
}

func (BeginOn) kind() string { return "begin-on" }
func (EndOn) kind() string   { return "end-on" }

// SwitchingOn reports whether a power-on is in progress.
func (i *Incident) SwitchingOn() bool { return i.PowerOn != nil && i.PowerOn.EndedAt.IsZero() }

// Sent reports whether the attempt has sent a power-off, or may have.
func (a FenceAttempt) Sent() bool { return !a.Unsent && !a.NothingSent }

// PoweredOffByHaven reports whether the host of an incident is confirmed off, and Haven sent it the power-off.
// A host that was only cut off from its storage may still run VMs that restart elsewhere (P1), and one
// that an operator confirmed off is in that operator's hands.
func (s *State) PoweredOffByHaven(in *Incident) bool {
	if in.Proof == nil {
		return false
	}
	// A host that goes off long after its BMC ignored the command was switched off by somebody else.
	mayHaveWorked := func(a FenceAttempt) bool {
		return a.Sent() && (!a.StillOn || in.Proof.At.Sub(a.EndedAt) < OffTakesEffect)
	}
	sent, kind := slices.ContainsFunc(in.Attempts, mayHaveWorked), in.Proof.Kind
	if s.Level < powerEventsLevel {
		return sent && kind == haven.ProofPowerOff
	}
	if kind == haven.ProofWatchdog || kind == haven.ProofKdump || kind == haven.ProofLease { // These can overtake a slow BMC.
		return sent
	}
	return kind == haven.ProofPowerOff && (sent || s.hitByLateOff(in))
}

// hitByLateOff reports whether the boot of an incident registered while a power-off for the previous
// boot was under way, and fell silent right afterwards.
func (s *State) hitByLateOff(in *Incident) bool {
	justSent := func(a FenceAttempt) bool { return a.Sent() && in.OpenedAt.Sub(a.EndedAt).Abs() < OffTakesEffect }
	for _, earlier := range s.Incidents {
		rebooted := earlier.Host == in.Host && earlier.Proof != nil && earlier.Proof.Kind == haven.ProofReboot
		if rebooted && slices.ContainsFunc(earlier.Attempts, justSent) {
			return true
		}
	}
	return false
}

// notePower applies the fields of a note that are about the host's power.
func (i *Incident) notePower(c NoteIncident) {
	if a := i.attempt(c.SendingAttempt); a != nil {
		a.Unsent = false
	}
	i.BMCLost = (i.BMCLost || c.BMCLost) && !c.BMCOutageOver
	if c.BMCBack && i.BMCBackAt.IsZero() {
		i.BMCBackAt = c.Entry.At
	}
	if c.StaysOff != "" && i.PowerOn == nil {
		i.StaysOff = c.StaysOff
	}
}

func (c BeginOn) apply(s *State, at Position) error {
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	if in.PowerOn != nil && in.PowerOn.Term == c.On.Term && in.PowerOn.BegunAt.Equal(c.On.BegunAt) {
		return nil
	}
	h := s.Hosts[in.Host]
	_, pending := in.PendingAttempt()
	switch {
	case s.Disarm != nil:
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case h == nil || h.Boot != in.Boot || !h.HasProof():
		return rejectReworded(oldRebootedOrNotDead, "host %s has rebooted since boot %s, or is not confirmed off", in.Host, in.Boot)
	case h.Maintenance != nil:
		return reject("host %s is in maintenance by %s", in.Host, h.Maintenance.By)
	case s.Level >= powerEventsLevel && !s.PoweredOffByHaven(in):
		return reject("Haven did not power off host %s in incident %s", in.Host, c.ID)
	case s.Level < powerEventsLevel && (in.Proof == nil || in.Proof.Kind != haven.ProofPowerOff):
		return reject("no device proved host %s off", in.Host) // a host that is only cut off from its storage may still be running (P1)
	case s.Level < powerEventsLevel && len(in.Attempts) == 0:
		return reject("host %s was not powered off by an attempt of incident %s", in.Host, c.ID)
	case pending:
		return rejectReworded(oldStillFencing, "a fence attempt of incident %s is still in progress", c.ID)
	case s.TakingOver(in):
		return reject("the guests of host %s have not been taken over yet", in.Host)
	case in.PowerOn != nil:
		return reject("host %s was switched on in incident %s already", in.Host, c.ID)
	case c.On.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return reject("power-on of term %s in a log entry of term %d.%d", c.On.Term, s.Generation, at.Term)
	}
	on := c.On
	on.EndedAt, on.Failed, on.Detail = time.Time{}, false, ""
	in.PowerOn, in.StaysOff = &on, ""
	s.addTimelineEntry(in, Entry{At: on.BegunAt, Term: on.Term, By: on.By, What: s.text(textPowerOnBegun)})
	return nil
}

func (c EndOn) apply(s *State, _ Position) error {
	in := s.Incidents[c.ID]
	switch {
	case in == nil || in.PowerOn == nil:
		return reject("incident %s has no power-on", c.ID)
	case c.At.IsZero():
		return reject("the end of a power-on has no time")
	case !in.PowerOn.EndedAt.IsZero():
		return nil
	}
	on := *in.PowerOn
	on.EndedAt, on.Failed, on.Detail = c.At, c.Failed, c.Detail
	in.PowerOn = &on
	what := s.text(textPowerOnEnded, c.Detail)
	if c.Failed {
		what = "power-on failed: " + c.Detail
	}
	s.addTimelineEntry(in, Entry{At: c.At, Term: on.Term, By: on.By, What: what})
	return nil
}
