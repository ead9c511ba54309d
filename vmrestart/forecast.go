package vmrestart

import (
	"math"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// PlanFailure plans for the simultaneous failure of the given hosts. As in [Survives], PlanVM.Last is
// the host that a VM runs on, and the limit on concurrent starts is ignored. It returns placements for
// the VMs of the failed hosts, in the order of vms.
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

// forecastTurns limits the steps of the simulation in StartTimes.
const forecastTurns = 1000

// StartPace is how fast VMs are started.
type StartPace struct {
	PerHost int           // most starts in flight on one host, at least 1
	Total   int           // the same for the whole cluster; 0: no limit
	Took    time.Duration // duration of one start
}

// StartTimes estimates how long after planning each placed VM is running, from the priorities, the
// start-after dependencies and the pace. It assumes that a guest meets every condition as soon as it runs,
// except those in NeverMeets. VMs in WaveRunning count as running from the beginning. A VM that the simulation
// does not start is omitted.
func StartTimes(vms []WaveVM, placed []Placement, pace StartPace) map[haven.VMID]time.Duration {
	begin := time.Unix(0, 0)
	on := map[haven.VMID]haven.HostID{}
	for _, p := range placed {
		on[p.VM] = p.Host
	}
	f := forecast{now: begin, targetHost: on, vms: slices.Clone(vms), indexOf: map[haven.VMID]int{}, busy: map[haven.HostID]int{}, pace: pace}
	f.awaited = Awaited(vms)
	for i := range f.vms {
		f.prepare(i)
	}
	times := map[haven.VMID]time.Duration{}
	for range forecastTurns {
		next := f.beginDueStarts()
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

// forecast is the state of a simulated restart.
type forecast struct {
	now        time.Time
	vms        []WaveVM
	indexOf    map[haven.VMID]int // index in vms
	awaited    map[haven.VMID][]haven.Readiness
	targetHost map[haven.VMID]haven.HostID
	busy       map[haven.HostID]int // starts in flight
	starting   int                  // starts in flight on all hosts
	pace       StartPace
}

// prepare sets a VM's initial state: running for a long time, or queued just now.
func (f *forecast) prepare(i int) {
	vm := &f.vms[i]
	f.indexOf[vm.ID] = i
	vm.Queued, vm.Running = f.now, time.Time{}
	if vm.Phase == WaveRunning {
		vm.Queued = f.now.Add(-24 * time.Hour) // longer than any delay or timeout
		f.runFrom(vm, vm.Queued)
	}
}

// runFrom sets the time from which a VM runs, and meets the conditions that it can meet.
func (f *forecast) runFrom(vm *WaveVM, at time.Time) {
	vm.Running = at
	vm.Agent, vm.Ports = time.Time{}, nil
	for _, ready := range f.awaited[vm.ID] {
		kind, port, _ := ready.Parse() // An invalid condition is never met.
		switch {
		case slices.Contains(vm.NeverMeets, ready):
		case kind == haven.ReadyAgent:
			vm.Agent = at
		case kind == haven.ReadyTCP:
			if vm.Ports == nil {
				vm.Ports = map[int]time.Time{}
			}
			vm.Ports[port] = at
		}
	}
}

// beginDueStarts begins the starts that are due. It returns the next time at which a start completes or a wait
// ends, or zero if there is none.
func (f *forecast) beginDueStarts() (next time.Time) {
	sooner := func(t time.Time) {
		if t.After(f.now) && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	for _, t := range Waves(f.now, f.vms) {
		vm, host := &f.vms[f.indexOf[t.VM]], f.targetHost[t.VM]
		for _, w := range t.Waits {
			sooner(w.Until)
		}
		full := f.pace.Total > 0 && f.starting >= f.pace.Total
		if t.Start && host != "" && !full && f.busy[host] < max(1, f.pace.PerHost) {
			vm.Phase = WaveStarting
			f.runFrom(vm, f.now.Add(max(f.pace.Took, time.Millisecond)))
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
