package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

func (a *app) maintenance() *cobra.Command {
	return group("maintenance", "Enter or leave maintenance mode",
		"  haven maintenance on kvm-03 --reason \"new fans\"\n  haven maintenance off kvm-03", a.maintenanceOn(), a.maintenanceOff())
}

func (a *app) maintenanceOn() *cobra.Command {
	cmd := &cobra.Command{
		Use: "on HOST", Short: "Put a host into maintenance, and optionally empty it", Args: cobra.ExactArgs(1),
		Long: `Put a host into maintenance. It gets no VMs, is not fenced, and does not count
towards the mass-failure limit. With --migrate, it is still fenced if it fails
before its last protected VM has left, and its VMs then restart elsewhere.

--migrate live-migrates its VMs to other hosts. --shutdown shuts them down, and
they start there again after the maintenance. --leave, the default, keeps them
running. Unprotected VMs are moved or shut down too, but Haven never starts
them.

With --migrate or --shutdown, --wait shows progress until the host is empty,
and traffic reaches the guests that were in use. Repeat the command to retry
what failed. 'haven maintenance off' cancels what is in progress.

--migrate and --shutdown are refused if the host does not respond. --migrate is
also refused if a protected VM cannot migrate now, unless --when-possible is
given: then the others move, and that one follows once it can.

Without --migrate, the VMs of a host that is powered off in maintenance are held
until 'haven maintenance off HOST' or 'haven fence confirm HOST'. If it boots
again in maintenance, they start on other hosts.`,
		Example: "  haven maintenance on kvm-03 --migrate --wait --reason \"new fans\"\n  haven maintenance on kvm-03 --reason \"flaky disk\"",
	}
	f := a.actWithReasonPrompt(cmd, "Reason for the maintenance", false)
	migrate := cmd.Flags().Bool("migrate", false, "live-migrate its VMs to other hosts")
	shutdown := cmd.Flags().Bool("shutdown", false, "shut its VMs down; they start there again after the maintenance")
	cmd.Flags().Bool("leave", false, "leave its VMs where they are (the default)")
	cmd.MarkFlagsMutuallyExclusive("migrate", "shutdown", "leave")
	wait := cmd.Flags().Bool("wait", false, "show progress until the host is empty")
	later := cmd.Flags().Bool("when-possible", false, "with --migrate: accept VMs that cannot migrate now")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *wait && !*migrate && !*shutdown {
			return usagef("--wait needs --migrate or --shutdown; without them the VMs stay where they are")
		}
		if *later && !*migrate {
			return usagef("--when-possible needs --migrate")
		}
		path, err := hostPath(args[0], "maintenance")
		if err != nil {
			return err
		}
		act, then := client.Act{}, "Its VMs keep running there."
		switch {
		case *later:
			act.VMs, act.WhenPossible = "migrate", true
			then = "Each of its VMs will migrate as soon as it can; follow that with 'haven hosts " + args[0] + "'."
		case *migrate:
			act.VMs, then = "migrate", "Its VMs will migrate to other hosts; follow that with 'haven hosts "+args[0]+"'."
		case *shutdown:
			act.VMs, then = "shutdown", "Its VMs will be shut down, and start there again after the maintenance."
		}
		if err := f.submit(cmd.Context(), path, f.withOperator(act), func(done client.Done) {
			fencing := " and is not fenced"
			if *migrate {
				fencing = ", and is not fenced once its protected VMs have left"
			}
			a.printWrapped("", fmt.Sprintf("%s is in maintenance: it gets no new VMs%s. %s", args[0], fencing, then))
			for _, text := range done.Notes {
				a.printWrapped("", "Warning: "+text)
			}
		}); err != nil || !*wait {
			return err
		}
		return a.waitEmpty(cmd.Context(), f.target, args[0], *later)
	}
	return a.limitWait(cmd)
}

func (a *app) maintenanceOff() *cobra.Command {
	cmd := &cobra.Command{
		Use: "off HOST", Short: "End a host's maintenance", Args: cobra.ExactArgs(1),
		Long: `End a host's maintenance. It can then be fenced and get VMs again. If it has
lost power in the meantime, its VMs start elsewhere.`,
		Example: "  haven maintenance off kvm-03",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "maintenance/end")
		if err != nil {
			return err
		}
		return f.submit(cmd.Context(), path, f.withOperator(client.Act{}), func(done client.Done) {
			a.printWrapped("", fmt.Sprintf("%s has left maintenance mode.", args[0]))
			for _, text := range done.Notes {
				a.printWrapped("", text)
			}
		})
	}
	return cmd
}

// guestShutdownWait is how long --wait gives guests to shut down. The agent keeps asking them after that.
const guestShutdownWait = 5 * time.Minute

// pollInterval is the polling interval of commands that wait for a result.
const pollInterval = time.Second

// waitEmpty prints the progress of draining a host, until it is empty or all that it waits for needs an operator.
// With whenPossible it also waits for obstacles to be fixed.
func (a *app) waitEmpty(ctx context.Context, to *target, host string, whenPossible bool) error {
	printed := map[haven.VMID]string{}
	show := func(id haven.VMID, line string) {
		if printed[id] != line {
			a.progress(line)
			printed[id] = line
		}
	}
	for {
		h, _, err := to.fetchHost(ctx, host)
		if err != nil {
			return err
		}
		m := h.Maintenance
		if m == nil {
			return fmt.Errorf("%s left maintenance mode before it was empty", host)
		}
		if m.Empty && m.WhyNeeded() != "" {
			a.progress(fmt.Sprintf("%s is empty, but do not reboot it or power it off yet: %s.", host, m.WhyNeeded()))
			return nil
		}
		if m.Empty {
			a.progress(host + " is empty: it can be rebooted or powered off.")
			return nil
		}
		if h.Verdict.Actionable() {
			return fmt.Errorf("%s failed before it was empty: see 'haven explain %s'", host, host)
		}
		stuck := len(m.Left) > 0 || len(m.Awaited) > 0
		for _, guest := range m.Awaited {
			show(guest.VM, guest.Why)
			stuck = stuck && guest.NeedsOperator
		}
		for _, vm := range m.Left {
			line, ends := remainingVMLine(vm, m)
			show(vm.VM, vm.Name+": "+line)
			needsFix := vm.Migration != nil && vm.Migration.NeedsFix && !vm.Migration.BegunAt.Before(m.At)
			stuck = stuck && (ends || (needsFix && !whenPossible))
		}
		if stuck && len(m.Left) == 0 {
			return fmt.Errorf("do not reboot %s or power it off yet: %s", host, awaitedGuestsText(m))
		}
		if stuck {
			return fmt.Errorf("%s is not empty: you need to stop or move %s by hand", host, plain.Count(len(m.Left), "VM"))
		}
		if !sleep.For(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// remainingVMLine describes a VM that is still on a host in maintenance. ends is true if the VM will not leave without an
// operator.
func remainingVMLine(vm client.LeftVM, work *client.Maintenance) (line string, ends bool) {
	m := vm.Migration
	switch {
	case vm.Unprotected:
		return cmp.Or(vm.Why, "it is not protected") + ": stop or move it by hand", true
	case work.VMs == "shutdown" && time.Since(work.At) > guestShutdownWait:
		return "the guest ignores the requests to shut down; shut it down by hand", true
	case work.VMs == "shutdown":
		return "waiting for the guest to shut down", false
	case m == nil || m.Result == "moved" || m.Result == "cancelled" || m.Cause != "maintenance":
		return "queued for migration", false
	case m.Result == "":
		return migrationUnderWay(m), false
	case m.Result == "waits":
		return "cannot migrate now: " + migrationDetail(m), false
	}
	return fmt.Sprintf("%s, attempt %d: %s", m.Result, m.Tries, migrationDetail(m)), m.Tries >= 3
}

// decisionsPath returns the API path of a host's recent verdict changes.
func decisionsPath(host string) string { return "/v1/hosts/" + url.PathEscape(host) + "/decisions" }
