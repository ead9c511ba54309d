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
	"github.com/haven-ha/haven/internal/recovery"
)

// addTrouble adds two problems to a VM's view that neither its state nor a hold shows: that it crashed
// recently, and that its host failed while the VM was saved (suspended to disk).
func addTrouble(v *client.VM, s *ledger.State, vm *ledger.VM, now time.Time) {
	if v.Crashes = crashesSince(s, vm, now.Add(-summary.RecentWindow)); v.Crashes != nil {
		v.CrashesText = summary.Facts{Now: now}.CrashClause(*v.Crashes)
	}
	if vm.Saved() && !vm.Save.HostLost.IsZero() && !s.OptedOut(vm.ID) {
		v.LeftSaved = &client.LeftSaved{Since: vm.Save.HostLost, Incident: vm.Save.Incident, HostBack: s.IsLiveBoot(vm.Owner, vm.OwnerBoot)}
		if !v.LeftSaved.HostBack {
			v.State, v.Reason = haven.VMShutOff, "saved"
		}
		about := summary.Facts{Now: now}.OfLeftSaved(*v)
		v.Why = about.Happened + " " + about.Next + " " + about.Command
		if s.Incidents[vm.Save.Incident] != nil {
			v.Incident = vm.Save.Incident
		}
	}
}

// crashesSince counts a VM's unexpected stops after a time. It returns nil for none.
func crashesSince(s *ledger.State, vm *ledger.VM, since time.Time) (c *client.Crashes) {
	for _, o := range vm.Outages {
		if o.Cause != ledger.FreedByGone || o.From.Before(since) {
			continue
		}
		if c == nil {
			c = &client.Crashes{First: o.From, More: len(vm.Outages) == s.OutageLimit() && vm.Outages[0].From.After(since)}
		}
		c.Count, c.Last, c.Host = c.Count+1, o.From, o.Host
	}
	return c
}

// troubledVMs returns short views of the VMs that crashed recently or were left saved, by name.
func (r *viewBuilder) troubledVMs() (all []client.VM) {
	for id, vm := range r.s.VMs {
		if vm.Unprotected || (len(vm.Outages) == 0 && !vm.Saved()) {
			continue
		}
		v := client.VM{VM: id, Name: vm.Name, Owner: vm.Owner, Protected: true, Desired: string(vm.Desired), Phase: string(vm.Phase), Hold: vm.Hold}
		if addTrouble(&v, r.s, vm, r.facts.Now); v.Crashes != nil || v.LeftSaved != nil {
			v.State = r.vw.ReportedState(vm).State
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b client.VM) int { return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM)) })
	return all
}

// stoppedVMs returns the protected VMs that were off, or had been asked to shut down, when an incident's host
// failed. They are sorted by name.
func (r *viewBuilder) stoppedVMs(in *ledger.Incident) (all []client.StoppedVM) {
	stopped := in.Stopped
	if in.Proof == nil && in.Open() && in.Verdict.Actionable() {
		stopped = r.s.StoppedOn(in.Host, in.Boot)
	}
	for _, v := range stopped {
		if vm := r.s.VMs[v.VM]; vm != nil {
			all = append(all, client.StoppedVM{VM: v.VM, Name: vm.Name, Saved: v.Saved})
		}
	}
	for _, vm := range recovery.LeftOffBy(r.s, in) {
		all = append(all, client.StoppedVM{VM: vm.ID, Name: vm.Name, StopRequested: true})
	}
	slices.SortStableFunc(all, func(a, b client.StoppedVM) int { return natural.Compare(a.Name, b.Name) })
	return all
}

// crashesAfter counts the recent crashes of a VM since an incident restarted it.
func (r *viewBuilder) crashesAfter(in *ledger.Incident, vm *ledger.VM) *client.Crashes {
	if r.facts.Now.Sub(in.OpenedAt) > summary.RecentWindow {
		return nil
	}
	return crashesSince(r.s, vm, in.OpenedAt)
}
