package failover

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// Drill returns the plan for the failure of one host as a timeline. guests are that host's guests of a cloud manager.
func (f *Failure) Drill(cause recovery.Cause, guests []client.DrillVM) client.DrillWalk {
	plan, prediction := f.Plan(cause), f.Predictions[cause][f.Hosts[0]]
	w := client.DrillWalk{Cause: string(cause), VMs: []client.DrillVM{}}
	if all := slices.Concat(prediction.First.Obstacles, prediction.StartObstacles); all.Clear() == haven.No {
		w.Held = []string{drillHold(all.First())}
	}
	restarted := 0
	for _, v := range plan.VMs {
		a := answerFor(v, &plan)
		vm := client.DrillVM{VM: v.VM, Name: v.Name, To: a.To, Runs: a.Runs, Unprotected: a.Unprotected, Uncertain: a.Uncertain}
		switch {
		case a.To != "":
			vm.Why, vm.Notes = v.Why, v.Notes
			restarted++
		case a.Uncertain:
			vm.Text = a.Why
		default:
			vm.Hold = cmp.Or(a.Hold, v.Hold) + ": " + a.Why
		}
		w.VMs, w.Total = append(w.VMs, vm), max(w.Total, vm.Runs)
	}
	obstacles := guestObstacles(prediction)
	for _, g := range guests {
		switch {
		case g.RecoveredBy == "" || len(obstacles) == 0:
		case obstacles.Clear() == haven.No:
			g.RecoveredBy, g.Hold = "", drillHold(obstacles.First())
		default:
			g.RecoveredBy, g.Uncertain, g.Text = "", true, Problem(obstacles.First()).Text()
		}
		w.VMs = append(w.VMs, g)
	}
	steps := f.stepsToProof(prediction.First, cause)
	if restarted > 0 {
		steps = append(steps, lockSteps(&plan, prediction.First)...)
		w.ElectionAdds = client.MillisOf(prediction.ElectionAdds)
	}
	if waits := func(vm client.DrillVM) bool { return vm.To == "" && !vm.Unprotected }; restarted > 0 && !slices.ContainsFunc(w.VMs, waits) {
		steps = append(steps, client.DrillStep{After: w.Total, What: "incident closed: " + plain.Count(restarted, "VM") + " restarted"})
	}
	setSteps(&w, steps)
	return w
}

// drillHold returns an obstacle in the form "reason: detail".
func drillHold(o recovery.Obstacle) string {
	if o.Hold.Reason == haven.HoldNoQuorum && o.Fault == recovery.FaultUsual {
		return o.Hold.Reason + ": " + o.Hold.Detail
	}
	return o.Hold.Reason + ": " + Problem(o).Text()
}

// stepsToProof returns the steps of a route. Of one that may not lead to a proof, only the first is certain.
func (f *Failure) stepsToProof(route recovery.Route, cause recovery.Cause) []client.DrillStep {
	step := func(after time.Duration, what string) client.DrillStep {
		return client.DrillStep{After: client.MillisOf(after), What: what}
	}
	if route.Proof == "" {
		return []client.DrillStep{}
	}
	steps := []client.DrillStep{step(route.Suspected, "the host's network heartbeats have stopped")}
	if len(route.Obstacles) > 0 {
		return steps
	}
	if f.Election > 0 {
		steps = append(steps, step(f.Election, "a new master is elected"))
	}
	if route.Detected > 0 {
		steps = append(steps, step(route.Detected, "failure detected"))
	}
	proof := "confirmed off: its fence device has powered it off"
	switch {
	case route.Proof == haven.ProofWatchdog:
		proof = "confirmed off: its watchdog has reset it"
	case route.Proof == haven.ProofLease:
		proof = "its storage lease has expired, and its NFS sessions have ended"
	case route.Proof == haven.ProofStorageCut:
		proof = "it is cut off from the storage"
	case cause == recovery.PowerLost:
		proof = "confirmed off by its fence device"
	}
	return append(steps, step(route.After, proof))
}

// lockSteps returns a step for each lock whose end a VM waits for.
func lockSteps(plan *client.FailurePlan, route recovery.Route) (steps []client.DrillStep) {
	for _, w := range locksAfter(route, plan.Locks) {
		if w.End != client.LockEndNever && w.Wait > 0 && w.Wait <= plan.All {
			steps = append(steps, client.DrillStep{After: plan.Proved + w.Wait, What: "the dead host's locks on " + w.Place + " end"})
		}
	}
	return steps
}

// setSteps sorts the steps, and computes how long each takes.
func setSteps(w *client.DrillWalk, steps []client.DrillStep) {
	slices.SortStableFunc(steps, func(a, b client.DrillStep) int { return cmp.Compare(a.After, b.After) })
	var last, longest client.Millis
	for i := range steps {
		s := &steps[i]
		s.Took, last = s.After-last, s.After
		if s.Took > longest {
			longest, w.Slowest = s.Took, s.What
		}
	}
	w.Steps, w.Total = steps, cmp.Or(w.Total, last)
}
