package system

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/agent/master/fence"
)

// lockReleases prepares the command of each lock_release step for each hypervisor.
func (r Real) lockReleases() (fence.LockReleases, error) {
	all := fence.LockReleases{}
	for _, step := range r.Config.LockRelease {
		for _, id := range r.Config.Hypervisors() {
			if err := r.Config.AllowsLockRelease(step); err != nil {
				all[fence.LockReleaseKey{Host: id, Step: step.Name}] = func(context.Context) (string, error) { return "", err }
				continue
			}
			program, err := command.NewProgram(r.FenceLauncher, step.Argv(r.Config.Hosts[id]), step.Timeout)
			if err != nil {
				return nil, fmt.Errorf("lock release %s: %w", step.Name, err)
			}
			all[fence.LockReleaseKey{Host: id, Step: step.Name}] = program.Run
		}
	}
	return all, nil
}
