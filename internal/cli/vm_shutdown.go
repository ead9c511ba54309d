package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// shutdownWait is how long --wait waits for a guest.
	shutdownWait = 5 * time.Minute
	// powerOffWait is how long --force waits for the master to record the stop, which the next command depends on.
	powerOffWait = 5 * time.Second
)

func (a *app) vmShutdown() *cobra.Command {
	cmd := &cobra.Command{
		Use: "shutdown VM", Short: "Shut a VM down, on whichever host it runs", Args: cobra.ExactArgs(1),
		SuggestFor: []string{"stop", "halt", "poweroff", "destroy"},
		Long: `Ask a VM's guest to shut down. The VM then stays off until you start it, also
when its host fails or reboots. Give the VM's name or UUID.

A guest may ignore the request, and Haven then leaves it running. --force powers
the VM off at once, as pulling its plug would, so unsaved data is lost.

For a VM that is still waiting after 'haven vm start', this cancels the start.`,
		Example: "  haven vm shutdown mail --wait\n  haven vm shutdown mail --force --reason \"it hangs\"",
	}
	f := a.act(cmd, "the reason, for the audit log")
	force := cmd.Flags().Bool("force", false, "power it off at once, without asking its guest")
	wait := cmd.Flags().Bool("wait", false, "wait until it is off, and fail if that takes more than 5 minutes")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		done := fmt.Sprintf("%s was asked to shut down; follow that with 'haven vms %s'.", name, plain.ShellWord(name))
		if *force {
			done = fmt.Sprintf("%s is powered off, and stays off until 'haven vm start %s'.", name, plain.ShellWord(name))
		}
		before, err := f.oneVM(cmd.Context(), name)
		if err != nil {
			return err
		}
		if isOff(before.VM) {
			done = name + " is already shut off."
		} else if before.Phase == "freed" {
			done = name + " is not running, and stays off."
		}
		if err := f.do(cmd.Context(), client.PathVM(name)+"/shutdown", client.Act{Force: *force}, done); err != nil {
			return err
		}
		if *wait {
			return a.waitOff(cmd.Context(), f.target, before.VM)
		}
		if *force {
			_, _ = a.offWithin(cmd.Context(), f.target, before.VM, powerOffWait) // The power-off itself has succeeded.
		}
		return nil
	}
	return cmd
}

// isOff reports whether a VM is off, and Haven has no plan to start it.
func isOff(vm client.VM) bool {
	return vm.Desired == "stopped" || !vm.Protected && !vm.State.Present()
}

// offWithin waits until a VM is off, or is gone because it was transient.
func (a *app) offWithin(ctx context.Context, to *target, vm client.VM, limit time.Duration) (bool, error) {
	for began := a.Now(); a.Now().Sub(began) < limit; {
		now, err := to.oneVM(ctx, string(vm.VM))
		switch {
		case errors.Is(err, haven.ErrNotFound), err == nil && isOff(now.VM):
			return true, nil
		case err != nil:
			return false, err
		case !sleep.For(ctx, waitEvery):
			return false, ctx.Err()
		}
	}
	return false, nil
}

// waitOff reports the end of a shutdown, and fails if the guest takes too long.
func (a *app) waitOff(ctx context.Context, to *target, vm client.VM) error {
	off, err := a.offWithin(ctx, to, vm, shutdownWait)
	if err != nil {
		return err
	}
	if !off {
		return fmt.Errorf("%s is still running after %s. Look at its console, or power it off with 'haven vm shutdown %s --force'",
			vm.Name, plain.Duration(shutdownWait), plain.ShellWord(vm.Name))
	}
	a.progress(vm.Name + " is shut off.")
	return nil
}
