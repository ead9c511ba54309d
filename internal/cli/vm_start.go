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
		Use: "start VM… [HOST]", Short: "Start VMs that are shut off", Args: cobra.MinimumNArgs(1),
		Long: `Start a VM from its newest definition. A protected VM starts on its own host if
that has room and is in service, and otherwise on another host that fits. Give
the VM's name or UUID.

With HOST, it starts there, or is refused with the reason. Only if that host
then fails to start it does Haven choose another. If a VM has the same name as
HOST, the name means the VM; use --host for the host.

A VM that is not protected, has the priority off or has saved memory starts on
its own host, as with 'virsh start'. If that host is confirmed off, the VM boots
on another host from the definition that Haven has recorded, and without saved
memory.

A VM that runs already is left as it is. If it still runs after
'haven vm shutdown', this withdraws that request, but cannot stop a guest that
has begun to shut down.

With several VMs, a mistyped name changes nothing. If one VM is refused, the
others go on, and the command fails at the end.`,
		Example: "  haven vm start db1 --reason \"needed for the month's end\"\n  haven vm start web1 web2 --wait\n  haven vm start db1 kvm-03",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	wait := cmd.Flags().Bool("wait", false, "wait until the VMs run, for at most 5 minutes or --timeout")
	host := cmd.Flags().String("host", "", "start them on this `host`, so that all arguments are VMs")
	must(cmd.RegisterFlagCompletionFunc("host", completeEveryTime(a.completeHosts(f.target))))
	cmd.ValidArgsFunction = a.completeVMsAndHost(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, b := cmd.Context(), newVMBatch(cmd, f, "start")
		args, on, err := b.splitStartArgs(ctx, args, *host)
		if err != nil {
			return err
		}
		if len(args) == 1 && args[0] != "" && !*wait { // The request itself checks the name.
			b.jobs = []*vmJob{{name: args[0]}}
		} else if err := b.lookUp(ctx, args); err != nil {
			return err
		}
		starting := " is starting"
		if on != "" {
			starting += " on " + string(on)
		}
		b.request(ctx, "start", client.Act{StartOn: on}, func(j *vmJob) string { return j.name + starting + followHint(j.name, *wait) })
		if *wait {
			b.follow(ctx, func(_ context.Context, j *vmJob, vm client.VM) (bool, error) { return b.awaitStart(j, vm, on) })
		}
		return b.result(ctx)
	}
	return cmd
}

// splitStartArgs returns the VMs and the host of a command line. flag is the value of --host.
func (b *vmBatch) splitStartArgs(ctx context.Context, args []string, flag string) (vms []string, host haven.HostID, err error) {
	if flag != "" {
		host, err = hostArg(flag)
		return args, host, err
	}
	last, err := b.classifyLast(ctx, args)
	switch {
	case err != nil:
		return nil, "", err
	case !last.isVM:
		return args[:len(args)-1], haven.HostID(last.name), nil
	case last.isHost:
		b.a.warnf("%s is both a VM and a host, and is taken as the VM; for the host, use --host %[1]s", last.name)
	}
	return args, "", nil
}

// reportLag is how long a VM that libvirt has started may still be listed as off.
const reportLag = 15 * time.Second

// awaitStart handles one poll of --wait, and reports whether the VM runs. A failed start attempt is not an
// error, because Haven tries again. on is the host that the operator has named, if any.
func (b *vmBatch) awaitStart(j *vmJob, vm client.VM, on haven.HostID) (done bool, err error) {
	if !isOff(vm) || vm.Starting || j.offSince.IsZero() {
		j.offSince = b.a.Now()
	}
	placed, name := vm.Phase != "freed" && vm.Phase != "ordered" && !isOff(vm), plain.ShellQuote(j.name)
	switch {
	case placed && vm.State == haven.VMRunning && on != "" && vm.Owner != on:
		return false, fmt.Errorf("%s runs on %s, because %s could not start it. For the cause, run: haven explain %s", vm.Name, vm.Owner, on, name)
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
