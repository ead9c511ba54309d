package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// repeatShutdownAfter is when --wait first repeats the request. The time doubles with each repeat.
	repeatShutdownAfter = 15 * time.Second
	// powerOffWait is how long --force waits for the master to record the stop, which the next command depends on.
	powerOffWait = 5 * time.Second
)

func (a *app) vmShutdown() *cobra.Command {
	cmd := &cobra.Command{
		Use: "shutdown VM…", Short: "Shut VMs down, on whichever hosts they run", Args: cobra.MinimumNArgs(1),
		SuggestFor: []string{"stop", "halt", "poweroff", "destroy"},
		Long: `Ask a VM's guest to shut down. The VM then stays off until you start it, also
when its host fails or reboots. Give the VM's name or UUID.

A guest may ignore the request, and Haven then leaves it running. --wait asks
it again while it waits. --force powers the VM off at once, as pulling its plug
would, so unsaved data is lost.

For a VM that waits for a start or a restart, as between two crashes, this
cancels that start.

With several VMs, a mistyped name changes nothing. If one VM is refused, the
others go on, and the command fails at the end.`,
		Example: "  haven vm shutdown web1 web2 --wait\n  haven vm shutdown mail --force --reason \"it hangs\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	force := cmd.Flags().Bool("force", false, "power it off at once, without asking its guest")
	wait := cmd.Flags().Bool("wait", false, "wait until the VMs are off, for at most 5 minutes or --timeout")
	cmd.ValidArgsFunction = completeSeveralVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, b := cmd.Context(), newVMBatch(cmd, f, "shut down")
		if err := b.lookUp(ctx, args); err != nil {
			return err
		}
		b.request(ctx, "shutdown", client.Act{Force: *force}, func(j *vmJob) string { return shutdownText(j, *force, *wait) })
		if *wait {
			b.follow(ctx, func(ctx context.Context, j *vmJob, vm client.VM) (bool, error) { return b.awaitOff(ctx, j, vm, *force) })
		} else if *force {
			b.awaitRecords(ctx)
		}
		return b.result(ctx)
	}
	return cmd
}

func shutdownText(j *vmJob, force, waits bool) string {
	switch {
	case isOff(j.vm):
		return j.name + " is already shut off."
	case j.vm.Phase == "freed":
		return j.name + " is not running, and stays off."
	case force:
		return fmt.Sprintf("%s is powered off, and stays off until 'haven vm start %s'.", j.name, plain.ShellQuote(j.name))
	}
	return j.name + " was asked to shut down" + followHint(j.name, waits)
}

// isOff reports whether a VM is off, and Haven has no plan to start it.
func isOff(vm client.VM) bool {
	meantToRun := vm.Protected || vm.Desired == "running"
	return vm.Desired == "stopped" || (!meantToRun && !vm.State.Present())
}

// awaitRecords gives the master time to record the power-offs. Those have succeeded, so it cannot fail.
func (b *vmBatch) awaitRecords(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, powerOffWait)
	defer cancel()
	for _, j := range b.jobs {
		for j.err == nil {
			if vm, err := b.read(ctx, j); err != nil || isOff(vm) || !sleep.For(ctx, pollInterval) {
				break
			}
		}
	}
}

// awaitOff handles one poll of --wait, and reports whether the VM is off. It repeats the shutdown request
// at growing intervals.
func (b *vmBatch) awaitOff(ctx context.Context, j *vmJob, vm client.VM, forced bool) (done bool, err error) {
	waited, name := b.a.Now().Sub(j.requested), plain.ShellQuote(j.name)
	switch {
	case isOff(vm):
		b.a.progress(vm.Name + " is shut off.")
		return true, nil
	case b.overdue(j) && (forced || vm.State == haven.VMUnknown):
		return false, fmt.Errorf("%s has not confirmed within %s that %s is off. For the next step, run: haven explain %[1]s", vm.Owner, plain.Duration(b.limit), vm.Name)
	case b.overdue(j):
		return false, fmt.Errorf("%s is still running after %s. Look at its console, or power it off with 'haven vm shutdown %s --force'",
			vm.Name, plain.Duration(b.limit), name)
	case j.vm.StopRequested && !vm.StopRequested:
		return false, fmt.Errorf("the request to shut %s down has ended, because the VM was started or moved meanwhile. For details, run: haven vms %s", vm.Name, name)
	case waited < repeatShutdownAfter<<j.shutdownRepeats:
	case forced || vm.State != haven.VMRunning:
		b.show(j, fmt.Sprintf("waiting for %s to report that it is off; its state is %s", vm.Owner, vmState(vm)))
	default:
		j.shutdownRepeats++
		line := fmt.Sprintf("still running after %s; asked its guest again to shut down", plain.Duration(waited.Truncate(time.Second)))
		if err := b.repeatShutdown(ctx, j); err != nil { // The first request may still succeed.
			line = "waiting for its guest, which could not be asked again: " + errorText(err)
		}
		b.show(j, line)
	}
	return false, nil
}

// repeatShutdown repeats the request to a guest. Windows may only wake its screen at the first one, and
// a guest that is still booting misses it.
func (b *vmBatch) repeatShutdown(ctx context.Context, j *vmJob) error {
	s, err := b.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	_, err = s.post(client.PathVM(j.name)+"/shutdown", b.withOperator(client.Act{Again: true}))
	return err
}
