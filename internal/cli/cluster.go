package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// maxShutdownSilence is how long the command keeps polling a cluster shutdown while it gets no answer. It is
// short, because a UPS script must then have time to shut its host down itself.
const maxShutdownSilence = 30 * time.Second

func (a *app) cluster() *cobra.Command {
	return group("cluster", "Shut the whole cluster down, as for a power failure", "  haven cluster shutdown --dry-run", a.clusterShutdown(), a.clusterStart())
}

func (a *app) clusterShutdown() *cobra.Command {
	cmd := &cobra.Command{
		Use: "shutdown", Short: "Stop all VMs and power the hosts off", Args: cobra.NoArgs,
		Long: `Shut the protected VMs down in the reverse of their start order, and power off
all hosts but witnesses. Nothing is migrated or fenced. Needs the admin role.

On a terminal, it names the guests that still run, and waits for them. With
--guest-timeout, guests are forced off after that time, also in a shutdown that
is already waiting. Without a terminal, as under a UPS monitor, the timeout is
3 minutes unless you give another.

When the hosts are on again, the VMs start by themselves. The command returns
when the hosts begin to power off, and may be repeated on any host.`,
		Example: "  haven cluster shutdown --dry-run\n  haven cluster shutdown --yes --guest-timeout 3m --reason \"UPS battery low\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	guests := cmd.Flags().Duration("guest-timeout", 0, "force off the VMs that still run after this `time` (default: never on a terminal, otherwise 3m)")
	wait := cmd.Flags().Duration("start-wait", client.DefaultStartWait, "when power returns, wait this `time` for missing hosts")
	dryRun := cmd.Flags().Bool("dry-run", false, "show the order, and change nothing")
	yes := cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation on a terminal")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		hasTimeout := cmd.Flags().Changed("guest-timeout")
		if (hasTimeout && *guests < time.Millisecond) || *wait <= 0 {
			return usagef("--guest-timeout and --start-wait must be positive")
		}
		if a.Terminal != nil && !*yes && !*dryRun {
			if err := a.confirmYes(cmd.Context(), "Stop all VMs and power off all hosts?"); err != nil {
				return err
			}
		}
		return a.shutCluster(cmd.Context(), f.target, client.ShutdownRequest{
			Act: f.withOperator(client.Act{}), GuestTimeout: client.MillisOf(*guests), StartWait: client.MillisOf(*wait), DryRun: *dryRun,
			WaitForGuests: a.Terminal != nil && !hasTimeout && !*dryRun,
		})
	}
	return cmd
}

func (a *app) shutCluster(ctx context.Context, to *target, q client.ShutdownRequest) error {
	v, err := requestOnce[client.Shutdown](ctx, to, client.PathShutdown, q)
	// The power failure may just have taken the master, and the request is safe to repeat.
	for begun := time.Now(); isUnreachable(err) && !q.DryRun && time.Since(begun) < to.timeout; {
		if !sleep.For(ctx, pollInterval) {
			return err
		}
		v, err = requestOnce[client.Shutdown](ctx, to, client.PathShutdown, q)
	}
	if err != nil {
		return err
	}
	for _, w := range v.Warnings {
		a.warnf("%s", w)
	}
	if !a.json() {
		for i, names := range v.Order {
			a.printHanging(fmt.Sprintf("%d. ", i+1), "Stop "+plain.Join(names))
		}
		a.printHanging(fmt.Sprintf("%d. ", len(v.Order)+1), "Power off "+plain.Join(v.Hosts))
	}
	if v.WaitsForGuests {
		a.progress("No guest is forced off. To end the wait, press Ctrl-C, and run 'haven cluster shutdown --guest-timeout 1s' or 'haven cluster start'.")
	}
	v, err = followWork(ctx, to, client.PathShutdown, v, maxShutdownSilence, func(v client.Shutdown) (string, bool) {
		return v.Summary, v.State == string(ledger.ShutdownStopping)
	})
	switch {
	case err != nil:
		return fmt.Errorf("the shutdown continues if there is a master; to call it off, run 'haven cluster start': %w", err)
	case v.State == string(ledger.ShutdownOver):
		return errors.New("the shutdown was called off")
	case a.json():
		return a.printJSON(v)
	}
	a.printWrapped("", v.Summary)
	return nil
}

func (a *app) clusterStart() *cobra.Command {
	cmd := &cobra.Command{
		Use: "start", Short: "End a cluster shutdown, and start the VMs now", Args: cobra.NoArgs,
		Long: `Call off a cluster shutdown that is still stopping VMs, or stop waiting for
missing hosts after one. A normal start needs no command. Needs the admin role.`,
		Example: "  haven cluster start --reason \"mains is back\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.postAction(cmd.Context(), client.PathClusterStart, client.Act{}, "The cluster is in service. VMs that a shutdown stopped are starting.")
	}
	return cmd
}
