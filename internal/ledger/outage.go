package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// MaxOutages is how many outages are kept for each VM. Below OutageRangeLevel it is formerMaxOutages.
const (
	MaxOutages       = 50
	formerMaxOutages = 10
)

// Outage is a period in which a VM was down although it should have been running. It began between LastRan and From.
// An unprotected VM has only those that its host caused, and no decision reads them.
type Outage struct {
	// LastRan is when the VM was last known to run, or zero. It is never after From.
	LastRan time.Time `json:"last_ran,omitzero" level:"8"`
	// From is when the VM was first known to be down.
	From     time.Time        `json:"from"`
	Until    time.Time        `json:"until,omitzero"` // zero while it lasts
	Cause    FreedBy          `json:"cause"`
	Host     haven.HostID     `json:"host"`
	To       haven.HostID     `json:"to,omitempty"` // where it ran again; see EndedByStop
	Incident haven.IncidentID `json:"incident,omitempty"`
	// Boot is the one in which the VM ran, and Noticed is when it was freed.
	Boot    haven.BootID `json:"boot,omitempty" level:"4"`
	Noticed time.Time    `json:"noticed,omitzero" level:"4"`
	// Dated is set only below OutageRangeLevel. From then stands for LastRan too.
	Dated bool `json:"dated,omitempty" level:"4"`
	Due   Due  `json:"due,omitempty" level:"4"`
	// Migrating is set if the VM was being migrated.
	Migrating bool `json:"migrating,omitempty" level:"4"`
	// NoMaster is set if the cluster had no quorum, and so no master, for a part of the outage.
	NoMaster bool `json:"no_master,omitempty" level:"8"`
}

// Start returns the earlier of the outage's beginnings, from which sums count.
func (o Outage) Start() time.Time { return cmp.Or(o.LastRan, o.From) }

// StartUnknown reports whether nobody saw when the VM last ran, so that it may have been down before Start.
func (o Outage) StartUnknown() bool { return o.LastRan.IsZero() && !o.Dated }

// CausedByHost reports whether the VM went down because its host did.
func (o Outage) CausedByHost() bool {
	return o.Cause == FreedByProof || o.Cause == FreedByReboot || o.Cause == FreedByFence || o.Cause == FreedByHostShutdown
}

// Lasts reports whether the VM is still down.
func (o Outage) Lasts() bool { return o.To == "" && o.Until.IsZero() }

// EndedByStop reports whether an operator has shut the VM down before it ran again.
func (o Outage) EndedByStop() bool { return o.To == "" && !o.Until.IsZero() }

// InOutage reports whether a protected VM went down while it was meant to run, and has neither run nor been shut down since.
func (vm *VM) InOutage() bool { return !vm.Unprotected && vm.lastOutageLasts() }

func (vm *VM) lastOutageLasts() bool {
	return len(vm.Outages) > 0 && vm.Outages[len(vm.Outages)-1].Lasts()
}

// OutageLimit returns how many outages the ledger keeps for each VM at its level.
func (s *State) OutageLimit() int {
	if s.Level < OutageRangeLevel {
		return formerMaxOutages
	}
	return MaxOutages
}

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
	if s.Level < outagesLevel || vm.Phase != PhaseOwned {
		return
	}
	o := Outage{From: why.At, Cause: why.By, Host: why.Host, Incident: incident}
	if s.Level >= failuresLevel {
		o.Boot, o.Noticed, o.Due, o.Migrating = why.Boot, why.At, dueFor(why.By), vm.InAnyMigration()
	}
	if vm.Unprotected {
		if s.Level < OutageRangeLevel || !o.CausedByHost() || vm.lastOutageLasts() {
			return
		}
		o.Due = DueNothing
	}
	if o.CausedByHost() && s.Level < OutageRangeLevel {
		o.From = s.silenceStart(why, s.Incidents[incident])
	}
	if n := len(vm.Outages); n > 0 && o.From.Before(vm.Outages[n-1].Until) {
		o.From = vm.Outages[n-1].Until
	}
	vm.Outages = keepLast(append(slices.Clone(vm.Outages), o), s.OutageLimit())
}

// beginRecordedOutages records that the recorded VMs of a boot have gone down with it.
func (s *State) beginRecordedOutages(why Freed, incident haven.IncidentID) {
	for _, vm := range s.Recorded {
		if vm.Owner == why.Host && vm.OwnerBoot == why.Boot && vm.Runs() {
			s.beginOutage(vm, why, incident)
		}
	}
}

// beginCompleteRecord notes that all outages of a VM that has just been protected are recorded from now on. One from
// before its protection ends.
func (s *State) beginCompleteRecord(vm *VM, at time.Time) {
	if s.Level < OutageRangeLevel || vm.Unprotected {
		return
	}
	vm.OutagesCompleteSince = at
	if vm.Runs() {
		vm.endOutage(vm.Owner, at)
	} else {
		vm.endOutage("", at)
	}
}

// restartCompleteRecords notes that earlier outages of all VMs may be missing, as after an upgrade or a restore.
func (s *State) restartCompleteRecords(at time.Time) {
	if s.Level < OutageRangeLevel {
		return
	}
	for _, vm := range s.VMs {
		if !vm.Unprotected {
			vm.OutagesCompleteSince = at
		}
	}
}

// FailedAt returns when the host of an incident stopped responding. It is zero unless
// the host has failed, and the incident began earlier with a lesser problem.
func (s *State) FailedAt(in *Incident, now time.Time) time.Time {
	if !in.Verdict.Actionable() || (!in.Open() && in.Proof == nil) {
		return time.Time{}
	}
	if in.Proof != nil { // A host that was only cut off from its storage may send heartbeats again later.
		now = in.Proof.At
	}
	silent := func(d Decision) bool { return d.To != haven.VerdictHealthy && !respondsInTrouble(d.To) }
	if since := cmp.Or(s.SilentSince(HostBoot{in.Host, in.Boot}, in, now, silent), now); since.After(in.OpenedAt) {
		return since
	}
	return time.Time{}
}

// respondsInTrouble reports whether a verdict says that a host has a problem, and still answers or writes heartbeats.
func respondsInTrouble(v haven.Verdict) bool {
	return slices.Contains([]haven.Verdict{
		haven.VerdictAgentDown, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictStorageLost, haven.VerdictStopped,
	}, v)
}

// SilentSince returns since when all verdicts on a boot, up to a given time, have been silent ones. It returns zero
// if the last is not. The boot's incident, which may be nil, also covers a time in which there was no master to record any.
func (s *State) SilentSince(b HostBoot, in *Incident, upTo time.Time, silent func(Decision) bool) (since time.Time) {
	var alive Decision
	for _, d := range slices.Backward(s.Decisions) {
		if d.Host != b.Host || d.Boot != b.Boot || d.At.After(upTo) {
			continue
		}
		if !silent(d) {
			alive = d
			break
		}
		since = d.At
		if d.LeftOut > 0 {
			return since
		}
	}
	if in == nil || (alive.To != "" && alive.To != haven.VerdictHealthy) {
		return since
	}
	if suspected := cmp.Or(in.SuspectedAt, in.OpenedAt); suspected.After(alive.At) && suspected.Before(cmp.Or(since, upTo)) {
		return suspected
	}
	return since
}

// decisionLag is how much later than its incident the record of a suspicion may begin.
const decisionLag = 5 * time.Second

// silenceStart returns the From of a new outage below OutageRangeLevel: when its host stopped showing activity.
func (s *State) silenceStart(why Freed, in *Incident) time.Time {
	since := why.At
	if in != nil {
		if since = in.OpenedAt; !in.SuspectedAt.IsZero() {
			since = in.SuspectedAt
		}
	}
	last := why.At // of the decision after d
	for _, d := range slices.Backward(s.Decisions) {
		if d.Host != why.Host || d.Boot != why.Boot {
			continue
		}
		if in == nil && d.To == haven.VerdictShutdown {
			since = d.At
		}
		alive := respondsInTrouble(d.To) || d.To == haven.VerdictUnreachable
		recovered := s.Level >= failuresLevel && d.To == haven.VerdictHealthy && last.Sub(since) > decisionLag
		if recovered || (alive && last.After(since)) {
			since = last
		}
		if d.To == haven.VerdictHealthy || alive {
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
	if !vm.lastOutageLasts() {
		return
	}
	vm.Outages = slices.Clone(vm.Outages)
	o := &vm.Outages[len(vm.Outages)-1]
	if o.Until, o.To = at, host; at.Before(o.From) {
		o.Until = o.From
	}
}
