package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) vmStart() *cobra.Command {
	cmd := &cobra.Command{
		Use: "start VM", Short: "Start a VM that was shut off on a host that has died", Args: cobra.ExactArgs(1),
		Long: `A VM that was shut off stays off when its host dies. This command starts it on
another host from the saved definition, once no host has it. While its host is
alive, start it there with virsh. Give the VM's name or UUID.`,
		Example: "  haven vm start db1 --reason \"needed for the month's end\"",
	}
	f := a.act(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.do(cmd.Context(), client.PathVM(args[0])+"/start", client.Act{}, fmt.Sprintf("%s will start on a host that has room; follow that with 'haven vms %s'.", args[0], args[0]))
	}
	return cmd
}
