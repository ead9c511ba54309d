package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// Lock describes the locks that the failed host leaves behind on one mount.
type Lock struct {
	Place string
	VMs   []haven.VMID
	// Wait is the length of the lease or, with Released, how long the release step takes.
	Wait     time.Duration
	Released bool
	Forever  bool // the locks stay until the host boots again
}

// lockEnd returns when a lock ends, counted from the failure. A host without power
// renews no lease; one that seems hung may renew it until it is powered off.
func (p *simulation) lockEnd(l Lock) time.Duration {
	if p.cause != recovery.Hung && !l.Released {
		return l.Wait
	}
	return p.proved + l.Wait
}

// lockOn returns a lock that would make the VM's start fail at the given time after the failure, or nil. A lock
// that Haven is about to release only postpones the start, and that wait is returned as delay.
func (p *simulation) lockOn(vm haven.VMID, after time.Duration) (refusing *Lock, delay time.Duration) {
	for i, l := range p.s.Locks {
		switch left := p.lockEnd(l) - after; {
		case !slices.Contains(l.VMs, vm):
		case l.Forever:
			return &p.s.Locks[i], 0
		case l.Released:
			delay = max(delay, left)
		case left > 0:
			refusing = &p.s.Locks[i]
		}
	}
	return refusing, delay
}

// refusal returns the error text of a start that failed because of the lock.
func (l Lock) refusal() string {
	if l.Forever {
		return "the dead host's locks on " + l.Place + " stay until it boots again"
	}
	return fmt.Sprintf("the dead host's locks on %s stay for up to %.0f s", l.Place, l.Wait.Seconds())
}

// longestLock returns the longest finite wait for a lock.
func (s *Scene) longestLock() (wait time.Duration) {
	for _, l := range s.Locks {
		wait = max(wait, l.Wait)
	}
	return wait
}

// onlyLockedForever reports whether all VMs of the incident that do not run have met a
// lock that never ends. Their retries would add nothing.
func (p *simulation) onlyLockedForever(s *ledger.State, in *ledger.Incident) bool {
	stuck := false
	for _, id := range in.VMs {
		vm := s.VMs[id]
		if vm == nil || (vm.Phase == ledger.PhaseOwned && vm.Owner != p.s.Host) {
			continue
		}
		if l, _ := p.lockOn(id, 0); l == nil || !l.Forever || vm.Hold.Reason != haven.HoldLocked {
			return false
		}
		stuck = true
	}
	return stuck
}

// addLockSteps adds a step to the result's timeline for each lock that ends after the host is confirmed off and
// before the recovery is over. It then recomputes the duration of each step.
func (p *simulation) addLockSteps(r *Result) {
	for _, l := range p.s.Locks {
		end := p.lockEnd(l)
		duringRecovery := p.proved > 0 && end > p.proved && end <= r.Took
		if !l.Forever && duringRecovery {
			r.Steps = append(r.Steps, Step{After: end, What: "the dead host's locks on " + l.Place + " end"})
		}
	}
	// Each refused start repeats the same lines; keep the first of each.
	seen := map[string]bool{}
	r.Steps = slices.DeleteFunc(r.Steps, func(s Step) bool {
		again := seen[s.What]
		seen[s.What] = true
		return again && s.After <= p.refused
	})
	slices.SortStableFunc(r.Steps, func(a, b Step) int { return cmp.Compare(a.After, b.After) })
	last := time.Duration(0)
	for i := range r.Steps {
		r.Steps[i].Took, last = r.Steps[i].After-last, r.Steps[i].After
	}
}
