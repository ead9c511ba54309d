package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/netx"
)

func (a *app) join() *cobra.Command {
	cmd := &cobra.Command{
		Use: "join [TOKEN]", Short: "Make this host a member of a cluster", Args: cobra.MaximumNArgs(1),
		Long: `Join the cluster with a token from 'haven host add'. Use - or --token-file to
keep the token out of the process list. A witness joins the same way.

Before it uses the token, join checks libvirt, the stores, the clock, the
network and this host's BMC. Then it makes the host's key, writes the files,
starts the services and waits until the host is a healthy member. If that fails,
it undoes the join, and you can repeat the same command. On a member it
changes nothing.

If the cluster has no online signer, join writes a certificate signing request.
Have the CA sign it, and repeat the command with --cert.`,
		Example: "  haven join TOKEN\n  haven join --token-file token --address 10.0.0.12 -o json",
	}
	flags := a.setupFlags(cmd)
	tokenFile := cmd.Flags().String("token-file", "", "read the token from this `file`")
	cert := cmd.Flags().String("cert", "", "this host's certificate `file`, from an offline CA")
	key := cmd.Flags().String("key", "", "with --cert: its key `file`, if join did not make the key")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var in setup.Invitation
		if in.Token, err = enroll.ReadToken(append(args, "")[0], *tokenFile, a.Stdin); err != nil {
			return usageError{err}
		}
		if in.Certificate, in.Key, err = readIssued(*cert, *key); err != nil {
			return err
		}
		in.Dial = func(ctx context.Context) (setup.Cluster, error) {
			return enroll.Dial(ctx, netx.Real{}.DialContext, in.Token)
		}
		h, address, err := flags.setupHost(cmd.Context())
		if err != nil {
			return err
		}
		in.Address = address
		r, err := h.Join(cmd.Context(), in)
		switch {
		case setup.IsTokenRefusal(err), errors.Is(err, enroll.ErrWrongCA):
			return exitError{ExitRefused, err}
		case err != nil:
			return a.setupFailed(err)
		case a.json():
			return a.printJSON(r)
		}
		a.showJoin(r)
		return nil
	}
	return cmd
}

// readIssued reads a certificate and a key that were made elsewhere. Both are optional.
func readIssued(certPath, keyPath string) (cert, key []byte, err error) {
	if certPath == "" && keyPath != "" {
		return nil, nil, usagef("--key needs --cert")
	}
	if certPath != "" {
		cert, err = os.ReadFile(certPath)
	}
	if keyPath != "" && err == nil {
		key, err = os.ReadFile(keyPath)
	}
	return cert, key, err
}

func (a *app) showJoin(r setup.Result) {
	headline := fmt.Sprintf("%s has joined cluster %s.", r.Host, r.Cluster)
	if !r.Changed {
		headline = fmt.Sprintf("%s is a member of cluster %s already. Nothing was changed.", r.Host, r.Cluster)
	}
	a.showSetup(headline, r)
	switch {
	case r.Status == nil:
		a.printf("Next, start havend, and haven-helper unless this host is a witness.\n")
	case r.Status.Hosts < r.HostsNeeded():
		a.printf("A failover needs three hosts, or two hypervisors and a store. Next, add another with 'haven host add'.\n")
	default:
		a.printf("Next, check the cluster with 'haven status --check' and 'haven doctor'.\n")
	}
}
