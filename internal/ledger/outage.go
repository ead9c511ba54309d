package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// OutagesLevel is the level from which outages are recorded.
	OutagesLevel = 3
	// MaxOutages is how many outages are kept for each VM.
	MaxOutages = 10
)

// Outage is a period in which a protected VM was to run and did not. No decision depends on it.
type Outage struct {
	From     time.Time        `json:"from"`
	Until    time.Time        `json:"until,omitzero"` // zero while it lasts
	Cause    FreedBy          `json:"cause"`
	Host     haven.HostID     `json:"host"`
	To       haven.HostID     `json:"to,omitempty"`
	Incident haven.IncidentID `json:"incident,omitempty"`
}

// beginOutage records that a VM which ran is about to be freed.
func (s *State) beginOutage(vm *VM, why Freed, incident haven.IncidentID) {
	if s.Level < OutagesLevel || vm.Passenger || vm.Phase != PhaseOwned {
		return
	}
	o := Outage{From: why.At, Cause: why.By, Host: why.Host, Incident: incident}
	if why.By == FreedByProof || why.By == FreedByReboot || why.By == FreedByFence {
		o.From = silentSince(s.Decisions, why, s.Incidents[incident])
	}
	if n := len(vm.Outages); n > 0 && o.From.Before(vm.Outages[n-1].Until) {
		o.From = vm.Outages[n-1].Until
	}
	vm.Outages = keepLast(append(slices.Clone(vm.Outages), o), MaxOutages)
}

// FailedAt returns when the host of an incident stopped showing activity. It is zero unless
// the host has failed, and the incident began earlier with a lesser problem.
func (s *State) FailedAt(in *Incident, now time.Time) time.Time {
	if !in.Verdict.Actionable() || !in.Open() && in.Proof == nil {
		return time.Time{}
	}
	decisions := s.Decisions
	if in.Proof != nil { // A host that was only cut off from its storage may send heartbeats again later.
		now = in.Proof.At
		for len(decisions) > 0 && decisions[len(decisions)-1].At.After(now) {
			decisions = decisions[:len(decisions)-1]
		}
	}
	if since := silentSince(decisions, Freed{Host: in.Host, Boot: in.Boot, At: now}, in); since.After(in.OpenedAt) {
		return since
	}
	return time.Time{}
}

// silentSince returns when a host whose VMs are being freed stopped showing activity. An
// incident may be much older than that: VMs go on running on a host that only lost its agent.
func silentSince(decisions []Decision, why Freed, in *Incident) time.Time {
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
		if slices.Contains(alive, d.To) && last.After(since) {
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

// endOutage records that a VM runs again, if it was down.
func (vm *VM) endOutage(host haven.HostID, at time.Time) {
	n := len(vm.Outages)
	if n == 0 || vm.Outages[n-1].To != "" {
		return
	}
	vm.Outages = slices.Clone(vm.Outages)
	o := &vm.Outages[n-1]
	if o.Until, o.To = at, host; at.Before(o.From) {
		o.Until = o.From
	}
}
