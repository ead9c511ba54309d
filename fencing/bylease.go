package fencing

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// leaseMargin is how long after the end of a storage lease's term the master waits. By then, requests that
// passed the host's gate have normally arrived and finished.
const leaseMargin = 5 * time.Second

// LeaseWait returns how long after a host's last sign of life a storage lease with this term may be revoked.
func LeaseWait(term time.Duration) time.Duration { return WatchdogWait(leaseBound(term)) }

// leaseBound returns the watchdog bound that stands for a lease's term. WatchdogWait adds the rest of the margin.
func leaseBound(term time.Duration) time.Duration { return term + leaseMargin - timeMargin }

// StepLease is Step for a storage lease, which the same liveness events extend. It ignores in.Promised, and the
// watchdogs in the heartbeats. TimeProved means that the lease has expired, which is only a part of the proof.
func (b *ByTime) StepLease(lease haven.Lease, in TimeInput) TimeCount {
	in.Promised, in.Sights = haven.Watchdog{}, slices.Clone(in.Sights)
	if lease.Exists() {
		in.Promised = haven.Watchdog{Bound: leaseBound(lease.Term), Stores: lease.Stores}
	}
	for i := range in.Sights {
		s := &in.Sights[i]
		if s.Watchdog = 0; s.Lease {
			s.Watchdog = in.Promised.Bound
		}
	}
	in.words = &timeWords{
		subject: "its storage lease", unarmed: "it has no storage lease", disarmed: "the storage lease withdrawn", willNot: "its storage lease will not expire",
		waiting: "waiting for its storage lease, which expires within %s",
		proved:  "its storage lease has expired: no heartbeat on %s for %s, and the lease lasts %s",
		term:    lease.Term,
	}
	return b.Step(in)
}
