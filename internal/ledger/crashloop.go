package ledger

import "time"

const (
	// loopCrashes is how many crashes in a row are a crash loop, if the VM ran for less than AttemptsWindow between them.
	loopCrashes = 3
	// stableAfter is the shortest run that ends a crash loop.
	stableAfter = 5 * time.Minute
)

// InCrashLoop reports whether a VM that should run keeps crashing. That ends when it has run for stableAfter, and for
// twice as long as before its last crash, so that the answer stays the same from one crash to the next.
func (vm *VM) InCrashLoop(now time.Time) bool {
	n := len(vm.Outages)
	if n < loopCrashes || vm.Desired != DesiredRunning {
		return false
	}
	crashes := vm.Outages[n-loopCrashes:]
	var lastRun, allRuns time.Duration
	for i, o := range crashes {
		if o.Cause != FreedByGone || o.EndedByStop() {
			return false
		}
		if i > 0 {
			lastRun = o.From.Sub(crashes[i-1].Until)
			allRuns += lastRun
		}
	}
	if allRuns >= AttemptsWindow {
		return false
	}
	return vm.InOutage() || now.Sub(vm.Outages[n-1].Until) < max(stableAfter, 2*lastRun)
}
