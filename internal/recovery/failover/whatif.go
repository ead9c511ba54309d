package failover

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// WhatIf describes what would happen if one host failed, with one case for each cause of failure. vms are all VMs
// of that host. platform is why a cloud manager would not recover its guests, or "" if it would.
func (f *Failure) WhatIf(vms []client.VM, names plain.Names, platform string) client.WhatIf {
	return whatIf{host: f.Hosts[0], forecast: f, vms: vms, names: names, platform: platform}.answer()
}

// whatIf holds the inputs from which WhatIf builds its answer.
type whatIf struct {
	host     haven.HostID
	forecast *Failure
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
			a.Summary = summary.IfClause(w.host, c.Cause) + ", " + tally.Clause() + "."
		case cause == recovery.MainsLost && c.Outcome != a.Cases[0].Outcome:
			a.Summary += " " + summary.IfClause(w.host, c.Cause) + ", " + tally.Clause() + "."
		}
		a.Cases = append(a.Cases, c)
	}
	return a
}

func (w whatIf) caseOf(cause recovery.Cause) (client.WhatIfCase, summary.Tally) {
	r := w.forecast.Plan(cause)
	c := client.WhatIfCase{
		Cause: string(cause), Title: summary.Title(string(cause)), VMs: []client.WhatIfVM{},
		Proof: r.Proof, ProofText: summary.ProofSentence(w.host, string(cause), r.Proof), Proved: r.Proved,
	}
	for i := range w.vms {
		if vm := &w.vms[i]; runs(vm) {
			c.VMs = append(c.VMs, w.vmOutcome(vm, &r))
		}
	}
	slices.SortFunc(c.VMs, func(a, b client.WhatIfVM) int {
		return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM))
	})
	tally := summary.TallyVMs(c.VMs, r.Locks)
	c.Outcome = tally.Outcome()
	c.Summary = plain.Sentence(tally.Clause())
	c.Total = tally.LastRestartAfter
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

// vmOutcome returns what would become of one VM.
func (w whatIf) vmOutcome(vm *client.VM, plan *client.FailurePlan) client.WhatIfVM {
	v := client.WhatIfVM{VM: vm.VM, Name: vm.Name, MemoryMiB: vm.MemoryMiB, Unprotected: !MeantToRestart(vm)}
	planned := slices.IndexFunc(plan.VMs, func(p client.PlannedVM) bool { return p.VM == vm.VM })
	guest := guestObstacles(w.forecast.Predictions[recovery.Cause(plan.Cause)][w.host])
	switch {
	case vm.StopRequested:
		v.Why = plain.Capital(StaysOffAsAsked(vm.Name))
	case v.Unprotected && vm.Protected:
		v.Why = "Its priority is off."
	case planned >= 0:
		p := plan.VMs[planned]
		v = answerFor(p, plan)
		if v.Hold != "" && p.HeldBy == "" {
			v.Why = plain.Hold(haven.Hold{Reason: p.Hold, Detail: p.Why}, w.names)
		}
		if v.Why != "" {
			v.Why = plain.Sentence(v.Why)
		}
	case v.Unprotected:
		v.Why = plain.Sentence("Not protected: " + cmp.Or(vm.Why, vm.NotProtected))
	case vm.RecoveredBy == "": // It has arrived since the plan was made, or is leaving.
		v.Uncertain, v.Why = true, "It is not known yet whether another host can start it."
	case guest.Clear() == haven.No:
		v.Hold, v.Why = guest.First().Hold.Reason, Problem(guest.First()).Text()+"."
	case w.platform != "":
		v.Hold, v.Why = haven.HoldPlatform, plain.Sentence(w.platform)
	case len(guest) > 0:
		v.Uncertain, v.Why = true, Problem(guest.First()).Text()+"."
	default:
		v.RecoveredBy = vm.RecoveredBy
	}
	return v
}

// guestObstacles returns what would keep a cloud manager from recovering the guests of a failed host. It does not
// wait for other hosts to list their VMs.
func guestObstacles(p *recovery.Prediction) recovery.Obstacles {
	return slices.DeleteFunc(slices.Concat(p.Off.Obstacles, p.StartObstacles), func(o recovery.Obstacle) bool {
		return o.Hold.Reason == haven.HoldMaybeElsewhere
	})
}

// MeantToRestart reports whether Haven or a cloud manager is to restart a VM when its host fails.
func MeantToRestart(vm *client.VM) bool {
	staysOff := vm.Priority == haven.PriorityOff || vm.StopRequested
	return (vm.Protected && !staysOff) || vm.RecoveredBy != ""
}
