package lockcheck

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// StepCommand prepares the command of a lock_release step for a host, and fails if this host cannot run
// its program. The command returns its output, and ends with its context.
type StepCommand func(cfg *config.Config, step config.LockRelease, host haven.HostID) (command, error)

type command = func(context.Context) (string, error)

// testSteps tests all lock_release steps at once.
func (c *Checker) testSteps(ctx context.Context, cfg *config.Config) (results []ledger.StepTest, failed bool) {
	if c.d.Step == nil || len(cfg.LockRelease) == 0 {
		return nil, false
	}
	about := c.d.Host
	if hypervisors := cfg.Hypervisors(); len(hypervisors) > 0 && !slices.Contains(hypervisors, about) {
		about = hypervisors[0] // Test with a hypervisor's name: a witness may run the steps, but is no client of the storage.
	}
	results = make([]ledger.StepTest, len(cfg.LockRelease))
	earlier := c.commands
	c.commands = map[string]command{}
	var tests sync.WaitGroup
	for i, step := range cfg.LockRelease {
		test, err := c.prepareTest(cfg, step, about)
		if key := fmt.Sprint(step, cfg.Hosts[about].StorageAddrs()); test != nil {
			if earlier[key] != nil {
				test = earlier[key]
			}
			c.commands[key] = test
		}
		tests.Go(func() {
			results[i].Name = step.Name
			for try := 0; test != nil && !results[i].Passed && try < 2; try++ { // Try twice, in case one connection is lost.
				_, err = test(ctx)
				results[i].Passed = err == nil
			}
			if err != nil {
				results[i].Problem = problemText(err)
			}
		})
	}
	tests.Wait()
	return results, slices.ContainsFunc(results, func(t ledger.StepTest) bool { return t.Problem != "" })
}

// prepareTest checks that a step's command could be run, and returns its test command, if it has one.
func (c *Checker) prepareTest(cfg *config.Config, step config.LockRelease, about haven.HostID) (command, error) {
	if _, err := c.d.Step(cfg, step, about); err != nil || len(step.TestCommand) == 0 {
		return nil, err
	}
	step.Command = step.TestCommand
	return c.d.Step(cfg, step, about)
}
