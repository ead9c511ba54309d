package failover

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// lockWait returns how long after the proof a VM's start would succeed in spite of the failed host's
// locks, or why it never would. The wait counts from the proof, because a host may renew its leases
// until it is powered off.
func lockWait(vm haven.VMID, waits []client.LockWait) (wait time.Duration, never string) {
	var longest client.LockWait
	for _, w := range waits {
		switch {
		case !slices.Contains(w.VMs, vm):
		case w.End == client.LockEndNever:
			return 0, fmt.Sprintf("its disks on %s stay locked until %s boots again", w.Place, w.Host)
		case w.Wait > longest.Wait:
			longest = w
		}
	}
	wait = min(longest.Wait.Duration(), ledger.LockGracePeriod) // Retries become rarer after that.
	for _, delay := range recovery.RetryDelays() {
		if wait < longest.Wait.Duration() {
			wait += delay
		}
	}
	if wait < longest.Wait.Duration() {
		return 0, fmt.Sprintf("its disks on %s stay locked for longer than Haven retries a start", longest.Place)
	}
	return wait, ""
}

const releaseUncertain = "a lock_release step works on only some hosts, so the restart depends on which becomes the master"

// mayBeReleased reports whether a VM that stays locked would start if the right host became the master.
func mayBeReleased(vm haven.VMID, waits []client.LockWait) bool {
	_, never := lockWait(vm, slices.DeleteFunc(slices.Clone(waits), func(w client.LockWait) bool { return w.DependsOnMaster }))
	return never == ""
}

// Stranded returns, by host, the VMs that would not start elsewhere after a proof: those without a
// target, and those that stay locked.
func Stranded(o recovery.PlanningInput, unplaced map[haven.HostID][]vmrestart.Placement, locks func(haven.HostID) []client.LockWait) map[haven.HostID][]VM {
	all := map[haven.HostID][]VM{}
	for i := range o.VMs {
		vm := &o.VMs[i]
		left := unplaced[vm.Last]
		if k := slices.IndexFunc(left, func(p vmrestart.Placement) bool { return p.VM == vm.ID }); k >= 0 {
			all[vm.Last] = append(all[vm.Last], VM{Name: vm.Name, Hold: left[k].Hold})
		} else if _, never := lockWait(vm.ID, locks(vm.Last)); never != "" && vm.Priority != haven.PriorityOff && !recovery.Pinned(*vm) {
			all[vm.Last] = append(all[vm.Last], VM{Name: vm.Name, Hold: haven.HoldLocked, LocksMayBeReleased: mayBeReleased(vm.ID, locks(vm.Last))})
		}
	}
	return all
}

// locksAfter returns the waits for locks that apply if the failed host's VMs are freed by the given route. If the
// route allows no lock release, each wait for a release becomes a wait for the lock to expire.
func locksAfter(route recovery.Route, waits []client.LockWait) []client.LockWait {
	switch {
	case route.Proof == haven.ProofLease: // The end of the host's NFS sessions is a part of that proof.
		return nil
	case !route.LeavesLocks:
		return waits
	}
	waits = slices.Clone(waits)
	for i, w := range waits {
		if w.End == client.LockEndRelease {
			waits[i].End, waits[i].Wait = w.UnreleasedEnd, w.UnreleasedWait
		}
	}
	return waits
}

// lockedAfterCut returns a finding for each storage on which VMs would stay locked after a storage cut. That
// happens if the locks never expire and the host could not be confirmed off, which Haven requires before it
// releases them.
func lockedAfterCut(h *Host, p *recovery.Prediction) (all []finding) {
	for _, w := range h.Locks {
		onlyCut := func(vm haven.VMID) bool { return p.RouteOf(vm).LeavesLocks }
		needsRelease := w.DependsOnMaster || (w.End == client.LockEndRelease && w.UnreleasedEnd == client.LockEndNever)
		if needsRelease && slices.ContainsFunc(w.VMs, onlyCut) {
			all = append(all, holdFinding(h.ID, haven.Hold{Reason: haven.HoldLocked, Detail: "its VMs on " + w.Place}))
		}
	}
	return all
}
