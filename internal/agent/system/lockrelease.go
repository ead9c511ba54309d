package system

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/config"
)

// lockRelease prepares the command of a lock_release step; see lockcheck.StepCommand.
func (r Real) lockRelease(cfg *config.Config, step config.LockRelease, host haven.HostID) (func(context.Context) (string, error), error) {
	if cfg.AllowsLockRelease(step) != nil { // Its error is not returned: it quotes the command's arguments, which viewers must not see.
		return nil, fmt.Errorf("its command line for %s is %w of haven.yaml", step.Command[0], config.ErrProgramNotAllowed)
	}
	program, err := command.NewProgram(r.FenceLauncher, step.Argv(cfg.Hosts[host]), step.Timeout)
	if err == nil {
		_, err = exec.LookPath(step.Command[0])
	}
	if err != nil {
		return nil, fmt.Errorf("lock release %s: %w", step.Name, err)
	}
	return program.Run, nil
}
