package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func (a *app) hostList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the cluster's hosts with their addresses, roles and votes", Args: cobra.NoArgs,
		Long: `List the members of the cluster. STATE is the host's verdict, or joining until
its agent has started, or removing. 'haven hosts' shows the evidence for each
verdict.`,
		Example: "  haven host list\n  haven host list -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printList(a, cmd, to, "/v1/hosts", "host", nil, a.showHostList, nil)
	}
	return cmd
}

func (a *app) showHostList(hosts []client.Host) {
	t := newTable("HOST", "ADDRESS", "ROLE", "ZONE", "VOTE", "STATE", "VMS")
	for _, h := range hosts {
		state, vms := string(h.Verdict), ""
		switch {
		case h.Removing:
			state = "removing"
		case !h.Registered:
			state = "joining"
		case h.Maintenance != nil:
			state += ", maintenance"
		}
		if h.Role != haven.RoleWitness {
			vms = fmt.Sprint(h.VMs)
		}
		t.row([]string{string(h.Host), h.Address, string(h.Role), h.Zone, h.Vote, state, vms})
	}
	a.printTable(t)
}

// vmList returns 'haven vm list', an alias of 'haven vms'.
func (a *app) vmList() *cobra.Command {
	cmd := a.vms()
	cmd.Use, cmd.Example = "list [VM]", "  haven vm list\n  haven vm list --wide"
	return cmd
}
