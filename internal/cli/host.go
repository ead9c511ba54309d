package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) host() *cobra.Command {
	return group("host", "List, add, change or remove hosts, or clear what Haven holds against one", "  haven host add kvm-04 --bmc 10.1.0.14\n  haven host release kvm-03\n  haven host remove kvm-03 --reason \"scrapped\"\n  haven host trust-bmc kvm-03",
		a.hostAcknowledge(), a.hostList(), a.hostAdd(), a.hostInvitations(), a.hostUninvite(), a.hostRelease(), a.hostRemove(), a.hostSetAddress(), a.hostTrustBMC())
}

func (a *app) hostRelease() *cobra.Command {
	cmd := &cobra.Command{
		Use: "release HOST", Short: "Stop waiting for a host after a restore of the ledger", Args: cobra.ExactArgs(1),
		Long: `After a restore of the ledger, no VM starts until each host has reported, is
confirmed off or is released. Release a host only if you are sure that it runs
none of the cluster's VMs. The command is refused while the host shows any sign
of life, unless you pass --force. Needs the admin role.`,
		Example: "  haven host release kvm-03 --reason \"scrapped last month\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	force := cmd.Flags().Bool("force", false, "proceed even though the host shows signs of life")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "release")
		if err != nil {
			return err
		}
		if err := f.askName(cmd); err != nil {
			return err
		}
		return f.postAction(cmd.Context(), path, client.Act{Force: *force}, fmt.Sprintf("%s is released.", args[0]))
	}
	return cmd
}

func (a *app) hostTrustBMC() *cobra.Command {
	cmd := &cobra.Command{
		Use: "trust-bmc HOST", Short: "Trust a host's BMC again", Args: cobra.ExactArgs(1),
		Long: `Haven distrusts a BMC that reported "off" for a running host, answers for two
hosts, or has an identity that does not match its host. After you have fixed the
cause, or checked that it is the right device, use this command to trust it
again. Needs the admin role.

The trust takes effect once the host reports and the BMC reads "on", so it does
not restart the VMs of a silent host. For that, check that the host is off, and
run 'haven fence confirm HOST'.`,
		Example: "  haven host trust-bmc kvm-03 --reason \"address was that of kvm-04; corrected\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "trust-bmc")
		if err != nil {
			return err
		}
		return f.submit(cmd.Context(), path, f.withOperator(client.Act{}), func(done client.Done) {
			a.printWrapped("", cmp.Or(strings.Join(done.Notes, " "), fmt.Sprintf("The BMC of %s is trusted again.", args[0])))
		})
	}
	return cmd
}
