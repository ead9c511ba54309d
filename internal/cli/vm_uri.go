package cli

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// vmLocation is the JSON output of 'haven vm uri'. Terraform's external data source takes only strings.
type vmLocation struct {
	VM   haven.VMID   `json:"vm"`
	Name string       `json:"name"`
	Host haven.HostID `json:"host"`
	URI  string       `json:"uri"`
}

func (a *app) vmURI() *cobra.Command {
	cmd := &cobra.Command{
		Use: "uri VM", Short: "Print the libvirt URI of the host that has a VM", Args: cobra.ExactArgs(1),
		Long: `Print the libvirt URI of the host on which a VM runs or is shut off, for virsh,
Terraform or Ansible. Give the VM's name or UUID.

  virsh -c "$(haven vm uri db)" console db

It fails and prints no URI while the VM waits for a host, migrates or runs
twice, and while its host or the master does not answer. Check the exit status
in scripts: with an empty URI, virsh connects to the local host.`,
		Example: "  haven vm uri db\n  haven vm uri db --ssh-user root --host-name\n  haven vm uri db --transport tls",
	}
	to := a.addTargetFlags(cmd)
	transports := []string{"ssh", "tls", "tcp", "libssh", "libssh2", "sshcmd"}
	transport := cmd.Flags().String("transport", "ssh", "one of "+strings.Join(transports, ", "))
	user := cmd.Flags().String("ssh-user", "", "the user name to put in the URI")
	byName := cmd.Flags().Bool("host-name", false, "use the host's name instead of its address")
	cmd.ValidArgsFunction = completeVMs(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !slices.Contains(transports, *transport) {
			return usagef("unknown transport %q; use one of %s", *transport, strings.Join(transports, ", "))
		}
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		v, host, err := locateVM(s, args[0])
		if err != nil {
			return err
		}
		if *byName {
			host.Address = string(host.Host)
		}
		uri := libvirtURI(*transport, *user, host.Address)
		if a.json() {
			return a.printJSON(vmLocation{v.VM, v.Name, host.Host, uri})
		}
		a.printf("%s\n", uri)
		return nil
	}
	return cmd
}

func getAs[T any](s *session, path string) (v T, err error) {
	doc, err := s.get(path)
	if err != nil {
		return v, err
	}
	return decode[T](doc)
}

// locateVM returns a VM and its host. It fails unless the host is certain: a tool that misses the
// VM there would create it again.
func locateVM(s *session, name string) (v client.VM, host client.Host, err error) {
	st, err := getAs[client.Status](s, pathBriefStatus)
	if err != nil {
		return v, host, err
	}
	if st.Stale {
		return v, host, fmt.Errorf("cannot locate %s: this agent cannot reach the master; see 'haven status'", name)
	}
	if v, err = getAs[client.VM](s, client.PathVM(name)); err != nil {
		return v, host, err
	}
	why := fmt.Sprintf("its last host, %s, does not report it", v.Owner)
	switch {
	case v.Hold.Reason == haven.HoldRunsTwice && v.Hold.Writer == "":
		why = "it is running on two hosts"
	case v.Phase == "freed":
		why = "it is down and waits for a host"
	case v.Phase == "ordered":
		why = fmt.Sprintf("it is still being started on %s", v.Owner)
	case v.State == haven.VMMigrating, v.State == haven.VMIncoming, v.Migration != nil && v.Migration.Result == "":
		why = "it is migrating"
	case v.Owner == "":
		why = "no host reports it"
	case v.State == haven.VMUnknown, v.Reason == client.ReasonHeartbeat, v.State == haven.VMShutOff && (v.Reason == "" || v.Reason == "migrated"):
	default:
		if host, err = getAs[client.Host](s, "/v1/hosts/"+url.PathEscape(string(v.Owner))); err != nil || host.Connected {
			return v, host, err
		}
	}
	return v, host, fmt.Errorf("cannot locate %s: %s. For details, run: haven vms %s", name, why, plain.ShellQuote(name))
}

// libvirtURI returns the URI of the system daemon at an agent's address.
func libvirtURI(transport, user, address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	if strings.Contains(address, ":") {
		address = "[" + address + "]"
	}
	u := url.URL{Scheme: "qemu+" + transport, Host: address, Path: "/system"}
	if user != "" {
		u.User = url.User(user)
	}
	return u.String()
}
