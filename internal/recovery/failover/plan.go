package failover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// Failure is the prediction for some hosts that fail together. Failure plans, what-if answers and drills are all
// built from it. It is not safe for concurrent use.
type Failure struct {
	Hosts       []haven.HostID
	Predictions map[recovery.Cause]map[haven.HostID]*recovery.Prediction
	// Election is how long there would be no master. It is 0 if the master survives.
	Election time.Duration
	Locks    []client.LockWait
	// Unchecked reports whether it is not known yet which hosts can start a VM.
	Unchecked func(haven.VMID) bool

	vms      []*vmrestart.PlanVM
	stopping map[haven.VMID]haven.Priority // the priorities of the VMs that were asked to shut down
	offline  map[haven.VMID]map[haven.HostID]string
	faults   []finding // see AddFaults

	forecaster *recovery.Forecaster
	played     []played
}

// played is the result of one forecast. Most causes of failure lead to the same releases, and share it.
type played struct {
	releases map[haven.VMID]recovery.Release
	recovery.Forecast
	err error
}

// PredictFailure predicts the failure of these hosts by each cause. The result does not refer to the state.
func PredictFailure(s *ledger.State, p *recovery.Predictor, o recovery.PlanningInput, hosts []haven.HostID) *Failure {
	f := &Failure{
		Hosts: hosts, Predictions: map[recovery.Cause]map[haven.HostID]*recovery.Prediction{},
		Unchecked: func(haven.VMID) bool { return false }, offline: o.Offline, stopping: map[haven.VMID]haven.Priority{},
		forecaster: p.Forecaster(o, hosts),
	}
	for _, cause := range recovery.Causes() {
		f.Predictions[cause] = map[haven.HostID]*recovery.Prediction{}
		for _, id := range hosts {
			f.Predictions[cause][id] = new(p.Predict(id, cause, hosts))
		}
	}
	for i := range o.VMs {
		if slices.Contains(hosts, o.VMs[i].Last) {
			f.vms = append(f.vms, &o.VMs[i])
			if vm := s.VMs[o.VMs[i].ID]; vm != nil && vm.StopRequested() {
				f.stopping[vm.ID] = s.PolicyOf(vm).Priority
			}
		}
	}
	return f
}

// AddFaults adds the faults from which the status concludes more than the predictor knows.
func (f *Failure) AddFaults(facts Facts) {
	all := setupFindings(facts)
	for i := range facts.Hosts {
		h := &facts.Hosts[i]
		if !slices.Contains(f.Hosts, h.ID) {
			continue
		}
		all = append(all, cephFinding(h, facts.Upgrading)...)
		if len(h.Served.Paths) > 0 { // The predictor may miss a VM that uses this storage.
			all = append(all, serverFinding(h.ID, recovery.Serves(h.Served)).asOpenOutcome())
		}
	}
	f.faults = slices.DeleteFunc(all, func(x finding) bool { return x.outcomeLevel() == client.LevelWarning })
}

// forecast returns the forecast for these releases.
func (f *Failure) forecast(releases map[haven.VMID]recovery.Release) played {
	if i := slices.IndexFunc(f.played, func(p played) bool { return maps.Equal(p.releases, releases) }); i >= 0 {
		return f.played[i]
	}
	p := played{releases: releases}
	p.Forecast, p.err = f.forecaster.Forecast(releases)
	f.played = append(f.played, p)
	return p
}

// forecasts returns what would become of the VMs, and what would if no hold kept any of them down.
func (f *Failure) forecasts(cause recovery.Cause, proved time.Duration) (actual, unhindered played) {
	releases, lockWaits := map[haven.VMID]recovery.Release{}, map[haven.VMID]recovery.Release{}
	down := 0
	for _, vm := range f.vms {
		prediction := f.Predictions[cause][vm.Last]
		wait, never := lockWait(vm.ID, locksAfter(prediction.RouteOf(vm.ID), f.Locks))
		release := prediction.ReleaseOf(vm.ID, proved)
		release.LockWait, release.StaysLocked = wait, never != ""
		releases[vm.ID] = release
		lockWaits[vm.ID] = recovery.Release{LockWait: wait, StaysLocked: never != ""}
		if release.Never || release.Held {
			down++
		}
	}
	switch down {
	case 0:
		return f.forecast(releases), played{}
	case len(f.vms):
		return played{}, f.forecast(lockWaits)
	}
	return f.forecast(releases), f.forecast(lockWaits)
}

// Plan returns the plan for one cause. VMs that a hold would keep down still show their targets.
func (f *Failure) Plan(cause recovery.Cause) client.FailurePlan {
	p := client.FailurePlan{
		Hosts: f.Hosts, Cause: string(cause), VMs: []client.PlannedVM{},
		Start: client.MillisOf(f.forecaster.Start), Measured: f.forecaster.Measured,
	}
	p.Locks = slices.DeleteFunc(slices.Clone(f.Locks), func(w client.LockWait) bool {
		of := f.Predictions[cause][w.Host]
		return of != nil && of.First.Proof == haven.ProofLease // See locksAfter.
	})
	proved := f.addProofs(&p, cause)
	actual, unhindered := f.forecasts(cause, proved)
	var first recovery.Obstacle
	var answers []client.WhatIfVM
	held := 0
	for _, vm := range f.vms {
		prediction, forecast := f.Predictions[cause][vm.Last], &actual
		route := prediction.RouteOf(vm.ID)
		if route.Obstacles.Clear() == haven.No {
			forecast = &unhindered
			first, held = cmp.Or(first, route.Obstacles.First()), held+1
		}
		v := f.plannedVM(vm, forecast)
		addStart(&p, &v, vm, forecast.Forecast, locksAfter(route, f.Locks))
		f.decide(&v, vm, prediction, forecast.err)
		p.VMs = append(p.VMs, v)
		answers = append(answers, answerFor(v, &p))
	}
	if held > 0 && held == len(p.VMs) {
		p.Hold, p.Problem = first.Hold.Reason, new(Problem(first))
	}
	tally := summary.TallyVMs(answers, p.Locks)
	tally.OnlyProtected = true
	p.Outcome, p.Summary = tally.Outcome(), summary.IfAllFail(f.Hosts, p.Cause)+", "+tally.Clause()+"."
	return p
}

// plannedVM describes where a forecast puts a VM.
func (f *Failure) plannedVM(vm *vmrestart.PlanVM, forecast *played) client.PlannedVM {
	v := PlannedVM(vm, forecast.Placed[vm.ID])
	if priority, stopping := f.stopping[v.VM]; stopping {
		v.Priority, v.Why = priority, StaysOffAsAsked(v.Name)
	}
	v.NoNetwork = f.offline[v.VM][v.To]
	if v.NoNetwork != "" {
		v.Notes = append(slices.Clip(v.Notes), fmt.Sprintf("it would be cut off: on %s, %s", v.To, v.NoNetwork))
	}
	for _, w := range forecast.FailingWaits {
		if w.VM == v.VM {
			v.Notes = append(slices.Clip(v.Notes), "it "+w.Consequence())
		}
	}
	return v
}

// decide sets whether a VM would recover and, if that is not "yes", what stands in the way beside its placement.
func (f *Failure) decide(v *client.PlannedVM, vm *vmrestart.PlanVM, prediction *recovery.Prediction, forecastErr error) {
	route, doubtfulHost := prediction.RouteOf(vm.ID), prediction.UncertainTarget
	obstacle := route.Obstacles.First()
	mayRestartElsewhere := v.Hold != haven.HoldActionNone && !recovery.Pinned(*vm)
	answer := func(recovers haven.Tri, hold, why string) { v.Recovers, v.HeldBy, v.HeldWhy = recovers, hold, why }
	switch {
	case route.Obstacles.Clear() == haven.No:
		answer(haven.No, obstacle.Hold.Reason, obstacleText(obstacle, vm.Last))
	case forecastErr != nil:
		answer(haven.Unknown, "", "Haven could not "+forecastErr.Error())
	case f.Unchecked(vm.ID) && len(doubtfulHost) > 0: // Over an unreliable connection, the VM's check may never finish.
		answer(haven.Unknown, haven.HoldNoHost, obstacleText(doubtfulHost.First(), vm.Last))
	case f.Unchecked(vm.ID):
		answer(haven.Unknown, "", "no other host has confirmed yet that it can start "+vm.Name)
	case v.Hold == haven.HoldLocked && !route.LeavesLocks && mayBeReleased(vm.ID, f.Locks):
		answer(haven.Unknown, v.Hold, releaseUncertain)
	case v.To == "" && v.Hold == "":
		answer(haven.Unknown, "", "the simulated restart of "+vm.Name+" has no result")
	case v.To == "" && v.Hold != haven.HoldLocked && len(doubtfulHost) > 0 && mayRestartElsewhere:
		answer(haven.Unknown, v.Hold, obstacleText(doubtfulHost.First(), vm.Last))
	case v.To == "":
		answer(haven.No, "", "")
	case outcome(f.faults).Recovers == haven.No:
		answer(haven.No, haven.HoldNeedsOperator, f.worstFault())
	case obstacle.Pending:
		answer(haven.Unknown, obstacle.Hold.Reason, obstacleText(obstacle, vm.Last))
	case len(f.faults) > 0:
		answer(haven.Unknown, "", f.worstFault())
	default:
		answer(haven.Yes, "", "")
	}
}

// worstFault describes the first fault that is certain to prevent a recovery, or else the first of all.
func (f *Failure) worstFault() string {
	i := max(0, slices.IndexFunc(f.faults, func(x finding) bool { return x.outcomeLevel() == client.LevelBlocking }))
	return merge(f.faults[i : i+1])[0].Text()
}

// addProofs records in the plan how and when the failed hosts would get their first proof, and which would get
// none. With several hosts, the slowest determines the times. It returns the time of that proof.
func (f *Failure) addProofs(p *client.FailurePlan, cause recovery.Cause) (proved time.Duration) {
	for _, id := range f.Hosts {
		p.OffProved = max(p.OffProved, client.MillisOf(f.Predictions[recovery.PowerLost][id].First.After))
		p.Fenced = max(p.Fenced, client.MillisOf(f.Predictions[recovery.Hung][id].First.After))
		switch r := f.Predictions[cause][id].First; {
		case r.Obstacles.Clear() == haven.No && r.Obstacles.First().Hold.Reason == haven.HoldNoQuorum:
			p.NoMajority = r.Obstacles.First().Hold.Detail
		case r.Obstacles.Clear() == haven.No:
			p.Unproved = append(p.Unproved, id)
		case r.After >= proved:
			p.Proof, proved = r.Proof, r.After
		}
	}
	p.Proved = client.MillisOf(proved)
	return proved
}

// addStart records in v when the VM would run again. A VM that would stay down is counted in p.Left instead.
func addStart(p *client.FailurePlan, v *client.PlannedVM, vm *vmrestart.PlanVM, forecast recovery.Forecast, locks []client.LockWait) {
	wait, never := lockWait(v.VM, locks)
	switch {
	case v.Hold == haven.HoldActionNone:
	case v.To == "":
		p.Left++
		if v.Hold == haven.HoldCapacity {
			p.MissingMiB += v.MemoryMiB + vm.OverheadMiB
		}
	case never != "":
		v.Hold = haven.HoldLocked
		v.Why = fmt.Sprintf("%s could take it, but %s", v.To, never)
		v.To = ""
		p.Left++
		p.Locked++
	default:
		v.Runs, v.LockWait = new(client.MillisOf(forecast.Runs[v.VM])), client.MillisOf(wait)
		p.All = max(p.All, *v.Runs)
	}
}

// answerFor returns the short form of a planned VM's outcome, which the plan's summary, the what-if and the drill share.
// Its Why is a clause.
func answerFor(v client.PlannedVM, plan *client.FailurePlan) client.WhatIfVM {
	a := client.WhatIfVM{VM: v.VM, Name: v.Name, MemoryMiB: v.MemoryMiB}
	switch {
	case v.Hold == haven.HoldActionNone:
		a.Unprotected, a.Why = true, v.Why
	case v.Recovers == haven.Yes:
		a.To, a.Runs, a.Notes = v.To, plan.Proved+*v.Runs, v.Notes
	case v.Recovers == haven.Unknown:
		a.Uncertain, a.Why = true, v.HeldWhy
	default:
		a.Hold, a.Why = cmp.Or(v.HeldBy, v.Hold), cmp.Or(v.HeldWhy, v.Why)
	}
	return a
}

// StaysOffAsAsked explains why a VM that an operator has asked to shut down would not be restarted.
func StaysOffAsAsked(name string) string {
	return "its guest was asked to shut down, so it stays off if it fails now; to withdraw that, run: haven vm start " + plain.ShellQuote(name)
}

// PlannedVM describes the planner's answer for one VM.
func PlannedVM(vm *vmrestart.PlanVM, p vmrestart.Placement) client.PlannedVM {
	return client.PlannedVM{
		VM: vm.ID, Name: vm.Name, Priority: vm.Priority, MemoryMiB: vm.MemoryMiB,
		From: vm.Last, To: p.Host, Hold: p.Hold, Why: p.Why, Notes: vm.Notes,
	}
}

// Problem describes an obstacle as the status would.
func Problem(o recovery.Obstacle) client.ReadinessProblem { return merge([]finding{describe(o)})[0] }

// obstacleText describes an obstacle to the VMs of a failed host. It names the host with the fault only if that is another one.
func obstacleText(o recovery.Obstacle, failed haven.HostID) string {
	if o.Host == failed {
		return describe(o).detail
	}
	return Problem(o).Text()
}
