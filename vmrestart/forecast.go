package vmrestart

import (
	"math"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// PlanFailure plans for the failure of the given hosts at once, as Survives does:
// the field Last of a VM is the host that it runs on, and starts in flight bound
// nothing. The answers are for the VMs on the failed hosts, in their order.
func PlanFailure(hosts []PlanHost, vms []PlanVM, limits PlanLimits, failed []haven.HostID) []Placement {
	hosts = withGroups(hosts, vms)
	limits.StartsPerHost = math.MaxInt
	down := make([]PlanVM, 0, len(vms))
	for _, vm := range vms {
		if slices.Contains(failed, vm.Last) {
			down = append(down, vm)
		}
	}
	left := slices.DeleteFunc(hosts, func(h PlanHost) bool { return slices.Contains(failed, h.ID) })
	return Plan(down, left, limits)
}

// forecastTurns bounds how often StartTimes looks who may start next.
const forecastTurns = 1000

// StartPace is how fast VMs are started.
type StartPace struct {
	PerHost int           // most starts in flight on one host, at least 1
	Total   int           // and in the whole cluster; 0: no limit
	Took    time.Duration // one start
}

// StartTimes estimates how long after the planning each placed VM runs: by priority,
// by who starts after whom, and by the pace. A guest counts as ready as soon as it
// runs. VMs that are in the phase running run from the beginning on. A VM whose turn
// was not found is missing.
func StartTimes(vms []WaveVM, placed []Placement, pace StartPace) map[haven.VMID]time.Duration {
	begin := time.Unix(0, 0)
	on := map[haven.VMID]haven.HostID{}
	for _, p := range placed {
		on[p.VM] = p.Host
	}
	f := forecast{now: begin, on: on, vms: slices.Clone(vms), at: map[haven.VMID]int{}, busy: map[haven.HostID]int{}, pace: pace}
	for i := range f.vms {
		f.prepare(i)
	}
	times := map[haven.VMID]time.Duration{}
	for range forecastTurns {
		next := f.turn()
		if next.IsZero() {
			break
		}
		f.now = next
		for i := range f.vms {
			if vm := &f.vms[i]; vm.Phase == WaveStarting && !vm.Running.After(f.now) {
				vm.Phase = WaveRunning
				f.busy[on[vm.ID]]--
				f.starting--
				times[vm.ID] = f.now.Sub(begin)
			}
		}
	}
	return times
}

// forecast is a restart that is played through.
type forecast struct {
	now      time.Time
	vms      []WaveVM
	at       map[haven.VMID]int // place in vms
	on       map[haven.VMID]haven.HostID
	busy     map[haven.HostID]int // starts in flight
	starting int                  // and all of them
	pace     StartPace
}

// prepare makes a VM one that runs for long, or one that was queued just now.
func (f *forecast) prepare(i int) {
	vm := &f.vms[i]
	f.at[vm.ID] = i
	vm.Queued, vm.Running = f.now, time.Time{}
	if vm.Phase == WaveRunning {
		vm.Running = f.now.Add(-24 * time.Hour) // longer than any delay that is waited for
	}
	vm.After = slices.Clone(vm.After)
	for k, after := range vm.After {
		if kind, _, err := after.Ready.Parse(); err == nil && kind != haven.ReadyDelay {
			vm.After[k].Ready = haven.ReadyRunning
		}
	}
}

// turn begins the starts that may begin now, and returns when something changes
// next: a VM runs, or a wait is over. Zero: never.
func (f *forecast) turn() (next time.Time) {
	sooner := func(t time.Time) {
		if t.After(f.now) && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	for _, t := range Waves(f.now, f.vms) {
		vm, host := &f.vms[f.at[t.VM]], f.on[t.VM]
		for _, w := range t.Waits {
			sooner(w.Until)
		}
		full := f.pace.Total > 0 && f.starting >= f.pace.Total
		if t.Start && host != "" && !full && f.busy[host] < max(1, f.pace.PerHost) {
			vm.Phase, vm.Running = WaveStarting, f.now.Add(max(f.pace.Took, time.Millisecond))
			f.busy[host]++
			f.starting++
		}
	}
	for i := range f.vms {
		if f.vms[i].Phase == WaveStarting {
			sooner(f.vms[i].Running)
		}
	}
	return next
}
