package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) vmRetry() *cobra.Command {
	cmd := &cobra.Command{
		Use: "retry VM…", Short: "Retry the start of waiting VMs now", Args: cobra.MinimumNArgs(1),
		Long: `A VM whose starts fail is tried again by itself, with growing pauses, until its
attempts are used up; then it needs an operator. Fix the error that
'haven vms' shows, then use this command to reset the attempts and try at once.
Give the VMs' names or UUIDs.

A VM with UEFI variables or an emulated TPM waits while their newest state is
only on a host that is down. --accept-firmware-loss starts it from the last
copy, or with blank state if there is none. It may then not boot, or ask for
its disk encryption recovery key.

A VM also waits while its disks are not the files that it ran with. After you
restore or replace an image on shared storage, use --accept-changed-disks. It
also leaves out a deleted disk that was attached only with --live.

To repair a waiting VM, edit it with virsh on its last host. If that host is
down, define the VM on another one and name that with --definition-from.
--accept-old-disks starts a VM from its recorded disks although it seems to
have newer ones, such as a snapshot's overlay. What it wrote there is lost.`,
		Example: "  haven vms db1\n  haven vm retry db1 db2",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	var q client.Act
	cmd.Flags().BoolVar(&q.AcceptFirmwareLoss, "accept-firmware-loss", false, "start even with outdated or blank UEFI variables and TPM state")
	cmd.Flags().BoolVar(&q.AcceptChangedDisks, "accept-changed-disks", false, "start even if its disks on shared storage were replaced")
	cmd.Flags().BoolVar(&q.AcceptOldDisks, "accept-old-disks", false, "start from the recorded disks even if there are newer ones")
	cmd.Flags().StringVar((*string)(&q.DefinitionFrom), "definition-from", "", "use the definition that libvirt has on this `HOST`")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var failed []error
		for _, vm := range args {
			failed = append(failed, f.postAction(cmd.Context(), client.PathVM(vm)+"/retry", q, "Retrying the start of "+vm+"."))
		}
		return errors.Join(failed...)
	}
	return cmd
}
