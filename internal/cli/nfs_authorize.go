package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/nfsd"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/sshcall"
	"github.com/haven-ha/haven/internal/plain"
)

// sshdTimeout bounds the call that reads sshd's configuration.
const sshdTimeout = 30 * time.Second

// authorizeRequest is one call of "haven nfs authorize".
type authorizeRequest struct {
	key, address            string
	allow, clients, exports []string
	yes, undo               bool
}

func (a *app) nfsAuthorize() *cobra.Command {
	cmd := &cobra.Command{
		Use: "authorize KEY", Short: "On the NFS server: let a cluster deny its failed hosts", Args: cobra.ExactArgs(1),
		Long: `The second step of NFS fencing; 'haven nfs setup' prints the whole command. Run
it as root on the NFS server. It needs no agent and no configuration file.

It checks the exports and sshd, shows one line for root's authorized_keys, and
asks before it adds that line. The key can then run only 'haven nfs fence', for
the networks in --allow. It is safe to repeat, and --undo removes the line.`,
		Example:           "  haven nfs authorize KEY --allow 10.0.0.0/24,10.2.0.0/24 --clients 10.2.0.11\n  haven nfs authorize KEY --undo",
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var q authorizeRequest
	cmd.Flags().StringSliceVar(&q.allow, "allow", nil, "the key may deny addresses in these `networks`")
	cmd.Flags().StringSliceVar(&q.clients, "clients", nil, "check the exports for hosts at these `addresses`")
	cmd.Flags().StringVar(&q.address, "address", "", "this server's `address`, for the command that is printed next")
	cmd.Flags().StringArrayVar(&q.exports, "export", nil, "cover only this exported `path`; repeatable")
	cmd.Flags().BoolVar(&q.yes, "yes", false, "do not ask")
	cmd.Flags().BoolVar(&q.undo, "undo", false, "remove the key")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.key = args[0]
		clients, err := q.check(a.Getenv)
		if err != nil {
			return err
		}
		return a.runAuthorize(cmd.Context(), q, clients)
	}
	return cmd
}

// check validates the command line, and returns the addresses of --clients.
func (q authorizeRequest) check(getenv func(string) string) ([]netip.Addr, error) {
	switch _, err := netx.AddrPort(q.address, 0); {
	case !sshcall.IsPublicKey(q.key):
		return nil, usagef("the key is damaged; copy the whole command that 'haven nfs setup' prints")
	case !q.undo && (len(q.allow) == 0 || len(q.clients) == 0):
		return nil, usagef("--allow and --clients are needed; copy the whole command that 'haven nfs setup' prints")
	case q.address != "" && err != nil:
		return nil, usageError{err}
	}
	return clientAddresses(q.clients, q.allow, getenv, true, "nothing was changed")
}

// sshAddress returns where the hosts connect to sshd. Without --address, that is any address and the usual port.
func (q authorizeRequest) sshAddress() netip.AddrPort {
	const sshPort = 22
	if at, err := netx.AddrPort(q.address, sshPort); err == nil {
		return at
	}
	return netip.AddrPortFrom(netip.IPv4Unspecified(), sshPort)
}

// plan checks the server, and returns the change of root's keys and the server's fingerprint.
func (q authorizeRequest) plan(ctx context.Context, server nfsd.Server, clients []netip.Addr) (change nfsd.KeyChange, fingerprint string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, sshdTimeout)
	defer cancel()
	sshd, err := nfsd.ReadSSHD(ctx, cmp.Or(cmp.Or(clients...), netip.IPv6Loopback()), q.sshAddress())
	command := ""
	if !q.undo {
		program, notFound := os.Executable()
		err = cmp.Or(server.Check(clients), err, sshd.Check(), notFound, nfsd.CheckProgram(program))
		words := []string{plain.ShellQuote(program), "nfs fence --ssh --allow", plain.ShellQuote(strings.Join(q.allow, ","))}
		for _, path := range q.exports {
			words = append(words, "--export", plain.ShellQuote(path))
		}
		command = strings.Join(words, " ")
	}
	if err == nil {
		change, err = sshd.PlanKey(q.key, command)
	}
	return change, sshd.Fingerprint(), err
}

func (a *app) runAuthorize(ctx context.Context, q authorizeRequest, clients []netip.Addr) error {
	server := nfsd.Local(nfsd.DefaultStatdDir)
	server.CoveredExports = q.exports
	change, fingerprint, err := q.plan(ctx, server, clients)
	if err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	if err := a.changeKeys(ctx, change, q.yes); err != nil {
		return err
	}
	if denied := server.DeniedAddresses(); q.undo && len(denied) > 0 {
		a.warnf("warning: still denied: %s. Once a host has rebooted, run 'haven nfs fence admit' with its addresses", plain.List(denied))
	}
	switch {
	case a.json():
		return a.printJSON(struct {
			nfsd.KeyChange
			HostKey string `json:"host_key"`
		}{change, fingerprint})
	case q.undo && change.Empty():
		a.printf("The key is not in that file, so nothing was removed. If it can still log in,\ncheck the key, and give the same --clients as when you authorized it.\n")
	case q.undo:
		a.printf("The key was removed from %s.\n", sanitizeText(change.File))
	default:
		a.printf("The key is authorized. To remove it, repeat this command with --undo.\n")
		a.printf("Now run this on a host of the cluster:\n\n  %s\n", nfsEnableCommand(q.address, fingerprint))
	}
	return nil
}

// changeKeys shows a change, asks unless it is confirmed, and makes it.
func (a *app) changeKeys(ctx context.Context, change nfsd.KeyChange, confirmed bool) error {
	if change.Empty() {
		a.progress(change.File + " needs no change.")
		return nil
	}
	if !a.json() {
		a.printf("The change to %s:\n", sanitizeText(change.File))
		for _, line := range change.Removed {
			a.printf("- %s\n", sanitizeText(line))
		}
		for _, line := range change.Added {
			a.printf("+ %s\n", sanitizeText(line))
		}
	}
	if !confirmed {
		if a.Terminal == nil || a.json() {
			return usagef("nothing was changed; to make the change, add --yes")
		}
		if err := a.confirmYes(ctx, "Make this change?"); err != nil {
			return err
		}
	}
	return change.Apply()
}
