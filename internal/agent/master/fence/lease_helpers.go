package fence

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// A helper is tested every helperTestInterval, or in each round after a failure.
	helperTestRound    = 10 * time.Second
	helperTestInterval = 5 * time.Minute
	helperTestTimeout  = 3 * time.Second
	helperTestsAtOnce  = 32
)

// helperTest is the history of one host's tests.
type helperTest struct {
	at       time.Time
	failures int // in a row
	problem  string
}

// WhyHelperUnusable returns why the master could not open a host's gate if its agent failed, or "".
func (fc *Fencer) WhyHelperUnusable(host haven.HostID) string {
	if problems := fc.helperProblems.Load(); problems != nil {
		return (*problems)[host]
	}
	return ""
}

// RunHelperTests is the master's task that finds helpers which it could not tell that a lease has ended, as behind a
// firewall or with another password. The test is that very message, with no lease in it.
func (fc *Fencer) RunHelperTests(ctx context.Context) {
	defer fc.helperProblems.Store(nil)
	tests := map[haven.HostID]*helperTest{}
	for fc.d.EndLease != nil && sleep.For(ctx, helperTestRound) {
		var calls sync.WaitGroup
		current, started := map[haven.HostID]*helperTest{}, 0
		for _, id := range fc.hostsWantingLeases() {
			t := cmp.Or(tests[id], &helperTest{})
			current[id] = t
			due := t.failures > 0 || time.Since(t.at) >= helperTestInterval
			if due && started < helperTestsAtOnce {
				started++
				calls.Go(func() { fc.testHelper(ctx, id, t) })
			}
		}
		calls.Wait()
		problems := map[haven.HostID]string{}
		for id, t := range current {
			if t.failures > 1 { // One failure may be a restart of the helper.
				problems[id] = "the master cannot use its helper: " + t.problem
			}
		}
		tests = current
		fc.helperProblems.Store(&problems)
	}
}

// hostsWantingLeases returns the hypervisors that report, while fencing.lease is on.
func (fc *Fencer) hostsWantingLeases() []haven.HostID {
	cfg := fc.d.Config.Current()
	if !cfg.Fencing.Lease {
		return nil
	}
	reporting := fc.d.Evidence.Reporting(time.Now().Add(-agentSilentAfter))
	return slices.DeleteFunc(reporting, func(id haven.HostID) bool { return cfg.Hosts[id].Role == haven.RoleWitness })
}

func (fc *Fencer) testHelper(ctx context.Context, host haven.HostID, t *helperTest) {
	ctx, cancel := context.WithTimeout(ctx, helperTestTimeout)
	defer cancel()
	t.at = time.Now()
	if _, err := fc.d.EndLease(ctx, host, lease.Record{}); err != nil {
		t.failures, t.problem = t.failures+1, plain.Error(err)
		return
	}
	t.failures = 0
}
