package cli

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/nfsd"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

// nfsFenceRequest is one call of "haven nfs fence".
type nfsFenceRequest struct {
	allow, exports []string
	ssh            bool
	denial         string
	statdDir       string
	timeout        time.Duration

	action  string
	addrs   []netip.Addr
	mounted []string // see nfsd.Server.MountedDirs
}

func (a *app) nfsFence() *cobra.Command {
	cmd := &cobra.Command{
		Use: "fence deny|status|admit|inspect ADDRESS...", Short: "Deny a host write access, or let it back in",
		Long: `Change or show the access of one host to this machine's kernel NFS server.
Give all IP addresses of the host. Run it as root on the server. It needs no
agent and no configuration file. Fence devices with driver nfs call it.

deny makes the exports read-only for the host, waits for its requests in
progress, and drops its locks. This lasts across exportfs -r and reboots.

status prints one of: admitted; unseen (not denied, and no client at these
addresses); partial (run deny or admit again); denied.

admit restores write access. Make sure that the host has rebooted, or writes
that it still has queued may reach disks that other hosts now use.

inspect prints, as JSON, what 'haven nfs enable' checks. It changes nothing.

With --ssh it serves as a forced command in authorized_keys. It then takes the
action, --denial and the addresses from the command that the SSH client sent.
Over SSH it never denies the address that the caller came from.`,
		Example: `  haven nfs fence status 10.2.0.12
  haven nfs fence admit 10.0.0.12 10.2.0.12
  haven nfs fence --ssh --allow 10.0.0.0/24,10.2.0.0/24`,
		ValidArgs: nfsFenceActions(),
	}
	var q nfsFenceRequest
	cmd.Flags().StringSliceVar(&q.allow, "allow", nil, "refuse addresses outside these `networks` or addresses")
	cmd.Flags().StringArrayVar(&q.exports, "export", nil, "cover only this exported `path`; repeatable")
	cmd.Flags().BoolVar(&q.ssh, "ssh", false, "take the request from SSH_ORIGINAL_COMMAND")
	cmd.Flags().StringVar(&q.denial, "denial", "", "admit only if the current denial has this `ID`")
	cmd.Flags().StringVar(&q.statdDir, "statd-dir", nfsd.DefaultStatdDir, "state `directory` of rpc.statd")
	cmd.Flags().DurationVar(&q.timeout, "timeout", 15*time.Second, "give up after this `time`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := q.parse(args, a.Getenv); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), q.timeout)
		defer cancel()
		return a.runNFSFence(ctx, q)
	}
	return cmd
}

func nfsFenceActions() []string { return []string{"deny", "status", "admit", "inspect"} }

// parse sets the action and the addresses.
func (q *nfsFenceRequest) parse(args []string, getenv func(string) string) (err error) {
	if q.ssh {
		switch {
		case len(args) > 0:
			return usagef("--ssh takes the request from the SSH client; do not give one here")
		case len(q.allow) == 0:
			return usagef("--ssh needs --allow, or the key could deny any client of this server")
		}
		if args, q.mounted, err = client.ParseNFSFenceCommand(getenv("SSH_ORIGINAL_COMMAND")); err != nil {
			return usageError{err}
		}
		if len(args) > 2 && args[1] == "--denial" {
			q.denial = args[2]
			args = slices.Delete(args, 1, 3)
		}
	}
	switch {
	case len(args) < 2 || !slices.Contains(nfsFenceActions(), args[0]):
		hint := ""
		if len(args) > 0 && !slices.Contains(nfsFenceActions(), args[0]) {
			hint = suggest.Hint(args[0], nfsFenceActions())
		}
		return usagef("give deny, status or admit, and then the IP addresses of one host%s", hint)
	case q.denial != "" && args[0] != "admit":
		return usagef("--denial is only for admit")
	case q.timeout <= 0:
		return usagef("--timeout must be positive, not %s", q.timeout)
	}
	q.action = args[0]
	q.addrs, err = clientAddresses(args[1:], q.allow, getenv, q.action != "deny", "nothing was changed")
	return err
}

func (a *app) runNFSFence(ctx context.Context, q nfsFenceRequest) error {
	server := nfsd.Local(q.statdDir)
	server.CoveredExports, server.MountedDirs = q.exports, q.mounted
	var released []nfsd.Client
	var err error
	switch q.action {
	case "inspect":
		view, err := server.Inspect(ctx, q.addrs)
		if err != nil {
			return err
		}
		return json.NewEncoder(a.Stdout).Encode(view) // The agents expect one line.
	case "deny":
		released, err = server.Deny(ctx, q.addrs)
	case "admit":
		err = server.Admit(ctx, q.addrs, q.denial)
	}
	if errors.Is(err, nfsd.ErrOtherDenial) {
		return exitError{ExitRefused, err}
	} else if err != nil {
		return err
	}
	status, err := server.Status(ctx, q.addrs)
	if err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(struct {
			nfsd.Status
			Released []nfsd.Client `json:"released,omitempty"`
		}{status, released})
	}
	for _, addr := range q.addrs {
		if text := describeRelease(addr, released, false); text != "" {
			a.printf("%s: %s.\n", addr, sanitizeText(text))
		}
	}
	if status.Reason != "" {
		a.printf("%s.\n", sanitizeText(status.Reason))
	}
	// fencing/nfs parses this line.
	a.printf("%s\n", strings.TrimSuffix("access="+string(status.Access)+" denial="+sanitizeText(status.Denial), " denial="))
	return nil
}
