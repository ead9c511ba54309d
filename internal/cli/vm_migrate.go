package cli

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

func (a *app) vmMigrate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "migrate VM [HOST]", Short: "Move a VM to another host, live if it runs", Args: cobra.RangeArgs(1, 2),
		Long: `Live-migrate a VM to HOST, or to the best host if none is given, within the VM's
policy. Follow the progress with --wait or 'haven vms VM', and stop the
migration with --cancel. If the guest has steady traffic, --wait also waits
until that reaches it on the new host, and fails if it does not.

A migration that cannot be carried out now is refused, with the reason. With
--when-possible it is accepted and waits. Use that for each VM of a strict
keep-together group: they migrate once you have requested it for all of them.

A VM that is shut off moves at once, with its UEFI and TPM state and its
snapshots, and stays off.`,
		Example: "  haven vm migrate web-1\n  haven vm migrate web-1 kvm-02 --reason \"a quieter host\"\n  haven vm migrate web-1 --cancel",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cancel := cmd.Flags().Bool("cancel", false, "cancel the migration and leave the VM where it is")
	wait := cmd.Flags().Bool("wait", false, "show progress until the migration ends")
	later := cmd.Flags().Bool("when-possible", false, "if it cannot migrate now, migrate it once it can")
	cmd.MarkFlagsMutuallyExclusive("cancel", "wait")
	cmd.MarkFlagsMutuallyExclusive("cancel", "when-possible")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		act, done := client.Act{Cancel: *cancel, WhenPossible: *later}, fmt.Sprintf("%s will migrate; follow that with 'haven vms %s'.", args[0], args[0])
		if len(args) > 1 {
			host, err := hostArg(args[1])
			if err != nil {
				return err
			}
			if *cancel {
				return usagef("--cancel takes no host")
			}
			act.To = host
		}
		if *later {
			done = fmt.Sprintf("%s will migrate as soon as it can; follow that with 'haven vms %s'.", args[0], args[0])
		}
		if *cancel {
			done = "The migration of " + args[0] + " is cancelled."
		}
		vm, err := f.fetchVM(cmd.Context(), args[0])
		if err != nil && *wait { // Otherwise the request itself reports what is wrong.
			return err
		}
		if err == nil && isOff(vm.VM) && !*cancel {
			done, *wait = args[0]+" is shut off, so it moves without being started.", true
		}
		var last time.Time
		if vm.Migration != nil {
			last = vm.Migration.BegunAt
		}
		if err := f.postAction(cmd.Context(), "/v1/vms/"+url.PathEscape(args[0])+"/migrate", act, done); err != nil || !*wait {
			return err
		}
		return a.waitMoved(cmd.Context(), f.target, args[0], last)
	}
	return a.limitWait(cmd)
}

// waitMoved prints the progress of a VM's migration until it ends. last is when the VM's previous
// migration began.
func (a *app) waitMoved(ctx context.Context, to *target, name string, last time.Time) error {
	told := ""
	for {
		vm, err := to.fetchVM(ctx, name)
		if err != nil {
			return err
		}
		m, line := vm.Migration, "queued for migration"
		if m != nil && (m.Result == "" || !m.BegunAt.Equal(last)) {
			switch m.Result {
			case "moved":
				return a.showArrival(ctx, to, vm)
			case "failed", "cancelled", "lost":
				return fmt.Errorf("%s did not migrate: %s", vm.Name, migrationText(m))
			case "waits":
				line = "cannot migrate now: " + migrationDetail(m)
			default:
				line = migrationUnderWay(m)
			}
		}
		if !vm.ToMove && (m == nil || m.Result != "") {
			return fmt.Errorf("%s will not migrate: the request was cancelled, or the VM was stopped or restarted", vm.Name)
		}
		if vm.Desired == "stopped" {
			return fmt.Errorf("%s was shut off before it could migrate. It migrates when it runs again; to move it now, repeat the command", vm.Name)
		}
		if line != told {
			a.progress(vm.Name + ": " + line)
			told = line
		}
		if !sleep.For(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// showArrival says where a VM has migrated to. Every VM arrives paused, so that state counts only
// after the target has had time for another report.
func (a *app) showArrival(ctx context.Context, to *target, vm client.VMDetail) (err error) {
	host := vm.Migration.To
	if vm.State == haven.VMPaused && sleep.For(ctx, time.Second) {
		if vm, err = to.fetchVM(ctx, string(vm.VM.VM)); err != nil {
			return err
		}
	}
	switch {
	case vm.State == haven.VMPaused:
		a.progress(fmt.Sprintf("%s is on %s, and stays paused.", vm.Name, host))
	case isOff(vm.VM):
		a.progress(fmt.Sprintf("%s is on %s, and stays shut off.", vm.Name, host))
	default:
		a.progress(fmt.Sprintf("%s runs on %s.", vm.Name, host))
		return a.waitVerified(ctx, to, vm)
	}
	return nil
}

// fetchVM fetches one VM over a new connection.
func (t *target) fetchVM(ctx context.Context, name string) (vm client.VMDetail, err error) {
	s, err := t.dial(ctx)
	if err != nil {
		return vm, err
	}
	defer s.close()
	doc, err := s.get(client.PathVM(name))
	if err != nil {
		return vm, err
	}
	return decode[client.VMDetail](doc)
}

// migrationUnderWay describes a migration that has not ended.
func migrationUnderWay(m *client.Migration) string {
	if m.WaitsFor != "" {
		return fmt.Sprintf("waiting for its %s before it migrates to %s", m.WaitsFor, m.To)
	}
	if m.Throttle > 0 {
		return fmt.Sprintf("migrating to %s; the busy guest is slowed by %d %%", m.To, m.Throttle)
	}
	return "migrating to " + string(m.To)
}

// migrationProgress says how far a migration is. Only the first pass has a known size.
func migrationProgress(m *client.Migration) string {
	switch {
	case m.Throttle > 0:
		return fmt.Sprintf("pass %d; the guest changes its memory too fast, and is slowed by %d %%", m.Pass, m.Throttle)
	case m.Pass > 1:
		return fmt.Sprintf("pass %d, copying changed memory", m.Pass)
	}
	return fmt.Sprintf("%d %%", m.Percent)
}

// migrationDetail says in plain words why a migration waits, or how it ended.
func migrationDetail(m *client.Migration) string {
	return m.Detail
}

// migrationText is a VM's latest migration in one line.
func migrationText(m *client.Migration) string {
	switch {
	case m == nil:
		return ""
	case m.WaitsFor != "":
		return fmt.Sprintf("from %s to %s (%s), waiting for its %s", m.From, m.To, m.Cause, m.WaitsFor)
	case m.Result == "":
		return fmt.Sprintf("from %s to %s (%s), %s", m.From, m.To, m.Cause, migrationProgress(m))
	case m.To == "":
		return fmt.Sprintf("%s on %s (%s): %s", m.Result, m.From, m.Cause, migrationDetail(m))
	}
	return fmt.Sprintf("%s, from %s to %s (%s): %s", m.Result, m.From, m.To, m.Cause, migrationDetail(m))
}
