package recovery

import (
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// A start is tried on a host that seems to lack something, such as a bridge, because Haven's checks may be wrong and
// a libvirt hook may provide it (P12). If that start fails, the lack is its likely cause. The VM then waits for a
// suitable host, and starts as soon as there is one. The retries go on meanwhile, but the VM is not given up.

// planFailedStarts plans the VMs whose start has failed on an unsuitable host, with no exception for any host.
func (rs *restarter) planFailedStarts(s *ledger.State) map[haven.VMID]vmrestart.Placement {
	var failed []*ledger.VM
	for _, id := range rs.vmIDs {
		if vm := s.VMs[id]; awaitsRetry(vm) {
			failed = append(failed, vm)
		}
	}
	if len(failed) == 0 {
		return nil
	}
	hosts, byID := Candidates(s, rs.in, rs.cfg), map[haven.HostID]*vmrestart.PlanHost{}
	for i := range hosts {
		byID[hosts[i].ID] = &hosts[i]
	}
	var vms []vmrestart.PlanVM
	for _, vm := range failed {
		want, tried := rs.withoutExceptions(s, vm), byID[vm.Freed.Host]
		waitsAlready := vm.Hold.Reason == haven.HoldNoHost // The hold carries the wait over to a new master.
		if waitsAlready || (tried != nil && !tried.Suits(&want)) {
			vms = append(vms, want)
		}
	}
	limits := rs.cfg.Limits
	limits.StartsPerHost = math.MaxInt // A host that is busy with other starts is still suitable.
	planned := map[haven.VMID]vmrestart.Placement{}
	for _, p := range vmrestart.Plan(vms, hosts, limits) {
		planned[p.VM] = p
	}
	return planned
}

// awaitsRetry reports whether a VM is down after a failed start that counts against its limit.
func awaitsRetry(vm *ledger.VM) bool {
	if vm.Phase != ledger.PhaseFreed || vm.Freed.By != ledger.FreedByFailure || vm.GaveUp != nil {
		return false
	}
	return len(vm.Attempts) > 0 && vm.Attempts[len(vm.Attempts)-1].CountsAgainstLimit()
}

// withoutExceptions describes a VM for the planner so that its last host must meet its requirements too.
func (rs *restarter) withoutExceptions(s *ledger.State, vm *ledger.VM) vmrestart.PlanVM {
	want := PlanVMFor(s, vm, rs.cfg)
	want.RanOn, want.Lacks = "", map[haven.HostID]string{}
	maps.Copy(want.Lacks, rs.placement.startObstaclesByHost(s, vm))
	for _, need := range vm.Facts.Needs.Host {
		if check, unmet := rs.in.Hosts[vm.LastHost].UnmetNeeds[need]; unmet && !need.Optional() {
			want.Lacks[vm.LastHost] = check.String()
			break
		}
	}
	return want
}

// waitsForSuitableHost holds a VM between its retries, and after the last, while no host is suitable. It resets the
// VM's attempts when one is. It reports whether it did either.
func (rs *restarter) waitsForSuitableHost(vm *ledger.VM, next nextTry) bool {
	p, planned := rs.failedStarts[vm.ID]
	left := rs.pause(vm, next)
	retryDue := left <= 0 && next.giveUpReason == ""
	switch {
	case !planned, retryDue:
		return false
	case p.Host == "":
		rs.holdVM(vm, haven.Hold{Reason: haven.HoldNoHost, Detail: fmt.Sprintf("%s. Its start failed on %s: %s", p.Why, vm.Freed.Host, vm.Freed.Detail)})
		if left > 0 {
			rs.addTimer(Timer{Kind: TimerStartRetry, VM: vm.Name}, left)
		}
		return true
	case vm.Hold.Reason == haven.HoldNoHost:
		rs.propose(ledger.RetryVM{VM: vm.ID, Epoch: vm.Epoch, By: "Haven", At: rs.now, DefinitionFrom: vm.Revision.From})
		rs.wake(time.Millisecond)
		return true
	}
	return false // Another host was suitable all along, so the usual schedule applies.
}
