package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) nfsSetup() *cobra.Command {
	cmd := &cobra.Command{
		Use: "setup [ADDRESS[:PORT]]", Short: "Begin to set up NFS fencing", Args: cobra.MaximumNArgs(1),
		Long: `The first of three steps, after which a Linux NFS server denies a failed host
write access. Its VMs then restart even if its BMC has lost power too.

Run it on any host. It checks the mounts of all hosts, has the cluster make an
SSH key, and prints the command for the server. It is safe to repeat. Give the
server's address if the hosts use several, and the port of SSH unless it is 22.`,
		Example:           "  haven nfs setup\n  haven nfs setup 10.2.0.5:2222",
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := a.addActionFlags(cmd, "the reason, for the history and the audit log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		found, err := f.postNFS(cmd.Context(), client.PathNFSSetup, client.NFSAct{Server: strings.Join(args, "")})
		if err != nil {
			return err
		}
		if a.json() {
			return a.printJSON(found)
		}
		a.showNFS(found)
		var clients []string
		for _, h := range found.Hosts {
			clients = append(clients, h.Addresses...)
		}
		a.printf("NFS fencing takes two more commands. Install the package haven-cli on the\nNFS server, and run this there as root:\n\n")
		a.printf("  %s\n", sanitizeText(fmt.Sprintf("haven nfs authorize %s --address %s --allow %s --clients %s",
			found.PublicKey, plain.ShellQuote(found.Server), strings.Join(found.Networks, ","), strings.Join(clients, ","))))
		return nil
	}
	return cmd
}

func (f *actFlags) postNFS(ctx context.Context, path string, act client.NFSAct) (client.NFSFencing, error) {
	s, err := f.dial(ctx)
	if err != nil {
		return client.NFSFencing{}, err
	}
	defer s.close()
	act.Act = f.withOperator(client.Act{})
	doc, err := s.post(path, act)
	if err != nil {
		return client.NFSFencing{}, err
	}
	return decode[client.NFSFencing](doc)
}

func (a *app) showNFS(found client.NFSFencing) {
	var hosts []string
	for _, h := range found.Hosts {
		hosts = append(hosts, fmt.Sprintf("%s (%s)", h.Host, plain.Join(h.Addresses)))
	}
	a.printField("Server", found.Server)
	a.printField("Covers", plain.Join(found.Paths))
	a.printField("Hosts", plain.Join(hosts))
	a.printf("\n")
	warnings := found.Warnings
	if found.Settings != nil {
		warnings = slices.Concat(warnings, found.Settings.Warnings)
	}
	for _, w := range warnings {
		a.warnf("warning: %s", w)
	}
}

// nfsEnableCommand returns the 'haven nfs enable' command line, without the arguments that are empty.
func nfsEnableCommand(server, fingerprint string) string {
	command := "haven nfs enable"
	if server != "" {
		command += " " + plain.ShellQuote(server)
	}
	if fingerprint != "" {
		command += " --fingerprint " + fingerprint
	}
	return command
}

func (a *app) nfsEnable() *cobra.Command {
	cmd := &cobra.Command{
		Use: "enable [ADDRESS[:PORT]]", Short: "Test NFS fencing and turn it on", Args: cobra.MaximumNArgs(1),
		Long: `The last step of NFS fencing; 'haven nfs authorize' prints the whole command.
Run it on any host. Every host logs in to the server, which must see it at the
expected address and be able to deny it. No host is denied for this test.

Repeat it after you add a mount, or when the server has a new SSH key.`,
		Example:           "  haven nfs enable\n  haven nfs enable 10.2.0.5 --dry-run",
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := a.addActionFlags(cmd, "the reason, for the history and the audit log")
	var act client.NFSAct
	cmd.Flags().StringVar(&act.HostKey, "fingerprint", "", "the `fingerprint` of the server's SSH key (default: show it and ask)")
	cmd.Flags().BoolVar(&act.DryRun, "dry-run", false, "test and show the change, but do not make it")
	noGuestStorage := cmd.Flags().Bool("no-guest-storage", false, "confirm that no guest connects to NFS, iSCSI or other storage by itself")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		ctx := cmd.Context()
		act.Server = strings.Join(args, "")
		if act.HostKey, err = f.confirmHostKey(ctx, act); err != nil {
			return err
		}
		if !*noGuestStorage && !act.DryRun {
			if err := a.askAboutGuests(ctx); err != nil {
				return err
			}
		}
		found, err := f.postNFS(ctx, client.PathNFSEnable, act)
		switch {
		case err != nil:
			return err
		case a.json() || found.Settings == nil || len(found.Hosts) == 0:
			return a.printJSON(found)
		}
		a.showNFS(found)
		a.printf("Every hypervisor can log in to the server, which could deny each of them.\n")
		(&changeFlags{actFlags: f}).showResult(*found.Settings)
		if !act.DryRun {
			a.printf("NFS fencing is on. To see what a pulled plug would lead to, run:\n\n  haven plan --fail %s --cause mains-lost\n", found.Hosts[0].Host)
		}
		return nil
	}
	return cmd
}

// confirmHostKey returns the fingerprint that the operator has given, or shows the server's and asks.
func (f *actFlags) confirmHostKey(ctx context.Context, act client.NFSAct) (string, error) {
	switch {
	case config.IsSSHFingerprint(act.HostKey):
		return act.HostKey, nil
	case act.HostKey != "":
		return "", usagef("--fingerprint must be SHA256: and 43 characters, as 'haven nfs authorize' prints it on the server")
	}
	act.DryRun = true
	found, err := f.postNFS(ctx, client.PathNFSSetup, act)
	if err != nil {
		return "", err
	}
	if f.a.Terminal == nil {
		return "", usagef("the server's key is not confirmed. If 'haven nfs authorize' prints this fingerprint there, run: %s", nfsEnableCommand(found.Server, found.HostKey))
	}
	f.a.progress(fmt.Sprintf("The SSH key of %s has the fingerprint %s. Compare it with what 'haven nfs authorize' prints on the server.", found.Server, found.HostKey))
	return found.HostKey, f.a.confirmYes(ctx, "Is it the same?")
}

// askAboutGuests fails unless the operator says that no guest has storage of its own.
func (a *app) askAboutGuests(ctx context.Context) error {
	const risk = "a denied host may still run its VMs, and a guest that mounts NFS, iSCSI or other storage by itself could then write to it from two copies"
	if a.Terminal == nil {
		return usagef("%s. If no guest does that, add --no-guest-storage", risk)
	}
	a.progress(plain.Sentence(risk))
	answer, err := a.Terminal.Line(ctx, "Does any guest mount storage by itself? Type yes or no: ")
	if err == nil && !strings.EqualFold(strings.TrimSpace(answer), "no") {
		err = exitError{ExitRefused, errors.New("NFS fencing is safe only if the answer is no, so nothing was changed; 'haven doctor' shows how to use the watchdog instead")}
	}
	return err
}
