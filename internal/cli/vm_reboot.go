package cli

import (
	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) vmReboot() *cobra.Command {
	cmd := &cobra.Command{
		Use: "reboot VM…", Short: "Ask guests to reboot, on whichever hosts they run", Args: cobra.MinimumNArgs(1),
		SuggestFor: []string{"restart"},
		Long: `Ask a VM's guest to reboot, through its guest agent or else with the power
button. Give the VM's name or UUID. The VM stays running on its host, so Haven
records no crash and no downtime. Changes to its definition need a shutdown and
a start instead.

A guest may ignore the request, and then keeps running; Haven neither repeats
nor forces it. For a guest that hangs, run 'haven vm shutdown VM --force' and
then 'haven vm start VM'.

With several VMs, all reboot at once, and a mistyped name changes nothing. If
one VM is refused, the others go on, and the command fails at the end.`,
		Example: "  haven vm reboot web1 --reason \"new kernel\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeSeveralVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, b := cmd.Context(), newVMBatch(cmd, f, "reboot")
		if err := b.lookUp(ctx, args); err != nil {
			return err
		}
		b.request(ctx, "reboot", client.Act{}, func(j *vmJob) string {
			return j.name + " was asked to reboot. If its guest ignores that, it keeps running."
		})
		return b.result(ctx)
	}
	return cmd
}
