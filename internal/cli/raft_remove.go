package cli

import (
	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) raftRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove HOST", Short: "Remove a host from the Raft voters", Args: cobra.ExactArgs(1),
		Long: `Remove a host's server from Raft. You rarely need this, because Haven replaces
dead voters itself; use it for a host that leaves without a successor. It is
refused for the master, and if the remaining voters would have no live majority.
A configured host that is alive may get a vote again. To remove the host itself,
use 'haven host remove'. Needs the admin role.`,
		Example: "  haven raft remove kvm-03 --reason \"scrapped\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		host, err := hostArg(args[0])
		if err != nil {
			return err
		}
		return f.postAction(cmd.Context(), "/v1/raft/servers/"+string(host)+"/remove", client.Act{}, string(host)+" is no longer a Raft voter.")
	}
	return cmd
}
