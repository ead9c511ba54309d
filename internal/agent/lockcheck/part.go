// Package lockcheck tests regularly whether this host's storage locks could be released after its
// death, and records the results in the ledger. No test releases anything.
package lockcheck

import (
	"context"
	"log/slog"
	"reflect"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/peer"
)

const (
	// pollInterval is how often the mounts, disks and settings are checked for changes.
	pollInterval = 2 * time.Second
	// Without a change, tests are repeated after testInterval, or after retryInterval if one failed.
	testInterval  = 5 * time.Minute
	retryInterval = 30 * time.Second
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
	Ledger    *ledger.Store
	Peers     *peer.Calls
	Throttle  *obs.Throttle
}

// Checker runs the tests of one host.
type Checker struct{ d Deps }

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Checker { return &Checker{d: d} }

// schedule says when a test is due.
type schedule struct {
	inputs []any
	next   time.Time
}

// run runs a test if its inputs have changed or its interval has passed.
func (s *schedule) run(test func() (failed bool), inputs ...any) {
	if time.Now().Before(s.next) && reflect.DeepEqual(s.inputs, inputs) {
		return
	}
	interval := testInterval
	if test() {
		interval = retryInterval
	}
	s.inputs, s.next = inputs, time.Now().Add(interval)
}

// Run keeps this host's results in the ledger up to date until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var nfs, steps schedule
	results := ledger.LockTests{Boot: c.d.Boot}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		cfg, mounts := c.d.Config.Current(), c.d.NFS.mounts()
		host, disks := c.read(cfg, mounts)
		if host == nil {
			continue
		}
		nfs.run(func() (failed bool) {
			results.Owners, results.Mounts, failed = c.d.NFS.test(ctx, mounts, disks, host.CurrentLockTests())
			return failed
		}, mounts, disks)
		steps.run(func() (failed bool) {
			results.Steps, failed = c.testSteps(ctx, cfg)
			return failed
		}, cfg.LockRelease, cfg.AllowedPrograms, cfg.Hosts[c.d.Host].StorageAddrs())
		if ctx.Err() == nil && !results.Equal(host.LockTests) {
			c.publish(ctx, results)
		}
	}
}

// read returns a copy of this host's entry in the ledger, or nil while results cannot be recorded, and
// the disks whose servers are to be tested.
func (c *Checker) read(cfg *config.Config, mounts []doctor.Mount) (host *ledger.Host, disks []string) {
	c.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[c.d.Host]
		if s.Level < ledger.LockTestsLevel || h == nil || h.Boot != c.d.Boot || h.Over() {
			return
		}
		if host = new(*h); len(mounts) > 0 && cfg.Restart.ReleaseNFSLocks {
			disks = sampleDisks(s, h.ID)
		}
	})
	return host, disks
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
	errs, err := c.d.Consensus.Commit(ctx, ledger.SetLockTests{Host: from, Tests: results})
	if err == nil && errs[0] != nil {
		err = api.Refused("%s", errs[0])
	}
	return peer.None{}, err
}

// problem returns an error's text as the ledger will return it, so that equal results compare equal.
func problem(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
}
