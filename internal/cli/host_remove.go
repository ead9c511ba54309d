package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) hostRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove HOST --reason WHY", Short: "Remove a host from the ledger permanently", Args: cobra.ExactArgs(1),
		Long: `Remove a host from the ledger, so that recoveries no longer wait for it. It must
be proved dead ('haven fence confirm'), and its VMs must have other hosts. VMs
that were shut off there are dropped, with their definitions, only with
--forget.

Also delete the host from the configuration on every host. Otherwise it joins as
a new host if it boots again. Needs the admin role.`,
		Example: "  haven host remove kvm-03 --reason \"scrapped\"",
	}
	f := a.act(cmd, "the reason, for the audit log (required)")
	must(cmd.MarkFlagRequired("reason"))
	force := cmd.Flags().Bool("force", false, "proceed even though the host shows signs of life")
	stopped := cmd.Flags().Bool("forget", false, "also forget the VMs that were shut off on it")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "remove")
		if err != nil {
			return err
		}
		if strings.TrimSpace(f.reason) == "" {
			return usagef("--reason is empty: others will want to know why %s is gone", args[0])
		}
		return f.do(cmd.Context(), path, client.Act{Stopped: *stopped, Force: *force}, fmt.Sprintf("%s is forgotten. Take it out of the configuration of all hosts.", args[0]))
	}
	return cmd
}
