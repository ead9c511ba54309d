package views

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

// clusterOutage returns an outage of the whole cluster as an incident, without its summary.
func (r *viewBuilder) clusterOutage(c *ledger.ClusterOutage) client.Incident {
	in := client.Incident{
		ID: c.ID, Step: haven.StepRestarting, Verdict: haven.VerdictFailed, SuspectedAt: c.From, OpenedAt: c.BackAt, ClosedAt: c.ClosedAt,
		Missing: outage.Missing(r.s, c),
	}
	note := func(at time.Time, step haven.Step, what string) {
		if !at.IsZero() {
			in.Timeline = append(in.Timeline, client.TimelineEntry{At: at, By: c.By, Step: step, What: what})
		}
	}
	note(c.From, haven.StepSuspected, "the last time that any host is known to have run")
	note(c.BackAt, haven.StepRestarting, "the cluster has a master again")
	note(c.ClosedAt, haven.StepClosed, "incident closed: no VM is waiting")
	if !c.ClosedAt.IsZero() {
		in.Step = haven.StepClosed
	}
	for _, b := range c.Boots {
		in.Hosts = append(in.Hosts, b.Host)
	}
	down, unproved := outage.VMs(r.s, c)
	for _, a := range append(down, outage.RestartedAfter(r.s, c)...) {
		in.VMs = append(in.VMs, withGuestAfter(withOutage(incidentVM(a.VM), a.Outage), a.VM, a.Outage))
	}
	for _, vm := range unproved {
		in.VMs = append(in.VMs, r.awaitingVM(vm))
	}
	slices.SortFunc(in.VMs, byName)
	return in
}

func (r *viewBuilder) outageOf(in client.Incident) summary.OutageRelation {
	switch {
	case outage.Covering(r.s, ledger.HostBoot{Host: in.Host, Boot: in.Boot}, in.OpenedAt) != nil:
		return summary.DownInOutage
	case outage.CameBackAround(r.s, in.OpenedAt):
		return summary.AfterOutage
	}
	return summary.NoOutage
}

// failedAt is like [ledger.State.FailedAt], with what the master has seen itself.
func (r *viewBuilder) failedAt(in *ledger.Incident) time.Time {
	at := r.s.FailedAt(in, r.facts.Now)
	if at.IsZero() {
		return at
	}
	term := r.vw.d.Master.CurrentTerm()
	if term == nil {
		return at
	}
	evidence := r.vw.d.Master.OutageEvidence(term, r.facts.Now)
	switch silent := evidence.SilentSince(r.s, ledger.HostBoot{Host: in.Host, Boot: in.Boot}, in, at); {
	case !silent.After(in.OpenedAt):
		return time.Time{}
	case silent.Before(at):
		return silent
	}
	return at
}

func incidentVM(vm *ledger.VM) client.IncidentVM {
	return client.IncidentVM{VM: vm.ID, Name: vm.Name, Phase: string(vm.Phase), Owner: vm.Owner, Epoch: vm.Epoch, Hold: vm.Hold}
}

func byName(a, b client.IncidentVM) int {
	return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM))
}

// withBeginning adds when a VM went down.
func withBeginning(v client.IncidentVM, o ledger.Outage) client.IncidentVM {
	v.DownSince, v.DownBy = o.Start(), o.From
	v.AtLeast = o.StartUnknown()
	v.NoMaster = o.NoMaster
	return v
}

// awaitingVM returns the view of a VM that cannot restart before its host is confirmed off.
func (r *viewBuilder) awaitingVM(vm *ledger.VM) client.IncidentVM {
	v := incidentVM(vm)
	v.AwaitsProof = true
	if o, presumed := r.presumedOutage(vm); presumed {
		return withBeginning(v, o)
	}
	return v
}

// withOutage adds when a VM went down, and where and when it ran again.
func withOutage(v client.IncidentVM, o ledger.Outage) client.IncidentVM {
	v = withBeginning(v, o)
	if o.To != "" {
		v.Status, v.ReportedAt, v.Target = haven.OrderStarted, o.Until, o.To
	}
	if o.EndedByStop() {
		v.Phase = "stopped"
	}
	return v
}

// lastHostFailure returns the latest host failure that took a VM down, or nil. If the host rebooted before
// an incident could be opened, the result is a made-up incident without an ID.
func (r *viewBuilder) lastHostFailure(vm *ledger.VM) *client.Incident {
	for _, o := range slices.Backward(vm.Outages) {
		switch c := outage.Cause(r.s, o); {
		case c != nil:
			return new(r.clusterOutage(c))
		case o.Incident != "":
			if in := r.s.Incidents[o.Incident]; in != nil {
				return new(r.bareIncident(in))
			}
			return nil
		case o.Cause == ledger.FreedByReboot, o.Cause == ledger.FreedByHostShutdown:
			return new(rebootIncident(outage.Affected{VM: vm, Outage: o}))
		}
	}
	return nil
}
