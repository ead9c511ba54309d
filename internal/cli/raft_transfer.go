package cli

import (
	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) raftTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use: "transfer [HOST]", Short: "Make another voter the master", Args: cobra.MaximumNArgs(1),
		Long: `Make the voter on HOST the master, or the most up-to-date voter if no host is
given. It takes about a second, and recoveries in progress continue. Use it
before planned work on the master's host. Needs the admin role.`,
		Example: "  haven raft transfer\n  haven raft transfer kvm-02 --reason \"kvm-01 gets new memory\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var act client.Act
		done := "Asked another voter to become the master; check with 'haven raft'."
		if len(args) > 0 {
			to, err := hostArg(args[0])
			if err != nil {
				return err
			}
			act.To, done = to, "Asked "+string(to)+" to become the master; check with 'haven raft'."
		}
		return f.postAction(cmd.Context(), client.PathTransfer, act, done)
	}
	return cmd
}
