package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) fenceReadmit() *cobra.Command {
	cmd := &cobra.Command{
		Use: "readmit HOST", Short: "Restore a host's access to its storage", Args: cobra.ExactArgs(1),
		Long: `Haven readmits a host that it has cut off from its storage by itself. Use this
command if a device of fencing.storage reports "off" for a host that Haven has
not cut off: the master then switches all its storage devices on.

If a device cannot restore access, restore it by hand and pass --force. Haven
then ends its record of the cut without asking the devices. This is refused
while the host may still run stale copies of VMs.`,
		Example: "  haven fence readmit kvm-03\n  haven fence readmit kvm-03 --force --reason \"unblocked by hand\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	force := cmd.Flags().Bool("force", false, "only clear Haven's record, because you restored access by hand")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "fence/readmit")
		if err != nil {
			return err
		}
		done := fmt.Sprintf("Restoring the storage access of %[1]s; follow that with 'haven hosts %[1]s'.", args[0])
		if *force {
			done = fmt.Sprintf("%s no longer counts as cut off, and may get VMs again.", args[0])
		}
		return f.postAction(cmd.Context(), path, client.Act{Force: *force}, done)
	}
	return cmd
}

// devicePlace returns a device's fencing level and power state or, for a storage device, "storage" and its access
// state.
func devicePlace(d client.DeviceStatus) (place, state string) {
	if d.Storage {
		return "storage", "access " + string(d.Power)
	}
	return fmt.Sprintf("level %d", d.Level), "power " + string(d.Power)
}
