package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// MaxOutages is how many outages are kept for each VM.
const MaxOutages = 10

// Outage is a period in which a protected VM was down although it should have been running. Placement
// uses it to tell whether the VM has lost its room on its last host.
type Outage struct {
	From     time.Time        `json:"from"`
	Until    time.Time        `json:"until,omitzero"` // zero while it lasts
	Cause    FreedBy          `json:"cause"`
	Host     haven.HostID     `json:"host"`
	To       haven.HostID     `json:"to,omitempty"` // where it ran again; see EndedByStop
	Incident haven.IncidentID `json:"incident,omitempty"`
	// Boot is the one in which the VM ran, and Noticed is when it was freed.
	Boot    haven.BootID `json:"boot,omitempty" level:"4"`
	Noticed time.Time    `json:"noticed,omitzero" level:"4"`
	// Dated is set if From is the VM's last sign of life. Otherwise it may have been down for longer.
	Dated bool `json:"dated,omitempty" level:"4"`
	Due   Due  `json:"due,omitempty" level:"4"`
	// Migrating is set if the VM was being migrated. It may have been paused long before it was last listed.
	Migrating bool `json:"migrating,omitempty" level:"4"`
}

// CausedByHost reports whether the VM went down because its host did.
func (o Outage) CausedByHost() bool {
	return o.Cause == FreedByProof || o.Cause == FreedByReboot || o.Cause == FreedByFence || o.Cause == FreedByHostShutdown
}

// Lasts reports whether the VM is still down.
func (o Outage) Lasts() bool { return o.To == "" && o.Until.IsZero() }

// EndedByStop reports whether an operator has shut the VM down before it ran again.
func (o Outage) EndedByStop() bool { return o.To == "" && !o.Until.IsZero() }

// InOutage reports whether a VM went down while it was meant to run, and has neither run nor been shut down since.
func (vm *VM) InOutage() bool { return len(vm.Outages) > 0 && vm.Outages[len(vm.Outages)-1].Lasts() }

// StoppedBeforeRestart reports whether an operator has shut a VM down while it waited for its restart in an incident.
func (vm *VM) StoppedBeforeRestart(id haven.IncidentID) bool {
	return slices.ContainsFunc(vm.Outages, func(o Outage) bool { return o.Incident == id && o.EndedByStop() })
}

// WentDownMigrating reports whether a VM has not run since it went down during a migration. It may then have run on
// the target unseen, so its last host's definition cannot rule out a change of its disks (P10).
func (vm *VM) WentDownMigrating() bool {
	if !vm.InOutage() {
		return false
	}
	n := len(vm.Outages)
	o, m := vm.Outages[n-1], vm.Migration
	// A migration that has lost its VM ends before the outage is recorded.
	lost := m != nil && m.Result == MoveLost && m.FromBoot == o.Boot
	restartedSince := lost && n > 1 && !vm.Outages[n-2].Until.Before(m.EndedAt)
	return o.Migrating || (lost && !restartedSince)
}

// beginOutage records that a VM which ran is about to be freed.
func (s *State) beginOutage(vm *VM, why Freed, incident haven.IncidentID) {
	if s.Level < outagesLevel || vm.Unprotected || vm.Phase != PhaseOwned {
		return
	}
	o := Outage{From: why.At, Cause: why.By, Host: why.Host, Incident: incident}
	if s.Level >= failuresLevel {
		o.Boot, o.Noticed, o.Due, o.Migrating = why.Boot, why.At, dueFor(why.By), vm.InAnyMigration()
	}
	if o.CausedByHost() {
		o.From = s.silenceStart(s.Decisions, why, s.Incidents[incident])
	}
	if n := len(vm.Outages); n > 0 && o.From.Before(vm.Outages[n-1].Until) {
		o.From = vm.Outages[n-1].Until
	}
	vm.Outages = keepLast(append(slices.Clone(vm.Outages), o), MaxOutages)
}

// FailedAt returns when the host of an incident stopped showing activity. It is zero unless
// the host has failed, and the incident began earlier with a lesser problem.
func (s *State) FailedAt(in *Incident, now time.Time) time.Time {
	if !in.Verdict.Actionable() || (!in.Open() && in.Proof == nil) {
		return time.Time{}
	}
	decisions := s.Decisions
	if in.Proof != nil { // A host that was only cut off from its storage may send heartbeats again later.
		now = in.Proof.At
		for len(decisions) > 0 && decisions[len(decisions)-1].At.After(now) {
			decisions = decisions[:len(decisions)-1]
		}
	}
	if since := s.silenceStart(decisions, Freed{Host: in.Host, Boot: in.Boot, At: now}, in); since.After(in.OpenedAt) {
		return since
	}
	return time.Time{}
}

// SilentSince returns when the host of an outage stopped showing activity or announced its shutdown,
// by the verdicts up to a given time.
func (s *State) SilentSince(o Outage, upTo time.Time) time.Time {
	decisions := s.Decisions
	for len(decisions) > 0 && decisions[len(decisions)-1].At.After(upTo) {
		decisions = decisions[:len(decisions)-1]
	}
	why := Freed{Host: o.Host, Boot: o.Boot, At: o.Noticed}
	return slices.MinFunc([]time.Time{s.silenceStart(decisions, why, nil), s.silenceStart(decisions, why, s.Incidents[o.Incident])}, time.Time.Compare)
}

// decisionLag is how much later than its incident the record of a suspicion may begin.
const decisionLag = 5 * time.Second

// silenceStart returns when a host whose VMs are being freed stopped showing activity. An
// incident may be much older than that: VMs go on running on a host that only lost its agent.
func (s *State) silenceStart(decisions []Decision, why Freed, in *Incident) time.Time {
	since := why.At
	if in != nil {
		if since = in.OpenedAt; !in.SuspectedAt.IsZero() {
			since = in.SuspectedAt
		}
	}
	alive := []haven.Verdict{
		haven.VerdictAgentDown, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictStorageLost, haven.VerdictUnreachable,
		haven.VerdictStopped,
	}
	last := why.At // of the decision after d
	for _, d := range slices.Backward(decisions) {
		if d.Host != why.Host || d.Boot != why.Boot {
			continue
		}
		if in == nil && d.To == haven.VerdictShutdown {
			since = d.At
		}
		recovered := s.Level >= failuresLevel && d.To == haven.VerdictHealthy && last.Sub(since) > decisionLag
		if recovered || (slices.Contains(alive, d.To) && last.After(since)) {
			since = last
		}
		if d.To == haven.VerdictHealthy || slices.Contains(alive, d.To) {
			break
		}
		last = d.At
	}
	if since.After(why.At) { // The clocks of two masters may differ.
		return why.At
	}
	return since
}

// endOutage records that a VM which was down runs again on a host or, without a host, that it is to stay off.
func (vm *VM) endOutage(host haven.HostID, at time.Time) {
	if !vm.InOutage() {
		return
	}
	vm.Outages = slices.Clone(vm.Outages)
	o := &vm.Outages[len(vm.Outages)-1]
	if o.Until, o.To = at, host; at.Before(o.From) {
		o.Until = o.From
	}
}
