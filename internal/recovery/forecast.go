package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// A Predictor says whether and when a proof would free the VMs of a failed host. A Forecaster takes it from there: it
// frees them in a copy of the ledger, and lets a real Machine place and start them in simulated time.

// Release says what would keep a VM from restarting right after the first proof. The zero value means that nothing would.
type Release struct {
	// After is how much later the proof comes that frees this VM. Never means that none does.
	After time.Duration
	Never bool
	// Held means that a hold keeps the VM down although it is freed.
	Held bool
	// LockWait is how long its disks stay locked after its proof. StaysLocked means that the locks do not end.
	LockWait    time.Duration
	StaysLocked bool
}

// Forecast is where and when the VMs of failed hosts would restart.
type Forecast struct {
	// Placed has the answer for each VM that was freed. One without a host has the hold that it would get.
	Placed map[haven.VMID]vmrestart.Placement
	// Runs is the time from the first proof until the VM runs again.
	Runs map[haven.VMID]time.Duration
	// FailingWaits are the waits of these VMs that would end only with their timeout. Runs includes them.
	FailingWaits []FailingWait
}

// Forecaster makes forecasts for one failure. It has its own copy of all that it needs, so the ledger may change
// while it works.
type Forecaster struct {
	// Start is how long one start takes: the median of Measured starts, or a guess if there are none.
	Start    time.Duration
	Measured int

	cfg     Config
	in      Input
	excerpt ledger.Excerpt
	failed  []haven.HostID
	// vms are the VMs of the failed hosts, with the results of the checks of their needs.
	vms map[haven.VMID]*vmrestart.PlanVM
	// hosts says which hosts would take VMs after the failure.
	hosts        map[haven.HostID]vmrestart.PlanHost
	failingWaits []FailingWait
}

// Forecaster prepares forecasts for the failure of these hosts at once.
func (p *Predictor) Forecaster(o PlanningInput, failed []haven.HostID) *Forecaster {
	in := &p.m.in
	f := &Forecaster{
		cfg: p.m.cfg, failed: failed, failingWaits: p.failingWaits,
		in:  Input{Now: in.Now, Self: in.Self, Term: in.Term, SafetyLimits: in.SafetyLimits, Hosts: in.Hosts, Networks: in.Networks},
		vms: map[haven.VMID]*vmrestart.PlanVM{}, hosts: map[haven.HostID]vmrestart.PlanHost{},
	}
	f.Start, f.Measured = startTook(p.s)
	for i := range o.VMs {
		if vm := &o.VMs[i]; slices.Contains(failed, vm.Last) {
			f.vms[vm.ID] = vm
		}
	}
	for _, h := range p.candidatesAfter(o.Hosts, failed) {
		f.hosts[h.ID] = h
	}
	f.excerpt = p.s.Excerpt(f.affectsRestarts(p.s))
	return f
}

// awaitedNames returns the names and UUIDs that the start_after fields of all VMs have.
func awaitedNames(s *ledger.State) map[string]bool {
	names := map[string]bool{}
	for _, vm := range s.VMs {
		for _, after := range s.DeclaredStartAfter(vm) {
			names[after.VM] = true
			names[strings.ToLower(after.VM)] = true // A UUID may be in capitals.
		}
	}
	return names
}

// affectsRestarts returns a predicate for the VMs whose records the restarts would read. Any other VM affects them only
// through its host's report.
func (f *Forecaster) affectsRestarts(s *ledger.State) func(*ledger.VM) bool {
	down := ledger.State{VMs: map[haven.VMID]*ledger.VM{}, Overrides: s.Overrides}
	groups := map[string]bool{}
	for id, vm := range s.VMs {
		if f.vms[id] != nil || vm.Phase == ledger.PhaseFreed {
			down.VMs[id] = vm
			for _, g := range s.DeclaredGroups(vm) {
				groups[g.Name] = true
			}
		}
	}
	awaited := awaitedNames(&down)
	return func(vm *ledger.VM) bool {
		switch {
		case down.VMs[vm.ID] != nil:
			return true
		case slices.Contains(f.failed, vm.Owner): // It would not restart.
			return false
		case awaited[vm.Name], awaited[string(vm.ID)]:
			return true
		case slices.ContainsFunc(s.DeclaredGroups(vm), func(g haven.Group) bool { return groups[g.Name] }):
			return true
		case vm.CurrentCutOff() != nil: // Its host is the last choice for other guests of its network.
			return true
		case vm.Phase == ledger.PhaseOrdered, vm.OpenMigration() != nil: // It takes room that no report shows yet.
			return true
		}
		return vm.RunsOrStarts() && f.in.Hosts[vm.Owner].CurrentInventory().Has(vm.ID) == haven.No
	}
}

// candidatesAfter returns the planner's hosts as they would be after a failure. A host that has lost its stores gets no
// VMs while a store works for another host. It gets them again once the last such host has failed; see Candidates.
func (p *Predictor) candidatesAfter(hosts []vmrestart.PlanHost, failed []haven.HostID) []vmrestart.PlanHost {
	for id, facts := range p.f.Hosts {
		readsStore := len(facts.Stores) > 0 && !facts.readsNoStore() && !slices.Contains(failed, id)
		mayReadStore := p.f.rejoins(id, p.m.in.Self, failed) // Only the next master will get its report.
		if readsStore || mayReadStore {
			return hosts
		}
	}
	hosts = slices.Clone(hosts)
	for i, candidate := range hosts {
		if view := p.m.in.Hosts[candidate.ID]; view.Verdict == haven.VerdictStorageLost {
			view.Verdict, view.Quarantine = haven.VerdictUnknown, ""
			hosts[i].Refuses = whyRefusesVMs(p.s, p.s.Hosts[candidate.ID], view)
		}
	}
	return hosts
}

// Forecast plays the restarts. releases has the VMs that could not restart right after the first proof.
func (f *Forecaster) Forecast(releases map[haven.VMID]Release) (_ Forecast, err error) {
	defer func() { // A forecast runs in the master, which must survive whatever the machine makes of an assumed state.
		if cause := recover(); cause != nil {
			err = fmt.Errorf("simulate the restarts: %v", cause)
		}
	}()
	s, err := f.excerpt.State()
	if err != nil {
		return Forecast{}, err
	}
	r := newRehearsal(f, s, releases)
	if err := r.run(); err != nil {
		return Forecast{}, err
	}
	r.result.FailingWaits = slices.DeleteFunc(slices.Clone(f.failingWaits), func(w FailingWait) bool {
		return r.result.Placed[w.VM].Host == "" || !w.failsOn(r.result.Placed[w.On].Host)
	})
	return r.result, nil
}

// Unplaced is like PlanningInput.Unplaced, for the one failure of this forecaster.
func (f *Forecaster) Unplaced() (left []vmrestart.Placement, err error) {
	forecast, err := f.Forecast(nil)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(f.vms)) {
		switch at := forecast.Placed[id]; {
		case at.Host != "" || !meantToFailOver(f.vms[id]):
		case at.Hold == haven.HoldCapacity || at.Hold == haven.HoldNoHost:
			left = append(left, at)
		default:
			return nil, fmt.Errorf("the simulated restart of %s has not reached the planner", f.vms[id].Name)
		}
	}
	return left, nil
}
