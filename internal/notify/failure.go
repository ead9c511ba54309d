package notify

import (
	"cmp"
	"time"
)

// failureLasts is how long a target must have been failing to be reported. A server's restart takes less.
const failureLasts = time.Minute

// Failure describes a target whose latest attempts have all failed, be they deliveries or tests.
type Failure struct {
	Target string
	// Since is the time of the first of these attempts.
	Since time.Time
	// Err is the result of the latest. It may be a partial delivery; see Delivered.
	Err error
}

// Failures returns the targets that have been failing for a while. A change of the targets' settings ends all failures.
func (n *Notifier) Failures() (all []Failure) {
	for _, t := range *n.targets.Load() {
		t.mu.Lock()
		failure := t.failure
		t.mu.Unlock()
		if failure.Err != nil && time.Since(failure.Since) >= failureLasts {
			all = append(all, failure)
		}
	}
	return all
}

// noteAttempt records the result of an attempt, and reports whether the one before it had failed.
func (t *target) noteAttempt(err error) (failedBefore bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.failure
	t.failure = Failure{}
	if err != nil {
		t.failure = Failure{Target: t.Name, Since: cmp.Or(before.Since, time.Now()), Err: err}
	}
	return before.Err != nil
}
