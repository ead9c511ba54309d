package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// RetryDelays returns the delays after successive failed starts. The first retry is immediate, and each prefers
// another host. If the last retry fails too, the VM needs an operator.
func RetryDelays() []time.Duration {
	return []time.Duration{0, 15 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 15 * time.Minute}
}

// LockRetry is the pause after a start that failed because the VM's disks were locked.
const LockRetry = 2 * time.Second

// lockReleaseWait is the longest time for which a start waits for the release of its dead host's locks. Waiting avoids
// a failed start and the LockRetry after it. The wait is short, because the locks may be gone already.
const lockReleaseWait = 3 * time.Second

// waitsForLockRelease reports whether a VM's first start waits for the release of its dead host's locks.
func (rs *restarter) waitsForLockRelease(vm *ledger.VM) bool {
	left := lockReleaseWait - rs.now.Sub(rs.inventories.phaseSince(vm.ID))
	locked := vm.Freed.By == ledger.FreedByProof && rs.in.AwaitingLockRelease[vm.ID]
	if left <= 0 || !locked {
		return false
	}
	rs.wake(left)
	return true
}

// maxRefusalPause bounds the delay after a host refused an order. The delay is short because nothing was started,
// and grows because each refusal adds two log entries.
const maxRefusalPause = 30 * time.Second

// refusalPause returns the delay after n consecutive refusals.
func refusalPause(n int) time.Duration {
	if n == 0 {
		return 0
	}
	return min(maxRefusalPause, time.Second<<min(n-1, 5))
}

// nextTry describes the next attempt to start a VM.
type nextTry struct {
	pause time.Duration // counted from when the VM was freed
	// inPlace is set if the VM should restart on the same host.
	inPlace bool
	// giveUpReason is set to the reason if no attempts are left.
	giveUpReason string
}

// nextTryOf decides, from the ledger alone, when and where a freed VM is started again. restarts is the number of
// restarts per hour that are allowed on the same host.
func nextTryOf(vm *ledger.VM, restarts int, now time.Time) nextTry {
	var failed, ended, refused int
	var last ledger.Attempt
	for _, a := range vm.Attempts {
		if a.Epoch <= vm.AttemptsResetEpoch {
			continue
		}
		last = a
		if a.Status == haven.OrderRefused {
			refused += a.MergedCount + 1
			continue
		}
		refused = 0
		expired := a.At.Before(vm.QueuedAt) && now.Sub(a.At) >= ledger.AttemptsWindow // The VM has run since.
		if !a.CountsAgainstLimit() || expired {
			continue
		}
		failed++
		if a.StoppedUnexpectedly {
			ended++
		}
	}
	switch vm.Freed.By {
	case ledger.FreedByRefusal:
		return nextTry{pause: refusalPause(refused)}
	case ledger.FreedByGone, ledger.FreedByFailure, ledger.FreedByRemediation:
	default:
		return nextTry{} // The VM itself did not fail.
	}
	if last.DisksLocked && !last.CountsAgainstLimit() {
		return nextTry{pause: LockRetry}
	}
	if vm.Freed.By == ledger.FreedByGone && ended > 0 && ended <= restarts {
		return nextTry{inPlace: true}
	}
	n, delays := failed-min(ended, restarts), RetryDelays()
	switch {
	case n <= 0:
		return nextTry{}
	case n > len(delays):
		why := plain.Count(failed-ended, "start") + " failed"
		if crashes := "it stopped unexpectedly " + plain.Count(ended, "time"); ended == failed {
			why = crashes
		} else if ended > 0 {
			why = crashes + ", and " + why
		}
		return nextTry{giveUpReason: fmt.Sprintf("%s; the last time on %s: %s", why, last.Host, last.Detail)}
	}
	return nextTry{pause: delays[n-1]}
}

// pause returns how long a VM must still wait after failed attempts. It counts from the time in the
// ledger, so a new master does not start over.
func (rs *restarter) pause(vm *ledger.VM, r nextTry) time.Duration {
	return r.pause - max(rs.now.Sub(vm.Freed.At), rs.now.Sub(rs.inventories.phaseSince(vm.ID)))
}

// giveUp records that a VM's start attempts are used up, and holds it.
func (rs *restarter) giveUp(vm *ledger.VM, why string) {
	if vm.GaveUp == nil {
		rs.propose(ledger.GiveUpVM{VM: vm.ID, Epoch: vm.Epoch, Why: why, At: rs.now})
	} else {
		why = vm.GaveUp.Why
	}
	if vm.MayRunUnseen() {
		why += "; a retry starts it from the recorded definition, and unprotecting it gives it up"
	} else {
		why += "; Haven tries again when a host joins"
	}
	rs.holdVM(vm, haven.Hold{Reason: haven.HoldNeedsOperator, Detail: why})
}

// failures ranks the hosts on which a VM has recently failed: the more recent the failure, the higher the number.
// Two kinds of failure are left out. One is a lock on the VM's disks, until it has lasted long enough to count as
// a failed attempt. The other is a refusal by the VM's last host from before that host became healthy, for example
// because its storage was not mounted yet.
func (rs *restarter) failures(vm *ledger.VM) map[haven.HostID]int {
	failed := map[haven.HostID]int{}
	for i, a := range vm.Attempts {
		outdated := a.Status == haven.OrderRefused && a.Host == vm.LastHost && a.At.Before(rs.healthySince[a.Host])
		onlyLocked := a.DisksLocked && !a.CountsAgainstLimit()
		if !outdated && !onlyLocked && rs.now.Sub(a.At) < ledger.AttemptsWindow {
			failed[a.Host] = i + 1
		}
	}
	return failed
}
