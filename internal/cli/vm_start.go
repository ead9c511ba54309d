package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) vmStart() *cobra.Command {
	cmd := &cobra.Command{
		Use: "start VM…", Short: "Start VMs that are shut off", Args: cobra.MinimumNArgs(1),
		Long: `Start a VM from its newest definition. A protected VM starts on its own host if
that has room and is in service, and otherwise on another host that fits. Give
the VM's name or UUID.

A VM that is not protected, has the priority off or has saved memory starts on
its own host, as with 'virsh start'. If that host is confirmed off, the VM boots
on another host from the definition that Haven has recorded, and without saved
memory.

A VM that runs already is left as it is. If it still runs after
'haven vm shutdown', this withdraws that request, but cannot stop a guest that
has begun to shut down.

With several VMs, a mistyped name changes nothing. If one VM is refused, the
others go on, and the command fails at the end.`,
		Example: "  haven vm start db1 --reason \"needed for the month's end\"\n  haven vm start web1 web2 --wait",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	wait := cmd.Flags().Bool("wait", false, "wait until the VMs run, for at most 5 minutes or --timeout")
	cmd.ValidArgsFunction = completeSeveralVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, b := cmd.Context(), newVMBatch(cmd, f, "start")
		if len(args) == 1 && args[0] != "" && !*wait { // The request itself checks the name.
			b.jobs = []*vmJob{{name: args[0]}}
		} else if err := b.lookUp(ctx, args); err != nil {
			return err
		}
		b.request(ctx, "start", client.Act{}, func(j *vmJob) string { return j.name + " is starting" + followHint(j.name, *wait) })
		if *wait {
			b.follow(ctx, b.awaitStart)
		}
		return b.result(ctx)
	}
	return cmd
}

// reportLag is how long a VM that libvirt has started may still be listed as off.
const reportLag = 15 * time.Second

// awaitStart handles one poll of --wait, and reports whether the VM runs. A failed start attempt is not an
// error, because Haven tries again.
func (b *vmBatch) awaitStart(_ context.Context, j *vmJob, vm client.VM) (done bool, err error) {
	if !isOff(vm) || vm.Starting || j.offSince.IsZero() {
		j.offSince = b.a.Now()
	}
	placed, name := vm.Phase != "freed" && vm.Phase != "ordered" && !isOff(vm), plain.ShellQuote(j.name)
	switch {
	case placed && vm.State == haven.VMRunning:
		b.a.progress(fmt.Sprintf("%s runs on %s.", vm.Name, vm.Owner))
		return true, nil
	case b.a.Now().Sub(j.offSince) > reportLag:
		return false, fmt.Errorf("%s is shut off: its start was cancelled, or it stopped again. For details, run: haven vms %s", vm.Name, name)
	case vm.Hold.Reason == haven.HoldNeedsOperator:
		return false, fmt.Errorf("%s did not start: %s. For the next step, run: haven explain %s", vm.Name, plain.HoldClause(vm.Hold), name)
	case b.overdue(j):
		return false, fmt.Errorf("%s is not running after %s, and may still start. For the cause, run: haven explain %s", vm.Name, plain.Duration(b.limit), name)
	case vm.HoldText != "" && vm.Hold.Reason != j.vm.Hold.Reason:
		b.show(j, vm.HoldText)
	case placed && vm.State == haven.VMPaused && !vm.Starting:
		b.show(j, "it is "+vmState(vm))
	}
	return false, nil
}
