package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/predict"
	"github.com/haven-ha/haven/internal/agent/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/failover"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/natural"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/summary"
)

func (o *Overview) serveWhatIf(ctx context.Context, c *api.Call) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, predict.DrillTimeout)
	defer cancel()
	host := haven.HostID(c.Path("host"))
	switch conf, known := o.d.Config.Current().Host(host); {
	case !known:
		return nil, fmt.Errorf("host %q: %w", host, haven.ErrNotFound)
	case conf.Role == haven.RoleWitness:
		return nil, api.Refused("%s is a witness: it runs no VMs", host)
	}
	if master, ok := o.d.Consensus.Master(); ok && master != o.d.Host && c.From == "" {
		var answer json.RawMessage
		err := o.d.Client.Get(ctx, master, c.URI(), &answer)
		return answer, err
	}
	if err := o.inService(host); err != nil {
		return nil, err
	}
	f, err := o.d.Planner.Fail(ctx, []haven.HostID{host}, false)
	if err != nil {
		return nil, err
	}
	all := o.d.Views.VMs()
	w := whatIf{host: host, forecast: f, names: vmNames(all), vms: views.VMsOf(all, host), platform: o.platformProblem(host)}
	return w.answer(), nil
}

// inService refuses a host whose failure cannot be simulated, because it is not up.
func (o *Overview) inService(host haven.HostID) (err error) {
	o.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		switch h := s.Hosts[host]; {
		case !o.d.Consensus.IsMaster():
		case h == nil:
			err = api.Refused("%s has not joined the cluster yet", host)
		case h.Over():
			err = api.Refused("%s was declared down and has not rejoined; for details, run: haven explain %s", host, host)
		case h.Incident != "" && s.Incidents[h.Incident] != nil:
			err = api.Refused("%s already has an open incident; for details, run: haven explain %s", host, host)
		}
	})
	return err
}

// platformProblem returns why the cloud manager would not recover the host's guests, if it would not.
func (o *Overview) platformProblem(host haven.HostID) string {
	for _, p := range o.d.PlatformProblems() {
		if p.Level == client.LevelBlocking && p.Cause != client.CausePlatformImageDisks && (len(p.Hosts) == 0 || slices.Contains(p.Hosts, host)) {
			return p.Detail
		}
	}
	return ""
}

// whatIf is what an answer is made from.
type whatIf struct {
	host     haven.HostID
	forecast *failover.Failure
	vms      []client.VM
	names    plain.Names
	platform string // why the cloud manager would not act
}

func (w whatIf) answer() client.WhatIf {
	a := client.WhatIf{Host: w.host, Master: w.forecast.Election > 0, Election: client.MillisOf(w.forecast.Election), Locks: w.forecast.Locks}
	for _, cause := range recovery.Causes() {
		c, tally := w.caseOf(cause)
		switch {
		case len(a.Cases) == 0:
			a.Summary = summary.Condition(w.host, c.Cause) + ", " + tally.Clause() + "."
		case cause == recovery.MainsLost && c.Outcome != a.Cases[0].Outcome:
			a.Summary += " " + summary.Condition(w.host, c.Cause) + ", " + tally.Clause() + "."
		}
		a.Cases = append(a.Cases, c)
	}
	return a
}

func (w whatIf) caseOf(cause recovery.Cause) (client.WhatIfCase, summary.Tally) {
	r := w.forecast.Plan(cause)
	c := client.WhatIfCase{
		Cause: string(cause), Title: summary.Title(string(cause)), VMs: []client.WhatIfVM{},
		Proof: r.Proof, ProofText: summary.Proof(w.host, string(cause), r.Proof), Proved: r.Proved,
	}
	for i := range w.vms {
		if vm := &w.vms[i]; runs(vm) {
			c.VMs = append(c.VMs, w.fate(vm, r))
		}
	}
	slices.SortFunc(c.VMs, func(a, b client.WhatIfVM) int {
		return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM))
	})
	tally := summary.Count(c.VMs, w.forecast.Locks)
	c.Outcome, c.Summary, c.Total = tally.Outcome(), plain.Sentence(tally.Clause()), tally.Last
	if i := slices.IndexFunc(c.VMs, func(vm client.WhatIfVM) bool { return vm.Hold != "" && !vm.Unprotected }); i >= 0 {
		c.Fix = summary.Fix(c.VMs[i].Hold, w.host, c.VMs[i].Name)
	}
	return c, tally
}

// runs reports whether a VM would be affected by the failure of its host.
func runs(vm *client.VM) bool {
	if vm.Protected {
		return vm.Desired == string(ledger.DesiredRunning) && vm.Phase != string(ledger.PhaseFreed)
	}
	return vm.State.Present()
}

// fate returns what would become of one VM.
func (w whatIf) fate(vm *client.VM, plan client.FailurePlan) client.WhatIfVM {
	v := client.WhatIfVM{VM: vm.VM, Name: vm.Name, MemoryMiB: vm.MemoryMiB, Unprotected: !meantToRestart(vm)}
	var p client.PlannedVM
	if i := slices.IndexFunc(plan.VMs, func(p client.PlannedVM) bool { return p.VM == vm.VM }); i >= 0 {
		p = plan.VMs[i]
	}
	host := w.forecast.Predictions[recovery.Cause(plan.Cause)][w.host]
	// A cloud manager does not wait for other hosts to list their VMs.
	guest := slices.DeleteFunc(slices.Concat(host.Off.Obstacles, host.Held), func(o recovery.Obstacle) bool { return o.Hold.Reason == haven.HoldMaybeElsewhere })
	switch {
	case p.To != "" && p.Recovers != haven.No:
		v.To, v.Runs, v.Notes, v.Unprotected = p.To, plan.Proved+*cmp.Or(p.Runs, &plan.All), p.Notes, false
		if p.HeldWhy != "" {
			v.Notes = append(slices.Clip(v.Notes), "this is not certain yet: "+p.HeldWhy)
		}
	case v.Unprotected && vm.Protected:
		v.Why = "Its priority is off."
	case v.Unprotected:
		v.Why = plain.Sentence("Not protected: " + cmp.Or(vm.Why, vm.NotProtected))
	case vm.RecoveredBy != "" && guest.Clear() == haven.No:
		v.Hold, v.Why = guest.First().Hold.Reason, failover.Problem(guest.First()).Text()+"."
	case vm.RecoveredBy != "" && w.platform == "":
		v.RecoveredBy = vm.RecoveredBy
	case vm.RecoveredBy != "":
		v.Hold, v.Why = haven.HoldPlatform, plain.Sentence(w.platform)
	case p.HeldBy != "":
		v.Hold, v.Why = p.HeldBy, plain.Sentence(p.HeldWhy)
	default:
		v.Hold, v.Why = p.Hold, plain.Sentence(plain.Hold(haven.Hold{Reason: p.Hold, Detail: p.Why}, w.names))
	}
	return v
}

func vmNames(vms []client.VM) plain.Names {
	names := make(map[haven.VMID]string, len(vms))
	for i := range vms {
		names[vms[i].VM] = vms[i].Name
	}
	return func(id haven.VMID) string { return names[id] }
}
