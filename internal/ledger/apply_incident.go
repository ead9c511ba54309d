package ledger

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

func (c OpenIncident) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		return notRegistered(c.Host)
	}
	if c.ID == "" {
		return reject("the incident has no name")
	}
	if in := s.Incidents[c.ID]; in != nil {
		if in.Host == c.Host && in.Boot == c.Boot && in.OpenedAt.Equal(c.Entry.At) {
			return nil
		}
		return reject("%s is another incident, of host %s", c.ID, in.Host)
	}
	if h.Incident != "" {
		return reject("host %s has incident %s open", c.Host, h.Incident)
	}
	if h.Boot != c.Boot {
		return reject("host %s is registered with boot %s, not %s", c.Host, h.Boot, c.Boot)
	}
	if h.HasProof() {
		return rejectReworded(oldAlreadyDead, "%[2]s is already confirmed off", c.Boot, c.Host)
	}
	in := &Incident{
		ID: c.ID, Host: c.Host, Boot: c.Boot, Step: haven.StepSuspected, Verdict: c.Verdict, OpenedAt: c.Entry.At, SuspectedAt: c.SuspectedAt,
	}
	if s.Level >= failuresLevel {
		in.Due = DueBoth
	}
	s.noteCause(in)
	s.Incidents[c.ID] = in
	h.Incident = c.ID
	s.addTimelineEntry(in, c.Entry)
	return nil
}

// noteCause keeps an incident's verdict as its cause, if it is the first conclusive one.
func (s *State) noteCause(in *Incident) {
	conclusive := in.Verdict != haven.VerdictSuspect && in.Verdict != haven.VerdictUnknown
	if s.Level >= OutageRangeLevel && in.Cause == "" && conclusive {
		in.Cause = in.Verdict
	}
}

var stepOrder = []haven.Step{
	haven.StepSuspected, haven.StepConfirmed, haven.StepFencing, haven.StepProved,
	haven.StepPlacing, haven.StepRestarting, haven.StepClosed,
}

// stepMayFollow reports whether an incident may go from one step to another. Steps only advance, with
// two exceptions: confirmed returns to suspected if the host shows activity before it is fenced, and
// restarting returns to placing if VMs lose their new host too.
func stepMayFollow(from, to haven.Step) bool {
	if from == haven.StepConfirmed && to == haven.StepSuspected {
		return true
	}
	if from == haven.StepRestarting && to == haven.StepPlacing {
		return true
	}
	return slices.Index(stepOrder, to) >= slices.Index(stepOrder, from)
}

// needsProof reports whether a step requires the host to be confirmed off (P2).
func needsProof(step haven.Step) bool {
	return slices.Index(stepOrder, step) >= slices.Index(stepOrder, haven.StepProved)
}

func (s *State) findOpenIncident(id haven.IncidentID) (*Incident, error) {
	in := s.Incidents[id]
	if in == nil || !in.Open() {
		return nil, reject("incident %s is not open", id)
	}
	return in, nil
}

// addTimelineEntry adds an entry to an incident's timeline. A full timeline loses entries from the middle, because
// the first and the latest matter most.
func (s *State) addTimelineEntry(in *Incident, e Entry) {
	if e.What == "" {
		return
	}
	if slices.ContainsFunc(in.Timeline, e.same) {
		return // a command may be in the log twice
	}
	e.Step = in.Step
	if len(e.Evidence) > MaxEvidence {
		e.Evidence = e.Evidence[:MaxEvidence]
	}
	if len(in.Timeline) >= MaxTimeline {
		half := MaxTimeline / 2
		in.Timeline = append(slices.Clone(in.Timeline[:half]), in.Timeline[half+1:]...)
		in.Dropped++
	}
	in.Timeline = append(in.Timeline, e)
}

// same reports whether two timeline entries are duplicates. It ignores their steps and evidence.
func (e Entry) same(o Entry) bool {
	return e.At.Equal(o.At) && e.Term == o.Term && e.By == o.By && e.What == o.What
}

func (c NoteIncident) apply(s *State, _ Position) error {
	if in := s.Incidents[c.ID]; c.EvenIfClosed && in != nil && !in.Open() {
		s.addTimelineEntry(in, c.Entry)
		return nil
	}
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	if c.Step != "" && c.Step != in.Step {
		if !stepMayFollow(in.Step, c.Step) || c.Step == haven.StepClosed || (needsProof(c.Step) && in.Proof == nil) {
			return reject("incident %s cannot go from %s to %s", c.ID, in.Step, c.Step)
		}
		if c.Step == haven.StepFencing {
			return reject("a fence is begun by its own command")
		}
		in.Step = c.Step
	}
	if c.Verdict != "" {
		in.Verdict = c.Verdict
		s.noteCause(in)
	}
	if c.Hold != nil {
		s.setHold(in, *c.Hold, c.Entry)
	}
	if c.Response != "" {
		in.Response = c.Response
	}
	if c.ReleasedNFSClient != (ReleasedClient{}) && !slices.Contains(in.ReleasedNFSClients, c.ReleasedNFSClient) {
		in.ReleasedNFSClients = append(in.ReleasedNFSClients, c.ReleasedNFSClient)
	}
	in.notePower(c)
	s.addTimelineEntry(in, c.Entry)
	return nil
}

func (c BeginFence) apply(s *State, at Position) error {
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	n := c.Attempt.N
	if a := in.attempt(n); a != nil && a.Term == c.Attempt.Term {
		return nil
	}
	h := s.Hosts[in.Host]
	_, pending := in.PendingAttempt()
	switch {
	case s.Disarm != nil:
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case h != nil && s.OutOfService(h):
		return reject("host %s is in maintenance by %s", in.Host, h.Maintenance.By)
	case c.Attempt.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return reject("fence of term %s in a log entry of term %d.%d", c.Attempt.Term, s.Generation, at.Term)
	case in.Step != haven.StepConfirmed && in.Step != haven.StepFencing:
		return reject("incident %s is %s", c.ID, in.Step)
	case h == nil || h.Boot != in.Boot || h.HasProof():
		return rejectReworded(oldRebootedOrDead, "host %s has rebooted since boot %s, or is confirmed off", in.Host, in.Boot)
	case pending:
		return reject("attempt %d is not over", in.NextAttempt()-1)
	case n != in.NextAttempt():
		return reject("attempt %d does not follow %d", n, in.NextAttempt()-1)
	}
	if s.Level >= quietRetryLevel && in.Hold.Reason == haven.HoldFenceBlocked {
		in.Hold = haven.Hold{}
	}
	s.setHold(in, haven.Hold{}, Entry{At: c.Attempt.BegunAt, Term: c.Attempt.Term, By: c.Attempt.By})
	in.Step = haven.StepFencing
	in.Attempts = keepLast(append(in.Attempts, c.Attempt), MaxFenceAttempts)
	in.ManualRelease = in.ManualRelease || c.ManualRelease
	s.countAttempt(Fence{Incident: in.ID, Host: in.Host, N: n, At: c.Attempt.BegunAt})
	s.addTimelineEntry(in, Entry{At: c.Attempt.BegunAt, Term: c.Attempt.Term, By: c.Attempt.By, What: s.text(textFenceBegun)})
	return nil
}

func (c EndFence) apply(s *State, _ Position) error {
	in := s.Incidents[c.ID]
	if in == nil || c.N < 1 || c.N >= in.NextAttempt() {
		return reject("incident %s has no attempt %d", c.ID, c.N)
	}
	if c.At.IsZero() {
		return reject("the end of attempt %d has no time", c.N)
	}
	a := in.attempt(c.N)
	if a == nil || !a.EndedAt.IsZero() {
		return nil
	}
	a.EndedAt, a.Proved, a.Detail, a.NothingSent = c.At, c.Proved, c.Detail, c.NothingSent
	a.StillOn = c.StillOn
	s.settleAttempt(c)
	if in.Proof == nil {
		s.endDisarmExemption(in.ID) // After a disarm, no further attempt may begin.
	}
	s.addTimelineEntry(in, Entry{At: c.At, Term: a.Term, By: a.By, What: s.text(textFenceEnded, c.Detail)})
	return nil
}

// countAttempt adds a new attempt to the history that the power-off limit counts.
func (s *State) countAttempt(next Fence) {
	if next.Provisional = s.Level >= sentOnlyLevel; !next.Provisional {
		s.Fences = slices.DeleteFunc(s.Fences, func(f Fence) bool { return f.Incident == next.Incident })
	}
	s.Fences = keepLast(append(s.Fences, next), MaxFences)
}

// settleAttempt updates the power-off history when a fence attempt ends. If the attempt sent no command, its
// provisional record is dropped. Otherwise the record becomes final and replaces the incident's earlier one.
func (s *State) settleAttempt(c EndFence) {
	i := slices.IndexFunc(s.Fences, func(f Fence) bool { return f.Provisional && f.Incident == c.ID && f.N == c.N })
	switch {
	case i < 0:
	case c.NothingSent:
		s.Fences = slices.Delete(s.Fences, i, i+1)
	default:
		s.Fences[i].Provisional = false
		s.Fences = slices.DeleteFunc(s.Fences, func(f Fence) bool { return f.Incident == c.ID && f.N != c.N })
	}
	if i >= 0 && len(s.Fences) == 0 {
		s.Fences = nil // Match the state after a snapshot is read.
	}
}

func (c ProveDead) apply(s *State, _ Position) error {
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	h := s.Hosts[in.Host]
	p := c.Proof
	switch {
	case h == nil || p.Host != in.Host || p.Boot != in.Boot || h.Boot != in.Boot:
		return reject("proof is about boot %s of %s, incident about boot %s of %s", p.Boot, p.Host, in.Boot, in.Host)
	case p.Kind == "" || p.By == "":
		return reject("a proof without kind or author")
	case p.Kind == haven.ProofKdump && s.Level < kdumpLevel:
		return reject("a proof by crash dump needs ledger level %d", kdumpLevel)
	case p.Kind == haven.ProofWatchdog && !h.Watchdog.Armed() && !h.HasProof():
		return reject("host %s has declared no armed watchdog in boot %s", in.Host, in.Boot)
	case h.HasProof():
		return nil
	case p.Kind == haven.ProofLease && !h.Lease.SessionsEnded(in):
		return reject("the storage lease of host %s is not revoked, or its NFS sessions have not ended", in.Host)
	case in.Proof != nil:
		return rejectReworded(oldHasProof, "incident %s already has a proof that the host is off", c.ID)
	}
	if len(p.Evidence) > MaxEvidence {
		p.Evidence = p.Evidence[:MaxEvidence]
	}
	h.Proof, in.Proof = &p, &p
	s.updateHeldBoot(h, in, p)
	in.ManualRelease = in.ManualRelease || c.ManualRelease
	h.markFenced(in, p)
	if p.Kind == haven.ProofOperator {
		s.addAudit(Act{Action: ActConfirm, Host: h.ID, By: p.By, Reason: p.Detail, Force: c.Force, At: p.At})
	}
	s.setHold(in, haven.Hold{}, c.Entry)
	in.Step = haven.StepProved
	in.addVMs(s.freeOwned(h.ID, p.Boot, Freed{By: FreedByProof, Host: h.ID, Boot: p.Boot, At: p.At, Detail: string(p.Kind)}, in.ID))
	if !h.OnlyCutOff() {
		h.StaleCopies = nil
	}
	s.addTimelineEntry(in, c.Entry)
	return nil
}

func (c CloseIncident) apply(s *State, _ Position) error {
	in := s.Incidents[c.ID]
	if in == nil || !in.Open() {
		return nil
	}
	if _, pending := in.PendingAttempt(); pending {
		return rejectReworded(oldStillFencing, "a fence attempt of incident %s is still in progress", c.ID)
	}
	if in.SwitchingOn() {
		return reject("the power-on of incident %s is not over", c.ID)
	}
	s.setHold(in, haven.Hold{}, c.Entry)
	in.Step, in.Outcome, in.ClosedAt = haven.StepClosed, c.Outcome, c.Entry.At
	s.endDisarmExemption(in.ID)
	if h := s.Hosts[in.Host]; h != nil && h.Incident == in.ID {
		h.Incident = ""
	}
	s.addTimelineEntry(in, c.Entry)
	s.trimIncidents()
	return nil
}

// trimIncidents drops the incidents that were closed first.
func (s *State) trimIncidents() {
	var closed []*Incident
	for _, in := range s.Incidents {
		if !in.Open() {
			closed = append(closed, in)
		}
	}
	slices.SortFunc(closed, func(a, b *Incident) int {
		return cmp.Or(a.ClosedAt.Compare(b.ClosedAt), cmp.Compare(a.ID, b.ID))
	})
	for _, in := range closed[:max(0, len(closed)-MaxClosedIncidents)] {
		delete(s.Incidents, in.ID)
	}
}
