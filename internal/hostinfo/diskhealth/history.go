package diskhealth

import (
	"time"

	"github.com/haven-ha/haven"
)

// The rule counts checks instead of time, so that a period in which the agent or libvirt was down
// is not taken for one without errors (P5).
const (
	checkInterval = 5 * time.Second
	// failingChecks is how many checks must find new errors before a disk counts as failing.
	failingChecks = 3
	// recoveryChecks is how many checks in a row must find none before it can count as working.
	recoveryChecks = int(30 * time.Second / checkInterval)
	// A disk also counts as failing if no write follows burstErrors errors for idleChecks checks.
	// QEMU's rate limit reduces a short burst of any size to two events.
	burstErrors = 2
	idleChecks  = int(time.Minute / checkInterval)
	// forgetChecks is how long a single error on an unused disk is remembered.
	forgetChecks = int(time.Hour / checkInterval)
)

// History is what is known of a disk since the first of its recent errors.
type History struct {
	// Fault has a zero Since until the disk counts as failing.
	Fault haven.DiskFault `json:"fault"`
	Run   int             `json:"run"`
	Alias string          `json:"alias"`
	// Errors and ErrorChecks stop at their thresholds, so that a lasting fault is not saved repeatedly.
	Errors      int `json:"errors"`
	ErrorChecks int `json:"error_checks"`
	// Baseline is the first reading of the counters after the last error, if HasBaseline is set.
	Baseline    haven.DiskRequests `json:"baseline"`
	HasBaseline bool               `json:"has_baseline"`
}

// disk is a History and the part of the state that starts again with the agent.
type disk struct {
	History
	quietChecks int // readings of the counters since Baseline
}

func (d *disk) failing() bool { return !d.Fault.Since.IsZero() }

// addErrors records the errors that one check found.
func (d *disk) addErrors(count int) {
	d.Errors = min(d.Errors+count, burstErrors)
	d.ErrorChecks = min(d.ErrorChecks+1, failingChecks)
	d.HasBaseline, d.quietChecks, d.Fault.Idle = false, 0, false
}

// evaluate ends a check, and reports whether the disk must still be watched. requests is nil if the
// counters could not be read.
func (d *disk) evaluate(now time.Time, requests *haven.DiskRequests) (watch bool) {
	switch {
	case requests == nil:
	case !d.HasBaseline:
		d.Baseline, d.HasBaseline = *requests, true
	default:
		d.quietChecks++
		if d.quietChecks >= recoveryChecks && succeeded(d.Baseline, *requests) {
			return false
		}
		if d.quietChecks >= idleChecks && d.Errors >= burstErrors {
			d.Fault.Idle = true
		}
	}
	if !d.failing() && (d.Fault.Idle || d.ErrorChecks >= failingChecks) {
		d.Fault.Since = now.UTC()
	}
	return d.failing() || d.quietChecks < forgetChecks
}

// succeeded reports whether the disk worked between two readings. libvirt does not say whether a read
// or a write had failed, so a read is enough only for a disk that the guest has never written to.
func succeeded(before, after haven.DiskRequests) bool {
	return after.Writes != before.Writes || (after.Writes == 0 && after.Reads != before.Reads)
}
