package lockcheck

import (
	"context"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// StepCommand prepares the command of a lock_release step for a host, and fails if this host cannot run
// its program. The command returns its output, and ends with its context.
type StepCommand func(cfg *config.Config, step config.LockRelease, host haven.HostID) (func(context.Context) (string, error), error)

// testSteps tests all lock_release steps at once.
func (c *Checker) testSteps(ctx context.Context, cfg *config.Config) (results []ledger.StepTest, failed bool) {
	if c.d.Step == nil || len(cfg.LockRelease) == 0 {
		return nil, false
	}
	about := c.d.Host
	if hypervisors := cfg.Hypervisors(); len(hypervisors) > 0 && !slices.Contains(hypervisors, about) {
		about = hypervisors[0] // A witness runs steps, but the storage does not know it.
	}
	results = make([]ledger.StepTest, len(cfg.LockRelease))
	var tests sync.WaitGroup
	for i, step := range cfg.LockRelease {
		tests.Go(func() {
			results[i] = ledger.StepTest{Name: step.Name, Passed: len(step.TestCommand) > 0}
			if err := c.testStep(ctx, cfg, step, about); err != nil {
				results[i] = ledger.StepTest{Name: step.Name, Problem: problem(err)}
			}
		})
	}
	tests.Wait()
	return results, slices.ContainsFunc(results, func(t ledger.StepTest) bool { return t.Problem != "" })
}

// testStep checks that a step's command could be run, and runs its test command.
func (c *Checker) testStep(ctx context.Context, cfg *config.Config, step config.LockRelease, about haven.HostID) error {
	if _, err := c.d.Step(cfg, step, about); err != nil || len(step.TestCommand) == 0 {
		return err
	}
	step.Command = step.TestCommand
	test, err := c.d.Step(cfg, step, about)
	if err == nil {
		_, err = test(ctx)
	}
	return err
}
