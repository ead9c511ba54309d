package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

func (a *app) vmMigrate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "migrate VM… [HOST]", Short: "Move VMs to another host, live if they run", Args: cobra.MinimumNArgs(1),
		Long: `Live-migrate a VM to HOST, or to the best host if none is given, within the VM's
policy. Follow the progress with --wait or 'haven vms VM', and stop the
migration with --cancel. If the guest has steady traffic, --wait also waits
until that reaches it on the new host, and fails if it does not.

A migration that cannot be carried out now is refused, with the reason. With
--when-possible it is accepted and waits; 'haven vms' shows that, and --cancel
withdraws it. Use --when-possible for the VMs of a strict keep-together group:
they migrate once you have requested it for all of them.

A VM that is shut off moves at once, with its UEFI and TPM state and its
snapshots, and stays off.

With several VMs, a mistyped name changes nothing. If one VM is refused, the
others go on, and the command fails at the end. If the last name is that of both
a host and a VM, it means the host; give the VM's UUID instead.`,
		Example: "  haven vm migrate web-1\n  haven vm migrate web-1 kvm-02 --reason \"a quieter host\"\n  haven vm migrate web-1 web-2 kvm-02 --wait\n  haven vm migrate web-1 --cancel",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cancel := cmd.Flags().Bool("cancel", false, "cancel the migration and leave the VM where it is")
	wait := cmd.Flags().Bool("wait", false, "show progress until the migration ends")
	later := cmd.Flags().Bool("when-possible", false, "if it cannot migrate now, migrate it once it can")
	cmd.MarkFlagsMutuallyExclusive("cancel", "wait")
	cmd.MarkFlagsMutuallyExclusive("cancel", "when-possible")
	cmd.ValidArgsFunction = a.completeVMsAndHost(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, b := cmd.Context(), newVMBatch(cmd, f, "migrate")
		if *cancel {
			b.verb = "cancel the migration of"
		}
		act := client.Act{Cancel: *cancel, WhenPossible: *later}
		args, err := b.splitMigrateArgs(ctx, args, &act)
		if err != nil {
			return err
		}
		if err := b.lookUpForMigration(ctx, args); err != nil {
			return err
		}
		b.request(ctx, "migrate", act, func(j *vmJob) string { return migrateText(j, act) })
		for _, j := range b.jobs {
			movesAtOnce := isOff(j.vm) && !*cancel
			if j.err == nil && ctx.Err() == nil && (*wait || movesAtOnce) {
				b.recordError(j, a.waitMoved(ctx, f.target, string(j.vm.VM), j.vm.Migration))
			}
		}
		return b.result(ctx)
	}
	return a.limitWait(cmd)
}

// splitMigrateArgs returns the VMs of a command line, and puts its host into act.
func (b *vmBatch) splitMigrateArgs(ctx context.Context, args []string, act *client.Act) (vms []string, err error) {
	last, err := b.classifyLast(ctx, args)
	switch {
	case err != nil:
		return nil, err
	case !last.isHost, act.Cancel && last.isVM:
		return args, nil
	case act.Cancel:
		return nil, usagef("--cancel takes no host")
	case last.isVM:
		b.a.warnf("%s is both a VM and a host, and is taken as the host; for the VM, give its UUID", last.name)
	}
	act.To = haven.HostID(last.name)
	return args[:len(args)-1], nil
}

// lookUpForMigration is like lookUp. As in the API, a name that several VMs have means the protected one that runs.
func (b *vmBatch) lookUpForMigration(ctx context.Context, names []string) error {
	err := b.lookUp(ctx, names)
	if answer, ok := errors.AsType[*client.Error](err); !ok || answer.Status != http.StatusConflict || len(names) > 1 {
		return err
	}
	namesakes, _ := b.vmsCalled(ctx, names[0]) // Without them, the first error lists the UUIDs.
	protected := slices.DeleteFunc(namesakes, func(v client.VM) bool { return !v.Protected })
	if len(protected) != 1 || isOff(protected[0]) {
		return err
	}
	b.jobs = []*vmJob{{name: names[0], vm: protected[0]}}
	return nil
}

// migrateText says what follows from a request that was accepted.
func migrateText(j *vmJob, act client.Act) string {
	underWay := j.vm.Migration != nil && j.vm.Migration.Result == ""
	switch {
	case act.Cancel && !underWay && !j.vm.ToMove && j.vm.Failback == "":
		return "No migration of " + j.name + " was requested or under way."
	case act.Cancel:
		return "The migration of " + j.name + " is cancelled."
	case isOff(j.vm):
		return j.name + " is shut off, so it moves without being started."
	case act.WhenPossible:
		return j.name + " will migrate as soon as it can" + followHint(j.name, false)
	}
	return j.name + " will migrate" + followHint(j.name, false)
}

// waitMoved prints the progress of a VM's migration until it ends. previous is the VM's
// latest migration before the request, or nil.
func (a *app) waitMoved(ctx context.Context, to *target, name string, previous *client.Migration) error {
	var last time.Time
	if previous != nil {
		last = previous.BegunAt
	}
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

// pendingMoveText describes a migration that was requested and has not begun.
func pendingMoveText(vm client.VM) string {
	m := vm.PendingMove
	if m == nil {
		return ""
	}
	text := fmt.Sprintf("waits to migrate to %s, as %s asked", cmp.Or(string(m.To), "another host"), m.By)
	if m.Why != "" {
		text += ": " + m.Why
	}
	return fmt.Sprintf("%s. To withdraw that, run: haven vm migrate %s --cancel", text, plain.ShellQuote(vm.Name))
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
