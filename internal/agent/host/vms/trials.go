package vms

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// A trial tests a start_after condition while no VM waits for it. A server may log each connection, or count it as a
// failed login, so a trial that has passed is not repeated in the same run of the VM.
const (
	trialTick = 5 * time.Second
	// trialBootTime is how long a VM runs before its first trial.
	trialBootTime = 30 * time.Second
	// The pause after a failure doubles from firstTrialPause to longestTrialPause.
	firstTrialPause   = 10 * time.Second
	longestTrialPause = 5 * time.Minute
	// trialFailures is how many failures it takes to report one.
	trialFailures = 3
	// trialTimeout exceeds libvirt's own wait for a guest agent, so that the error names the cause.
	trialTimeout    = 15 * time.Second
	maxFailureBytes = 300
)

// Trials tracks the trials that the master asked this host for.
type Trials struct {
	mu     sync.Mutex
	wanted []peer.ReadinessCheck
	// all keeps a result until the VM's run ends, also while it is not wanted, as during a change of master.
	all  map[peer.ReadinessCheck]trial
	some wakeup // is pending if any trial may be wanted
}

// trial is the state of one condition in one run of a VM.
type trial struct {
	run    time.Time // when the VM began to run
	passed bool
	subnet netip.Prefix // valid only if passed
	// These are valid only if it has not passed.
	failures int
	failure  string
	pause    time.Duration
	failedAt time.Time
}

func newTrials() *Trials {
	return &Trials{all: map[peer.ReadinessCheck]trial{}, some: make(wakeup, 1)}
}

// SetWanted replaces the list of conditions to try.
func (ts *Trials) SetWanted(list []peer.ReadinessCheck) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.wanted = list[:min(len(list), maxConditions)]
	ts.some.wakeIf(len(ts.wanted) > 0)
}

// due returns the conditions to try now, and forgets the results of runs that have ended.
func (ts *Trials) due(now time.Time, running func(haven.VMID) time.Time) (due []peer.ReadinessCheck) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.some.wakeIf(len(ts.wanted) > 0)
	maps.DeleteFunc(ts.all, func(c peer.ReadinessCheck, t trial) bool { return !t.run.Equal(running(c.VM)) })
	for _, c := range ts.wanted {
		t, run := ts.all[c], running(c.VM)
		booted := !run.IsZero() && now.Sub(run) >= trialBootTime
		if booted && !t.passed && now.Sub(t.failedAt) >= t.pause {
			due = append(due, c)
		}
	}
	return due
}

// record stores the outcome of a test in the run that began at run.
func (ts *Trials) record(c peer.ReadinessCheck, run, now time.Time, subnet netip.Prefix, err error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if err == nil {
		ts.all[c] = trial{run: run, passed: true, subnet: subnet}
		return
	}
	last := ts.all[c]
	ts.all[c] = trial{
		run: run, failures: last.failures + 1, failure: plain.Abbreviate(plain.Error(err), maxFailureBytes),
		pause: min(longestTrialPause, max(firstTrialPause, 2*last.pause)), failedAt: now,
	}
}

// Report returns the wanted trials that keep failing, and those that have passed but may not on another host.
func (ts *Trials) Report(running func(haven.VMID) time.Time) (all []peer.TrialResult) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, c := range ts.wanted {
		t := ts.all[c]
		matters := t.failures >= trialFailures || t.subnet.IsValid()
		if matters && t.run.Equal(running(c.VM)) {
			all = append(all, peer.TrialResult{VM: c.VM, Ready: c.Ready, Failure: t.failure, Subnet: t.subnet})
		}
	}
	slices.SortFunc(all, func(a, b peer.TrialResult) int { return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Ready, b.Ready)) })
	return all
}

// RunTrials makes the trials, one at a time, until ctx ends.
func (hl *Health) RunTrials(ctx context.Context) {
	for {
		select { // Without start_after conditions, the loop sleeps here.
		case <-ctx.Done():
			return
		case <-hl.Trials.some:
		}
		for _, c := range hl.Trials.due(time.Now(), hl.d.Inventory.RunningSince) {
			run := hl.d.Inventory.RunningSince(c.VM)
			if run.IsZero() { // It has stopped during an earlier trial.
				continue
			}
			subnet, err := hl.try(ctx, c)
			if ctx.Err() != nil {
				return
			}
			hl.Trials.record(c, run, time.Now(), subnet, err)
		}
		if !sleep.For(ctx, trialTick) {
			return
		}
	}
}

func (hl *Health) try(ctx context.Context, c peer.ReadinessCheck) (subnet netip.Prefix, err error) {
	err = hl.testCondition(ctx, c, trialTimeout, func(ctx context.Context, id haven.VMID, port int) (err error) {
		subnet, err = hl.d.Guests.RehearsePort(ctx, id, port)
		return err
	})
	return subnet, err
}
