package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// rehearsal is one run of a Machine on a copy of the ledger. It plays the surviving hosts: they answer every query
// at once, and every start succeeds. Of all that the machine decides, only its start orders take effect.
type rehearsal struct {
	*Forecaster
	s        *ledger.State
	machine  *Machine
	releases map[haven.VMID]Release

	now   time.Time
	views map[haven.HostID]HostView
	// events are sorted by time. None is in the past.
	events []rehearsalEvent
	// held are the VMs that wait for a start, and must not get one.
	held map[haven.VMID]bool
	// planned is the planner's latest answer for each VM.
	planned map[haven.VMID]vmrestart.Placement
	// runsSince has the VMs that were started in the rehearsal.
	runsSince map[haven.VMID]time.Time

	result Forecast
}

type rehearsalEvent struct {
	at time.Time
	do func() error
}

func newRehearsal(f *Forecaster, s *ledger.State, releases map[haven.VMID]Release) *rehearsal {
	r := &rehearsal{
		Forecaster: f, s: s, machine: New(f.cfg), releases: releases, now: f.in.Now, views: map[haven.HostID]HostView{},
		held: map[haven.VMID]bool{}, planned: map[haven.VMID]vmrestart.Placement{}, runsSince: map[haven.VMID]time.Time{},
		result: Forecast{Placed: map[haven.VMID]vmrestart.Placement{}, Runs: map[haven.VMID]time.Duration{}},
	}
	r.machine.firstStep = r.now.Add(-time.Hour) // It has the real master's knowledge, so none of a new master's waits apply.
	r.machine.restarts.plan = r.plan
	for _, h := range s.Hosts {
		r.prepareHost(h)
	}
	for _, id := range s.VMIDs() {
		r.prepareVM(s.VMs[id])
	}
	return r
}

// prepareHost removes what would hold all starts. The Predictor has examined that, and a plan shows the targets
// that the VMs would get once it is fixed.
func (r *rehearsal) prepareHost(h *ledger.Host) {
	h.Generation = r.s.Generation
	h.Maintenance = nil // Forecaster.hosts says whether it takes VMs.
	view := r.in.Hosts[h.ID]
	if slices.Contains(r.failed, h.ID) {
		view = HostView{}
	}
	if !view.Connected {
		h.ShutdownProof = &haven.Proof{Host: h.ID, Boot: h.Boot} // Nothing waits for its answer.
		r.views[h.ID] = HostView{Verdict: view.Verdict}
		return
	}
	isDown := func(id haven.VMID) bool { return r.vms[id] != nil } // A migration may have begun to copy it.
	inv := &view.RawInventory
	inv.VMs = slices.DeleteFunc(slices.Clone(inv.VMs), func(info haven.VMInfo) bool { return isDown(info.ID) })
	inv.Processes = slices.DeleteFunc(slices.Clone(inv.Processes), isDown)
	inv.Host, inv.Boot = h.ID, h.Boot
	inv.Complete, inv.Dormant = true, false
	view.RawOrders = nil
	r.views[h.ID] = view
}

// prepareVM schedules what will happen to a VM without the machine.
func (r *rehearsal) prepareVM(vm *ledger.VM) {
	if mig := vm.OpenMigration(); r.vms[vm.ID] != nil || (mig != nil && slices.Contains(r.failed, mig.To)) {
		vm.Migration, vm.Migrating = nil, false // The failure ends it.
	}
	vm.Revision = ledger.VMRevision{}
	release := r.releases[vm.ID]
	switch {
	case r.vms[vm.ID] != nil && release.Never:
	case r.vms[vm.ID] != nil:
		r.held[vm.ID] = release.Held
		r.schedule(r.now.Add(release.After), func() error { r.free(vm); return nil })
	case vm.Phase == ledger.PhaseFreed: // It is down already, and competes for room unless it has a lasting hold.
		r.held[vm.ID] = vm.Hold.Reason != "" && vm.Hold.Reason != haven.HoldStartAfter
	case vm.Phase == ledger.PhaseOrdered && r.views[vm.Owner].Connected:
		r.schedule(r.now.Add(r.Start), func() error { return r.completeStart(vm) })
	}
}

func (r *rehearsal) schedule(at time.Time, do func() error) {
	i, _ := slices.BinarySearchFunc(r.events, at, func(e rehearsalEvent, at time.Time) int { return cmp.Or(e.at.Compare(at), -1) })
	r.events = slices.Insert(r.events, i, rehearsalEvent{at, do})
}

func (r *rehearsal) free(vm *ledger.VM) {
	r.s.AssumeFreed(vm, r.now)
	if vm.Desired != ledger.DesiredRunning { // An operator had asked for its shutdown.
		r.result.Placed[vm.ID] = vmrestart.Placement{VM: vm.ID, Hold: haven.HoldActionNone}
	}
	// The machine accepts only answers to queries from after the step in which it first saw the VM freed.
	r.schedule(r.now.Add(time.Microsecond), func() error { return nil })
}

// run steps the machine whenever something happens, until nothing more will.
func (r *rehearsal) run() error {
	const stepsPerVM = 8 // It is freed, started and unlocked, and its waits end.
	for range stepsPerVM * (len(r.s.VMs) + 1) {
		for len(r.events) > 0 && !r.events[0].at.After(r.now) {
			due := r.events[0]
			r.events = r.events[1:]
			if err := due.do(); err != nil {
				return err
			}
		}
		out := r.machine.Step(r.s, r.input())
		if err := r.apply(out.Commands); err != nil {
			return err
		}
		next, found := r.nextMoment(out.Timers)
		if !found {
			return nil
		}
		r.now = next
	}
	return fmt.Errorf("the simulated restarts have not ended after %s", r.now.Sub(r.in.Now).Round(time.Second))
}

// input returns the machine's input, with a fresh answer from each surviving host.
func (r *rehearsal) input() Input {
	in := r.in
	in.Now, in.Hosts = r.now, maps.Clone(r.views)
	in.Term.Generation = r.s.Generation
	awaited := AwaitedConditions(r.s)
	for id, view := range in.Hosts {
		if view.Connected {
			in.Done = append(in.Done, Done{Action: ListVMs{Host: id}, Begun: r.now, Inventory: new(view.CurrentInventory())})
			view.Ready = r.conditionsMet(id, awaited[id])
			in.Hosts[id] = view
		}
	}
	return in
}

// conditionsMet returns since when the guests of a host meet these conditions. A guest meets them as soon as it runs,
// unless their trials have failed.
func (r *rehearsal) conditionsMet(host haven.HostID, conditions []Condition) map[haven.VMID]map[haven.Readiness]time.Time {
	met := map[haven.VMID]map[haven.Readiness]time.Time{}
	for _, c := range conditions {
		fails := func(w FailingWait) bool { return w.On == c.VM && w.Ready == c.Ready && w.failsOn(host) }
		if slices.ContainsFunc(r.failingWaits, fails) {
			continue
		}
		if met[c.VM] == nil {
			met[c.VM] = map[haven.Readiness]time.Time{}
		}
		met[c.VM][c.Ready] = cmp.Or(r.runsSince[c.VM], time.Unix(0, 0))
	}
	return met
}

// plan gives the planner what the machine would otherwise learn only from failed starts.
func (r *rehearsal) plan(vms []vmrestart.PlanVM, hosts []vmrestart.PlanHost, limits vmrestart.PlanLimits) []vmrestart.Placement {
	for i := range vms {
		want := &vms[i]
		if checked := r.vms[want.ID]; checked != nil {
			want.Allowed, want.AllowedWhy = checked.Allowed, checked.AllowedWhy
			want.Checked, want.Lacks = checked.Checked, withReasons(checked.Lacks, want.Lacks)
		}
		if r.held[want.ID] {
			want.Checked = []haven.HostID{}
		}
	}
	// A failed host matters only while members of a group are still assigned to it.
	hosts = slices.DeleteFunc(hosts, func(h vmrestart.PlanHost) bool { return slices.Contains(r.failed, h.ID) && len(h.Groups) == 0 })
	for i := range hosts {
		h := &hosts[i]
		h.Refuses, h.LastResort = r.hosts[h.ID].Refuses, r.hosts[h.ID].LastResort
		switch {
		case slices.Contains(r.failed, h.ID):
			h.Refuses = "it has failed"
		case !r.views[h.ID].Connected:
			h.Refuses = cmp.Or(h.Refuses, "its agent does not report")
		}
	}
	placed := vmrestart.Plan(vms, hosts, limits)
	for _, p := range placed {
		r.planned[p.VM] = p
	}
	return placed
}

// apply commits the start orders of a step, and notes the holds of the failed hosts' VMs.
func (r *rehearsal) apply(commands []ledger.Command) error {
	for _, command := range commands {
		switch c := command.(type) {
		case ledger.CommitOrder:
			if err := r.s.Apply(c, ledger.Position{Term: r.in.Term.Term}); err != nil {
				return err
			}
			vm := r.s.VMs[c.Order.VM]
			r.schedule(r.now.Add(r.Start), func() error { return r.completeStart(vm) })
			if r.vms[vm.ID] != nil {
				r.result.Placed[vm.ID] = r.planned[vm.ID]
			}
		case ledger.HoldVM:
			if r.vms[c.VM] != nil && r.s.VMs[c.VM].Phase == ledger.PhaseFreed {
				r.result.Placed[c.VM] = vmrestart.Placement{VM: c.VM, Hold: c.Hold.Reason, Why: c.Hold.Detail}
			}
		}
	}
	return nil
}

// completeStart ends an order. A VM whose disks are still locked keeps its place on the host, as it would between its
// attempts. It does not run yet, so the VMs that start after it go on waiting.
func (r *rehearsal) completeStart(vm *ledger.VM) error {
	o, release := vm.Order, r.releases[vm.ID]
	report := haven.OrderReport{Boot: o.TargetBoot, State: o.TargetState, Order: o.ID, VM: vm.ID, Epoch: o.Epoch, Status: haven.OrderStarted}
	if err := r.s.Apply(ledger.ReportOrder{Report: report, Host: o.Target, At: r.now}, ledger.Position{}); err != nil {
		return err
	}
	unlocked := r.in.Now.Add(release.After + release.LockWait)
	switch {
	case release.StaysLocked:
		r.list(vm, haven.VMPaused)
	case release.LockWait > 0 && o.CommittedAt.Before(unlocked):
		r.list(vm, haven.VMPaused)
		r.schedule(r.now.Add(release.LockWait), func() error { r.list(vm, haven.VMRunning); return nil })
	default:
		r.list(vm, haven.VMRunning)
	}
	return nil
}

// list has the owner of a VM report it in this state.
func (r *rehearsal) list(vm *ledger.VM, state haven.VMState) {
	view := r.views[vm.Owner]
	if load := &view.Load; view.RawInventory.Has(vm.ID) != haven.Yes {
		load.MemoryFreeMiB -= min(load.MemoryFreeMiB, vm.MemoryMiB)
		load.HugePagesFreeMiB -= min(load.HugePagesFreeMiB, hugePagesMiB(vm))
		load.VCPUsRunning += vm.VCPUs
	}
	info := haven.VMInfo{ID: vm.ID, Name: vm.Name, State: state, Persistent: true, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs}
	vms := slices.DeleteFunc(view.RawInventory.VMs, func(other haven.VMInfo) bool { return other.ID == vm.ID })
	i, _ := slices.BinarySearchFunc(vms, vm.ID, func(other haven.VMInfo, id haven.VMID) int { return cmp.Compare(other.ID, id) })
	view.RawInventory.VMs = slices.Insert(vms, i, info)
	r.views[vm.Owner] = view
	if state == haven.VMRunning {
		r.runsSince[vm.ID] = r.now
		r.result.Runs[vm.ID] = r.now.Sub(r.in.Now).Truncate(time.Millisecond)
	}
}

// nextMoment returns when the next event happens, or the next wait for another VM ends.
func (r *rehearsal) nextMoment(timers []Timer) (next time.Time, found bool) {
	if len(r.events) > 0 {
		next, found = r.events[0].at, true
	}
	for _, t := range timers {
		if t.Kind == TimerStartAfter && (!found || t.Until.Before(next)) {
			next, found = t.Until, true
		}
	}
	return next, found
}
