package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/config"
)

func (a *app) hostSetAddress() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set-address HOST [ADDRESS]", Short: "Change a host's addresses", Args: cobra.RangeArgs(1, 2),
		Long: `Change a host's address on the management network, its addresses on other
networks, or both. Agents use the other addresses while the first does not
answer. Needs the admin role.

Configure the new addresses on the host first. For a new ADDRESS, its agent
restarts by itself, and its VMs keep running. If the host has already lost its
old address, run this command on another host.`,
		Example: "  haven host set-address kvm-02 10.0.0.22\n  haven host set-address kvm-02 --other 10.2.0.12\n  haven host set-address kvm-02 --other none",
	}
	f := a.changeFlags(cmd)
	cmd.Flags().Lookup("force").Usage = "do not test the new addresses first"
	others := cmd.Flags().StringSlice("other", nil, "all its `addresses` on other networks, or none")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		removes := slices.Equal(*others, []string{none})
		switch {
		case len(*others) == 0 && cmd.Flags().Changed("other"):
			return usagef("--other is empty: give addresses, or none to remove them")
		case len(*others) == 0 && len(args) == 1:
			return usagef("nothing to change: give the new ADDRESS, --other, or both")
		case removes:
			*others = nil
		}
		if err := cmp.Or(normalizeAddresses(args[1:]), normalizeAddresses(*others)); err != nil {
			return err
		}
		return f.change(cmd.Context(), args[0], func(d *draft) error {
			if len(args) == 2 {
				if err := d.set("address", args[1]); err != nil {
					return err
				}
			}
			switch {
			case removes:
				return d.unset([]string{"other_addresses"})
			case len(*others) > 0:
				return d.set("other_addresses", `["`+strings.Join(*others, `", "`)+`"]`)
			}
			return nil
		})
	}
	return cmd
}

// normalizeAddresses rewrites each spelling that the settings accept, such as 10.0.0.12/24, as a plain address.
func normalizeAddresses(texts []string) error {
	for i, text := range texts {
		addr, err := config.ParseAddress(text)
		if err != nil || addr.Zone() != "" {
			return usagef("%q is not an IP address, such as 10.0.0.12", text)
		}
		texts[i] = addr.String()
	}
	return nil
}

// proposeOtherAddresses prints the command that adds this host's addresses on other networks to other_addresses.
func (a *app) proposeOtherAddresses(r setup.Result) {
	var found []string
	for _, addr := range r.ProposedAddresses {
		found = append(found, addr.String())
	}
	if len(found) > 0 {
		a.printWrapped("", "This host is on other networks too. If the hosts share them, the agents can use them when the management network fails:")
		a.printf("\n  haven host set-address %s --other %s\n\n", r.Host, strings.Join(found, ","))
	}
}
