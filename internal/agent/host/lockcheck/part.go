// Package lockcheck tests regularly whether this host's storage locks could be released after its
// death, and records the results in the ledger. No test releases a host's locks.
package lockcheck

import (
	"context"
	"log/slog"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// pollInterval is how often the mounts, disks and settings are checked for changes.
	pollInterval = 2 * time.Second
	// Without a change, tests are repeated after testInterval, or after retryInterval if one failed.
	testInterval  = 5 * time.Minute
	retryInterval = 30 * time.Second
	// stepSpacing is the delay between two hosts' tests of the lock_release steps, because sshd drops a burst of connections.
	stepSpacing = 300 * time.Millisecond
	// maxProblemBytes limits the text of a failure.
	maxProblemBytes = 400
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID
	Boot   haven.BootID
	Log    *slog.Logger
	NFS    *NFS        // optional
	Step   StepCommand // optional

	Consensus *consensus.Node
	Inventory *inventory.Watcher
	Ledger    *ledger.Store
	Peers     *peer.Calls
	Throttle  *obs.Throttle
}

// Checker runs the tests of one host.
type Checker struct {
	d     Deps
	disks diskIndex
	// commands are the prepared test commands. They are kept because each refuses to run while its last
	// run is stuck (P8).
	commands map[string]command
	// refresh receives requests to test the lock_release steps again. A request is a channel, which Run closes
	// when the result is recorded.
	refresh    chan chan struct{}
	whyNoLease atomic.Pointer[string] // nil before the first check
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Checker { return &Checker{d: d, refresh: make(chan chan struct{})} }

// Refresh tests the lock_release steps again, unless their last test is younger than retryInterval.
// It returns when the result is in the ledger, or ctx ends.
func (c *Checker) Refresh(ctx context.Context) {
	if c.d.Step == nil || len(c.d.Config.Current().LockRelease) == 0 {
		return
	}
	done := make(chan struct{})
	select {
	case c.refresh <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// schedule says when a test is due.
type schedule struct {
	delay      time.Duration // after a change
	inputs     []any
	last, next time.Time
}

// runIfDue runs a test if its inputs have changed or its interval has passed.
func (s *schedule) runIfDue(test func() (repeatSoon bool), inputs ...any) {
	if !reflect.DeepEqual(s.inputs, inputs) {
		s.inputs, s.next = inputs, time.Now().Add(s.delay)
	}
	if time.Now().Before(s.next) {
		return
	}
	interval := testInterval
	if test() {
		interval = retryInterval
	}
	s.last, s.next = time.Now(), time.Now().Add(interval)
}

// Run keeps this host's results in the ledger up to date until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var t loopState
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.update(ctx, &t)
		case done := <-c.refresh:
			if time.Since(t.steps.last) >= retryInterval {
				t.steps.next = time.Time{}
				c.update(ctx, &t)
			}
			close(done)
		}
	}
}

// loopState is the state of Run.
type loopState struct {
	in      peer.LockInputs
	asked   time.Time
	nfs     nfsTests
	steps   schedule
	layout  layoutCheck
	lookups lookups
	results ledger.LockTests
}

// update runs the tests that are due, and records their results.
func (c *Checker) update(ctx context.Context, t *loopState) {
	mounts := c.d.NFS.mounts()
	c.checkLayout(ctx, &t.layout, mounts)
	if c.updateInputs(ctx, t, len(mounts) > 0); t.in.Boot != c.d.Boot {
		return
	}
	if t.results.Boot == "" {
		if t.in.Recorded.Boot == c.d.Boot {
			t.results = t.in.Recorded // An earlier agent may have verified an identity.
		}
		t.results.Boot = c.d.Boot
	}
	record := func() {
		if ctx.Err() == nil && !t.results.Equal(t.in.Recorded) {
			c.publish(ctx, t.results)
			t.in.Recorded = t.results
		}
	}
	c.updateNFS(ctx, &t.nfs, mounts, t.in, &t.results)
	record() // before the steps, which can be slow
	c.updateLookups(ctx, t)
	cfg := c.d.Config.Current()
	t.steps.delay = time.Duration(t.in.Slot) * stepSpacing
	t.steps.runIfDue(func() (failed bool) {
		t.results.Steps, failed = c.testSteps(ctx, cfg)
		return failed
	}, cfg.LockRelease, cfg.AllowedPrograms, cfg.Hosts[c.d.Host].StorageAddrs())
	record()
}

func (c *Checker) publish(ctx context.Context, results ledger.LockTests) {
	master, ok := c.d.Consensus.Master()
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	if _, err := c.d.Peers.SaveLockTests.Call(ctx, master, results); err != nil {
		c.d.Throttle.Warn(ctx, c.d.Log, "lock-tests", "could not record the tests of lock release; will try again", "error", err)
	}
}

// ServeSave commits a host's results. It fails unless this agent is the master.
func (c *Checker) ServeSave(ctx context.Context, from haven.HostID, results ledger.LockTests) (peer.None, error) {
	if c.d.Consensus.Leading() == nil {
		return peer.None{}, haven.ErrNotMaster
	}
	known := false // The sender's own copy of the ledger may be behind.
	c.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		known = s.Hosts[from] != nil && results.Equal(s.Hosts[from].LockTests)
	})
	if known {
		return peer.None{}, nil
	}
	return peer.None{}, c.commit(ctx, ledger.SetLockTests{Host: from, Tests: results})
}

func (c *Checker) commit(ctx context.Context, command ledger.Command) error {
	errs, err := c.d.Consensus.Commit(ctx, command)
	if err == nil && errs[0] != nil {
		return api.Refused("%s", errs[0])
	}
	return err
}

// problemText returns an error's text as the ledger will return it, so that equal results compare equal.
func problemText(err error) string {
	return plain.Clip(err.Error(), maxProblemBytes)
}
