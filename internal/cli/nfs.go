package cli

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/nfsd"
)

func (a *app) nfs() *cobra.Command {
	return group("nfs", "Set up NFS fencing, or release locks on an NFS server", "  haven nfs setup",
		a.nfsSetup(), a.nfsAuthorize(), a.nfsEnable(), a.nfsReleaseLocks(), a.nfsFence())
}

// lockRequest is one call of "haven nfs release-locks".
type lockRequest struct {
	allow    []string
	ssh      bool
	dryRun   bool
	statdDir string
	timeout  time.Duration
}

func (a *app) nfsReleaseLocks() *cobra.Command {
	cmd := &cobra.Command{
		Use: "release-locks ADDRESS...", Short: "Drop the NFS locks of a dead client",
		Long: `Make this machine's kernel NFS server drop all NFSv3 and NFSv4 locks of the
clients at the given IP addresses. Other clients keep their locks. Run it as
root on the server. It needs no agent and no configuration file.

The command does not check that a client is dead. A running client loses its
locks without notice, and a second VM can then open its disks. Agents run this
command through a lock_release step, after they have proved the host dead.

With --ssh it serves as a forced command in authorized_keys. It then takes the
addresses, and optionally --dry-run, from the command that the SSH client sent.
Over SSH it never releases the locks of the address that the caller came from.

Finding no client at an address is not an error.`,
		Example: `  haven nfs release-locks --dry-run 10.2.0.12
  haven nfs release-locks 10.2.0.12 fd00:1::12
  haven nfs release-locks --ssh --allow 10.2.0.0/24`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var q lockRequest
	cmd.Flags().StringSliceVar(&q.allow, "allow", nil, "refuse addresses outside these `networks` or addresses")
	cmd.Flags().BoolVar(&q.ssh, "ssh", false, "take the addresses from SSH_ORIGINAL_COMMAND")
	cmd.Flags().BoolVar(&q.dryRun, "dry-run", false, "only list the clients that would lose their locks")
	cmd.Flags().StringVar(&q.statdDir, "statd-dir", nfsd.DefaultStatdDir, "state `directory` of rpc.statd")
	cmd.Flags().DurationVar(&q.timeout, "timeout", 15*time.Second, "give up after this `time`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		addrs, err := q.addresses(args, a.Getenv)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), q.timeout)
		defer cancel()
		server := nfsd.Local(q.statdDir)
		clients, err := server.FindClients(addrs)
		complete := err == nil
		if !q.dryRun {
			err = errors.Join(err, server.ReleaseLocks(ctx, clients))
		}
		if a.json() {
			return errors.Join(err, a.printJSON(append([]nfsd.Client{}, clients...)))
		}
		for _, addr := range addrs {
			if text := describeRelease(addr, clients, complete); text != "" {
				a.printf("%s: %s.\n", addr, sanitizeText(text))
			}
		}
		return err
	}
	return cmd
}

// addresses returns the checked addresses of the request, each once.
func (q *lockRequest) addresses(args []string, getenv func(string) string) ([]netip.Addr, error) {
	if q.ssh {
		if len(args) > 0 {
			return nil, usagef("--ssh takes the addresses from the SSH client; do not give any here")
		}
		args = strings.Fields(getenv("SSH_ORIGINAL_COMMAND"))
		if len(args) > 0 && args[0] == "--dry-run" {
			q.dryRun, args = true, args[1:]
		}
	}
	switch {
	case len(args) == 0:
		return nil, usagef("give the IP address of at least one dead client")
	case q.timeout <= 0:
		return nil, usagef("--timeout must be positive, not %s", q.timeout)
	}
	return clientAddresses(args, q.allow, getenv, q.dryRun, "no locks were released")
}

// clientAddresses parses addresses and checks them against --allow. It refuses the SSH caller's own address,
// unless harmless is set because the request takes no locks or access away. outcome is appended to the
// error about an address.
func clientAddresses(args, allow []string, getenv func(string) string, harmless bool, outcome string) ([]netip.Addr, error) {
	allowed, err := parseNetworks(allow)
	if err != nil {
		return nil, err
	}
	from, _, _ := strings.Cut(getenv("SSH_CONNECTION"), " ")
	caller, _ := netip.ParseAddr(from) // invalid if not called over SSH
	var addrs []netip.Addr
	for _, arg := range args {
		addr, err := netip.ParseAddr(arg)
		addr = addr.Unmap()
		switch {
		case err != nil || addr.Zone() != "":
			return nil, usagef("%q is not an IP address; %s", arg, outcome)
		case len(allowed) > 0 && !slices.ContainsFunc(allowed, func(p netip.Prefix) bool { return p.Contains(addr) }):
			return nil, exitError{ExitRefused, fmt.Errorf("%s is not covered by --allow %s; %s", addr, strings.Join(allow, ","), outcome)}
		case addr == caller.Unmap() && !harmless:
			return nil, exitError{ExitRefused, fmt.Errorf("this SSH connection comes from %s, so that client is running; %s", addr, outcome)}
		case !slices.Contains(addrs, addr):
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

func parseNetworks(texts []string) ([]netip.Prefix, error) {
	var networks []netip.Prefix
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
			network, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return nil, usagef("--allow: %q is not an IP address or a network such as 10.2.0.0/24", text)
		}
		networks = append(networks, network)
	}
	return networks, nil
}

// describeRelease says what happened to the clients at one address. complete is
// false if the search may have missed some.
func describeRelease(addr netip.Addr, clients []nfsd.Client, complete bool) string {
	var parts []string
	for _, c := range clients {
		switch {
		case c.Address != addr:
		case c.Version == 3 && c.Released:
			parts = append(parts, fmt.Sprintf("released NFSv3 client (locks: %d)", c.Locks))
		case c.Version == 3:
			parts = append(parts, "found NFSv3 client, not released")
		case c.Released:
			parts = append(parts, fmt.Sprintf("released NFSv4 client %q (locks: %d)", c.Name, c.Locks))
		default:
			parts = append(parts, fmt.Sprintf("found NFSv4 client %q (locks: %d), not released", c.Name, c.Locks))
		}
	}
	if len(parts) == 0 && complete {
		return "no NFS client with this address holds locks"
	}
	return strings.Join(parts, "; ")
}
