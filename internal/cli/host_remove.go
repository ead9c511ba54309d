package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

func (a *app) hostRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove HOST", Short: "Remove a host from the cluster", Args: cobra.ExactArgs(1),
		Long: `Remove a host from the cluster, with its vote, its settings and its secrets.
Its certificates are revoked. No other agent restarts. Needs the admin role.

A host that is alive must have no protected VMs: --drain migrates them first.
The command waits until the host is gone. If it is interrupted, the master
continues; repeat it to follow again, or use --cancel. The host's agent then
stops for good, and VMs that are still there keep running.

A host that is down must be confirmed off ('haven fence confirm'), and its VMs
must have other hosts.

--drain also moves the VMs that are shut off, such as templates, and does not
start them. With --forget they are dropped from the cluster instead. Unprotected
VMs with local disks or devices stay on a host that is alive.

If the host list is in the hosts' files, only a dead host can be removed, and
you must also delete it from each file and run 'haven pki revoke HOST'.`,
		Example: "  haven host remove kvm-03 --drain\n  haven host remove kvm-03 --reason \"scrapped\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	var act client.Act
	cmd.Flags().BoolVar(&act.Force, "force", false, "proceed even though the host shows signs of life")
	cmd.Flags().BoolVar(&act.Stopped, "forget", false, "also drop the VMs that were shut off on it")
	cmd.Flags().BoolVar(&act.Drain, "drain", false, "migrate its VMs to other hosts first")
	cmd.Flags().BoolVar(&act.Cancel, "cancel", false, "cancel a removal that is in progress")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "remove")
		switch {
		case err != nil:
			return err
		case cmd.Flags().Changed("reason") && strings.TrimSpace(f.reason) == "":
			return usagef("--reason is empty; say why %s is being removed", args[0])
		case act.Cancel && (act.Drain || act.Stopped || act.Force):
			return usagef("--cancel cannot be combined with --drain, --forget or --force")
		case act.Cancel:
			return f.postAction(cmd.Context(), path, act, fmt.Sprintf("%s stays in the cluster.", args[0]))
		}
		return a.removeHost(cmd.Context(), f, args[0], path, act)
	}
	return cmd
}

// removeHost asks for a removal, and follows it to its end.
func (a *app) removeHost(ctx context.Context, f *actFlags, host, path string, act client.Act) error {
	s, err := f.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.post(path, f.withOperator(act))
	if err != nil {
		return err
	}
	answer, err := decode[client.Done](doc)
	if err != nil {
		return err
	}
	for _, note := range answer.Notes {
		a.progress(note)
	}
	text := host + " is removed."
	if answer.Status == client.StatusBegun {
		if err := a.followRemoval(ctx, f.target, host); err != nil {
			return err
		}
		doc, text = []byte(`{"status":"done"}`), host+" is removed. Its agent stops by itself; 'haven reset' there cleans up."
	} else if !settingsAreInLedger(s) {
		text = fmt.Sprintf("%s is removed from the ledger. Now delete it from haven.yaml on every host, and then run 'haven pki revoke %[1]s'.", host)
	}
	if a.json() {
		a.printRaw(doc)
		return nil
	}
	a.printWrapped("", text)
	a.printWrapped("", "It had the gossip key, the passwords and the certificate signer, if there is one. If you no longer trust the machine or its disks, "+
		"run 'haven keys rotate', change the passwords, and replace the CA and the signer: see docs/reference/certificates.md.")
	return nil
}

// settingsAreInLedger reports whether the cluster is known to keep its host list in the ledger.
func settingsAreInLedger(s *session) bool {
	doc, err := s.get(client.PathConfig)
	if err != nil {
		return false
	}
	settings, err := decode[client.Settings](doc)
	return err == nil && settings.Source == client.SourceLedger
}

// maxUnansweredPolls is how many polls in a row may go unanswered while a removal is followed. Some do when the
// master itself is removed, until a new one is elected.
const maxUnansweredPolls = 30

// followRemoval shows what a removal waits for, line by line, until it has ended.
func (a *app) followRemoval(ctx context.Context, to *target, host string) error {
	for printed, gaps := "", 0; ; {
		r, err := to.fetchRemoval(ctx, host)
		exit, _ := errors.AsType[exitError](err)
		switch {
		case err != nil && exit.code == ExitUnreachable && gaps < maxUnansweredPolls:
			gaps++
		case err != nil:
			return fmt.Errorf("the master continues to remove %s; check with 'haven host list' on another host: %w", host, err)
		case r.State == client.RemovalDone:
			return nil
		case r.State == client.RemovalNone:
			return fmt.Errorf("the removal of %s was cancelled", host)
		case r.Waiting != printed:
			a.progress(host + ": " + r.Waiting)
			printed, gaps = r.Waiting, 0
		default:
			gaps = 0
		}
		if !sleep.For(ctx, pollInterval) {
			return fmt.Errorf("the master continues to remove %s; to stop it, run 'haven host remove %[1]s --cancel': %w", host, ctx.Err())
		}
	}
}

// fetchRemoval fetches the state of a host's removal over a new connection.
func (t *target) fetchRemoval(ctx context.Context, host string) (client.Removal, error) {
	s, err := t.dial(ctx)
	if err != nil {
		return client.Removal{}, err
	}
	defer s.close()
	doc, err := s.get("/v1/hosts/" + url.PathEscape(host) + "/removal")
	if err != nil {
		return client.Removal{}, err
	}
	return decode[client.Removal](doc)
}
