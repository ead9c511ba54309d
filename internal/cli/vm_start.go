package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) vmStart() *cobra.Command {
	cmd := &cobra.Command{
		Use: "start VM", Short: "Start a VM that is shut off", Args: cobra.ExactArgs(1),
		Long: `Start a VM from its newest definition. A protected VM starts on its own host if
that has room and is in service, and otherwise on another host that fits. Give
the VM's name or UUID.

A VM that is not protected, has the priority off or has saved memory starts only
on its own host, as with 'virsh start'. If the host of a saved VM is confirmed
off, the VM boots on another host without that memory.`,
		Example: "  haven vm start db1 --reason \"needed for the month's end\"",
	}
	f := a.act(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.do(cmd.Context(), client.PathVM(args[0])+"/start", client.Act{}, fmt.Sprintf("%s is starting; follow that with 'haven vms %s'.", args[0], plain.ShellWord(args[0])))
	}
	return cmd
}
