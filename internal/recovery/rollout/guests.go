package rollout

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// hasMoved reports whether Haven has put a VM on its host during this roll.
func (r roll) hasMoved(vm *ledger.VM) bool {
	v := vm.CurrentVerification()
	return v != nil && !v.ByHand && !v.BegunAt.Before(r.At)
}

// awaitedGuests returns the VMs that keep the roll from going on, although they are not on the current host.
func (r roll) awaitedGuests() []*ledger.VM {
	all := r.s.AwaitedGuests(r.h)
	for _, id := range r.s.VMIDs() {
		vm := r.s.VMs[id]
		if !r.hasMoved(vm) || slices.Contains(all, vm) {
			continue
		}
		// A guest that has been restarted may need many minutes to boot, and the roll does not wait for that.
		isBeingVerified := vm.AwaitsTraffic() && vm.Verification.FollowsMigration()
		if isBeingVerified || vm.CurrentCutOff() != nil {
			all = append(all, vm)
		}
	}
	return all
}

// awaitGuests waits while a guest that the roll has moved is being verified or is cut off. It pauses the roll only for
// a guest that needs an operator, because verifications and migrations have time limits of their own.
func (r roll) awaitGuests() (d Decision, waits bool) {
	guests := r.awaitedGuests()
	if len(guests) == 0 {
		return Decision{}, false
	}
	var names []string
	detail := ""
	for _, vm := range guests {
		why, final := recovery.AwaitedGuest(r.s, vm, &r.f.Input, &r.f.Config)
		if final {
			return r.wait(r.lastMove(), stallTimeout, why), true
		}
		names = append(names, vm.Name)
		if detail == "" || vm.CurrentCutOff() != nil {
			detail = why
		}
	}
	return Decision{Waiting: fmt.Sprintf("waiting for traffic to reach %s (%s)", someNames(names), detail)}, true
}

// cutOffOnReturn describes a guest that the current host has cut off since its update, or returns "". The same update
// might break the next host too.
func (r roll) cutOffOnReturn() string {
	for _, mark := range r.h.CutOffMarks {
		vm := r.s.VMs[mark.VM]
		leftSince := func(d ledger.Departure) bool { return d.Host == r.Host && d.At.After(r.Since) }
		if vm != nil && slices.ContainsFunc(vm.CutOffOn, leftSince) {
			const format = "%s was cut off from %s when it returned, and had to move again; see 'haven hosts %s'"
			return fmt.Sprintf(format, vm.Name, mark.Path.Network, r.Host)
		}
	}
	return ""
}
