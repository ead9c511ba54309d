package failover

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// Failure is the prediction for some hosts that fail together. Failure plans, what-if answers and drills are all
// built from it.
type Failure struct {
	Hosts       []haven.HostID
	Predictions map[recovery.Cause]map[haven.HostID]*recovery.Prediction
	// Election is how long there would be no master. It is 0 if the master survives.
	Election time.Duration
	Locks    []client.LockWait
	// Unchecked reports whether it is not known yet which hosts can start a VM.
	Unchecked func(haven.VMID) bool

	vms       map[haven.VMID]*vmrestart.PlanVM
	stopping  map[haven.VMID]haven.Priority // the priorities of the VMs that were asked to shut down
	forecasts map[recovery.Cause]recovery.Forecast
	offline   map[haven.VMID]map[haven.HostID]string
	start     time.Duration
	measured  int
}

// PredictFailure predicts the failure of these hosts by each cause.
func PredictFailure(s *ledger.State, p *recovery.Predictor, o recovery.PlanningInput, hosts []haven.HostID) *Failure {
	f := &Failure{
		Hosts: hosts, Predictions: map[recovery.Cause]map[haven.HostID]*recovery.Prediction{}, vms: map[haven.VMID]*vmrestart.PlanVM{},
		Unchecked: func(haven.VMID) bool { return false }, offline: o.Offline, stopping: map[haven.VMID]haven.Priority{},
	}
	for _, cause := range recovery.Causes() {
		f.Predictions[cause] = map[haven.HostID]*recovery.Prediction{}
		for _, id := range hosts {
			f.Predictions[cause][id] = new(p.Predict(id, cause, hosts))
		}
	}
	for i := range o.VMs {
		if slices.Contains(hosts, o.VMs[i].Last) {
			f.vms[o.VMs[i].ID] = &o.VMs[i]
			if vm := s.VMs[o.VMs[i].ID]; vm != nil && vm.StopRequested() {
				f.stopping[vm.ID] = s.PolicyOf(vm).Priority
			}
		}
	}
	f.start, f.measured = recovery.StartTook(s)
	f.forecasts = map[recovery.Cause]recovery.Forecast{}
	usual := p.Forecast(o, hosts, nil, f.start)
	for _, cause := range recovery.Causes() {
		f.forecasts[cause] = usual
		if delays, someRestart := f.delays(cause); len(delays) > 0 && someRestart {
			f.forecasts[cause] = p.Forecast(o, hosts, delays, f.start)
		}
	}
	return f
}

// delays returns the VMs that could not restart after the first proof about their host, such as a storage cut that
// does not cover their disks. It also reports whether any VM could restart at all.
func (f *Failure) delays(cause recovery.Cause) (delays map[haven.VMID]recovery.Delay, someRestart bool) {
	delays = map[haven.VMID]recovery.Delay{}
	for id, vm := range f.vms {
		d := f.Predictions[cause][vm.Last].DelayOf(id)
		if d != (recovery.Delay{}) {
			delays[id] = d
		}
		someRestart = someRestart || !d.StaysDown()
	}
	return delays, someRestart
}

// Plan returns the plan for one cause. VMs that a hold would keep down still show their targets.
func (f *Failure) Plan(cause recovery.Cause) client.FailurePlan {
	p := client.FailurePlan{Hosts: f.Hosts, Cause: string(cause), VMs: []client.PlannedVM{}, Start: client.MillisOf(f.start), Measured: f.measured}
	p.Locks = slices.DeleteFunc(slices.Clone(f.Locks), func(w client.LockWait) bool {
		of := f.Predictions[cause][w.Host]
		return of != nil && of.First.Proof == haven.ProofLease // See locksAfter.
	})
	f.addProofs(&p, cause)
	var first recovery.Obstacle
	held := 0
	for _, placed := range f.forecasts[cause].Placed {
		vm := f.vms[placed.VM]
		v, route := PlannedVM(vm, placed), f.Predictions[cause][vm.Last].RouteOf(vm.ID)
		if priority, stopping := f.stopping[v.VM]; stopping {
			v.Priority, v.Why = priority, StaysOffAsAsked(v.Name)
		}
		f.addStart(&p, &v, route)
		v.NoNetwork = f.offline[v.VM][v.To]
		if v.NoNetwork != "" {
			v.Notes = append(slices.Clip(v.Notes), fmt.Sprintf("it would be cut off: on %s, %s", v.To, v.NoNetwork))
		}
		for _, w := range f.forecasts[cause].FailingWaits {
			if w.VM == v.VM {
				v.Notes = append(slices.Clip(v.Notes), "it "+w.Consequence())
			}
		}
		open := f.Predictions[cause][vm.Last].UncertainTarget
		mayRestartElsewhere := v.Hold != haven.HoldActionNone && !recovery.Pinned(*vm)
		switch o := route.Obstacles.First(); {
		case route.Obstacles.Clear() == haven.No:
			v.Recovers = haven.No
			v.HeldBy = o.Hold.Reason
			v.HeldWhy = obstacleText(o, vm.Last)
			first, held = cmp.Or(first, o), held+1
		case f.Unchecked(vm.ID) && len(open) > 0: // Over an unreliable connection, the VM's check may never finish.
			v.HeldBy, v.HeldWhy = haven.HoldNoHost, obstacleText(open.First(), vm.Last)
		case f.Unchecked(vm.ID):
		case placed.Host == "" && len(open) > 0 && mayRestartElsewhere:
			v.HeldBy, v.HeldWhy = v.Hold, obstacleText(open.First(), vm.Last)
		case v.Hold == haven.HoldLocked && !route.LeavesLocks && mayBeReleased(vm.ID, f.Locks):
			v.HeldBy, v.HeldWhy = v.Hold, releaseUncertain
		case v.To == "":
			v.Recovers = haven.No
		case o.Pending:
			v.HeldBy, v.HeldWhy = o.Hold.Reason, obstacleText(o, vm.Last)
		default:
			v.Recovers = haven.Yes
		}
		p.VMs = append(p.VMs, v)
	}
	if held > 0 && held == len(p.VMs) {
		p.Hold, p.Problem = first.Hold.Reason, new(Problem(first))
	}
	return p
}

// addProofs records in the plan how and when the failed hosts would get their first proof, and which would get
// none. With several hosts, the slowest determines the times.
func (f *Failure) addProofs(p *client.FailurePlan, cause recovery.Cause) {
	for _, id := range f.Hosts {
		p.OffProved = max(p.OffProved, client.MillisOf(f.Predictions[recovery.PowerLost][id].First.After))
		p.Fenced = max(p.Fenced, client.MillisOf(f.Predictions[recovery.Hung][id].First.After))
		switch r := f.Predictions[cause][id].First; {
		case r.Obstacles.Clear() == haven.No && r.Obstacles.First().Hold.Reason == haven.HoldNoQuorum:
			p.NoMajority = r.Obstacles.First().Hold.Detail
		case r.Obstacles.Clear() == haven.No:
			p.Unproved = append(p.Unproved, id)
		case r.After >= p.Proved.Duration():
			p.Proof, p.Proved = r.Proof, client.MillisOf(r.After)
		}
	}
}

// addStart records in v when the VM would run again. A VM that would stay down is counted in p.Left instead.
func (f *Failure) addStart(p *client.FailurePlan, v *client.PlannedVM, route recovery.Route) {
	wait, never := lockWait(v.VM, locksAfter(route, f.Locks))
	cause := recovery.Cause(p.Cause)
	runs, timed := f.forecasts[cause].Runs[v.VM]
	if first := f.vms[f.forecasts[cause].AwaitsProofFor[v.VM]]; first != nil {
		route.After = max(route.After, f.Predictions[cause][first.Last].RouteOf(first.ID).After)
	}
	switch {
	case v.Hold == haven.HoldActionNone:
	case v.To == "":
		p.Left++
		if v.Hold == haven.HoldCapacity {
			p.MissingMiB += v.MemoryMiB + f.vms[v.VM].OverheadMiB
		}
	case never != "":
		v.Hold = haven.HoldLocked
		v.Why = fmt.Sprintf("%s could take it, but %s", v.To, never)
		v.To = ""
		p.Left++
		p.Locked++
	case timed:
		if route.Obstacles.Clear() != haven.No {
			runs += max(0, route.After-p.Proved.Duration()) // This VM may have to wait for a later proof than the first.
		}
		v.Runs, v.LockWait = new(client.MillisOf(runs+wait)), client.MillisOf(wait)
		p.All = max(p.All, *v.Runs)
	}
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
