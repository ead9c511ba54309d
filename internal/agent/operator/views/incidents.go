package views

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// Incidents returns the views of all incidents, newest first.
func (vw *Views) Incidents() []client.Incident {
	out := []client.Incident{}
	vw.withBuilder(func(r *viewBuilder) {
		for _, in := range r.s.Incidents {
			out = append(out, r.withIncidentTexts(r.bareIncident(in)))
		}
		for i := range r.s.ClusterOutages {
			out = append(out, r.withIncidentTexts(r.clusterOutage(&r.s.ClusterOutages[i])))
		}
	})
	for i := range out {
		out[i].Timeline = nil
	}
	slices.SortFunc(out, newestFirst)
	return out
}

func newestFirst(x, y client.Incident) int {
	return cmp.Or(y.OpenedAt.Compare(x.OpenedAt), cmp.Compare(x.ID, y.ID))
}

// Incident returns the view of one incident.
func (vw *Views) Incident(id haven.IncidentID) (v client.Incident, err error) {
	err = fmt.Errorf("incident %q: %w", id, haven.ErrNotFound)
	vw.withBuilder(func(r *viewBuilder) {
		if in := r.s.Incidents[id]; in != nil {
			v, err = r.withIncidentTexts(r.bareIncident(in)), nil
			v.Chart = r.facts.Chart(v)
		} else if c := r.s.ClusterOutage(id); c != nil {
			v, err = r.withIncidentTexts(r.clusterOutage(c)), nil
		}
		for i := range v.Timeline {
			v.Timeline[i].WhatText = v.Timeline[i].What
		}
	})
	return v, err
}

// withIncidentTexts returns an incident's view with its summary and its texts in plain words.
func (r *viewBuilder) withIncidentTexts(v client.Incident) client.Incident {
	v.Summary, v.Recording = r.facts.OfIncident(v), r.vw.d.Detector.Recording(v.ID)
	v.HoldText, v.OutcomeText, v.ResponseText = holdText(r.s, v.Hold), v.Outcome, summary.Response(v.Response)
	if v.Proof != nil {
		v.ProofText = plain.Proof(*v.Proof)
	}
	if v.PartialProof != nil {
		v.PartialProofText = plain.Proof(*v.PartialProof)
	}
	for i := range v.Attempts {
		v.Attempts[i].DetailText = v.Attempts[i].Detail
	}
	for i := range v.VMs {
		v.VMs[i].StateText, v.VMs[i].HoldText = summary.VMState(v, v.VMs[i]), holdText(r.s, v.VMs[i].Hold)
		v.VMs[i].ExplanationText = v.VMs[i].Explanation
	}
	return v
}

// bareIncident returns an incident's view without the summary and the display texts that described adds.
func (r *viewBuilder) bareIncident(in *ledger.Incident) client.Incident {
	v := client.Incident{
		ID: in.ID, Host: in.Host, Boot: in.Boot, Step: in.Step, Verdict: in.Verdict, Hold: withoutCountdown(recovery.IncidentHold(in), r.facts.Stale),
		SuspectedAt: in.SuspectedAt, OpenedAt: in.OpenedAt, FailedAt: r.failedAt(in), ClosedAt: in.ClosedAt,
		Outcome: in.Outcome, Proof: in.Proof, Dropped: in.Dropped, Response: in.Response, PartialProof: in.PartialProof, VMs: r.incidentVMs(in), Stopped: r.stoppedVMs(in),
		ActionRequired: actionsAbout(r.facts.Actions, func(a client.ActionRequired) bool { return a.Incident == in.ID }),
	}
	v.Cause = in.Cause
	v.PoweredOffBy, v.BMCLost, v.StaysOff = poweredOffBy(r.s, in), in.BMCLost, in.StaysOff
	switch {
	case in.PowerOn == nil || in.SwitchingOn():
		v.PowerOnDue = recovery.PowersOn(r.s, in, r.vw.d.Config.Current().Hosts[in.Host].Fencing.Action)
	case in.PowerOn.Failed:
		v.StaysOff = "the power-on failed: " + in.PowerOn.Detail
	default:
		v.PoweredOnAt = in.PowerOn.EndedAt
	}
	for _, f := range in.Attempts {
		v.Attempts = append(v.Attempts, client.FenceAttempt{
			N: f.N, Action: f.Action, By: f.By, BegunAt: f.BegunAt, EndedAt: f.EndedAt, Proved: f.Proved, Detail: f.Detail,
			NothingSent: !f.EndedAt.IsZero() && !f.Sent(),
		})
	}
	for _, e := range in.Timeline {
		v.Timeline = append(v.Timeline, client.TimelineEntry{At: e.At, Term: e.Term, By: e.By, Step: e.Step, What: e.What, Evidence: e.Evidence})
	}
	return v
}

// incidentVMs returns an incident's VMs, sorted by name: those that it has freed (released from their host
// for a restart), those that wait until the host is confirmed off, and the cloud manager's guests.
func (r *viewBuilder) incidentVMs(in *ledger.Incident) []client.IncidentVM {
	all := platform.IncidentGuests(r.s, r.vw.d.Config.Current(), in)
	for _, vm := range vmsFreedBy(r.s, in) {
		v := freedVM(vm, in.ID)
		v.Crashes = r.crashesAfter(in, vm)
		r.vw.addRestartedGuest(&v, r.s, in, vm)
		v.Superseded = vm.Incident != in.ID && (vm.Phase != ledger.PhaseOwned || (v.Target == "" && !in.Open()))
		all = append(all, v)
	}
	for _, vm := range recovery.AwaitingProof(r.s, in) {
		all = append(all, r.awaitingVM(vm))
	}
	slices.SortFunc(all, byName)
	return all
}

// freedVM returns a VM that an incident has freed, with the times of its outage and its restart.
func freedVM(vm *ledger.VM, id haven.IncidentID) client.IncidentVM {
	v := incidentVM(vm)
	if o := vm.Order; o != nil && o.Incident == id {
		v.OrderedAt, v.Status, v.ReportedAt, v.Explanation, v.Target = o.CommittedAt, o.Status, o.ReportedAt, o.Detail, o.Target
	}
	if i := slices.IndexFunc(vm.Outages, func(o ledger.Outage) bool { return o.Incident == id && o.Boot != "" }); i >= 0 {
		o := vm.Outages[i]
		v = withBeginning(v, o)
		orderReplaced := v.Target == "" && o.To != ""
		if orderReplaced || o.EndedByStop() {
			v.Hold = haven.Hold{}
			return withOutage(v, o)
		}
		if o.Until.After(v.OrderedAt) && o.Until.Before(v.ReportedAt) { // The start was recorded late.
			v.ReportedAt = o.Until
		}
	}
	return v
}

// vmsFreedBy returns the VMs that an incident has released for a restart: because their host was confirmed
// off or cut off, or because Haven stopped them in response to the incident.
func vmsFreedBy(s *ledger.State, in *ledger.Incident) (all []*ledger.VM) {
	for _, id := range in.VMs {
		if vm := s.VMs[id]; vm != nil {
			all = append(all, vm)
		}
	}
	if in.Response == "" {
		return all
	}
	for _, vm := range s.VMs {
		if (vm.Incident == in.ID || (vm.Order != nil && vm.Order.Incident == in.ID)) && !slices.Contains(in.VMs, vm.ID) {
			all = append(all, vm)
		}
	}
	return all
}

// incidentOf returns the newest incident that affected a VM, or nil.
func (r *viewBuilder) incidentOf(v client.VM) *client.Incident {
	newest := r.s.Incidents[v.Incident]
	if h := r.s.Hosts[v.Owner]; newest == nil && h != nil && v.Phase != string(ledger.PhaseFreed) && v.Desired != string(ledger.DesiredStopped) {
		newest = r.s.Incidents[h.Incident]
	}
	if vm := r.s.RecordOf(v.VM); newest == nil && vm != nil {
		if in := r.lastHostFailure(vm); in != nil || vm.Order == nil {
			return in
		}
		newest = r.s.Incidents[vm.Order.Incident]
	}
	if newest == nil {
		return nil
	}
	in := r.bareIncident(newest)
	return &in
}

// IncidentsOf filters incidents by host and state, if given.
func IncidentsOf(all []client.Incident, host haven.HostID, state string) (any, error) {
	if state != "" && state != "open" && state != "closed" {
		return nil, api.BadRequest(fmt.Errorf("state %.30q: want open or closed", state))
	}
	return slices.DeleteFunc(all, func(in client.Incident) bool {
		return (host != "" && in.Host != host && !slices.Contains(in.Hosts, host)) || (state != "" && (state == "closed") != (in.Step == haven.StepClosed))
	}), nil
}

// poweredOffBy returns the operator who powered off an incident's host in the two minutes before it was
// confirmed off. It returns "" if nobody did, or if a power-on followed in that time.
func poweredOffBy(s *ledger.State, in *ledger.Incident) (by string) {
	if in.Proof == nil || in.Proof.Kind != haven.ProofPowerOff {
		return ""
	}
	for _, a := range s.AuditLog {
		switch before := in.Proof.At.Sub(a.At); {
		case a.Host != in.Host || before < 0 || before > 2*time.Minute || a.Outcome == ledger.OutcomeRefused || a.Outcome == ledger.OutcomeFailed:
		case a.Action == haven.ActionOff:
			by = a.By
		case a.Action == haven.ActionOn:
			by = ""
		}
	}
	return by
}
