package cli

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

// inviteFlags are the flags of 'haven host add'.
type inviteFlags struct {
	*actFlags
	request      client.InviteAct
	set          []string
	passwordFile string
	askPassword  bool
	ttl          time.Duration
}

func (a *app) hostAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Invite a new host and print its join command", Args: cobra.ExactArgs(1),
		Long: `Check the new host's settings, test its BMC, and print the 'haven join' command
to run on it. The host is a member only once it joins. Needs the admin role.

The token in that command works once, for this host name, until it expires.
Keep it secret until then. Repeating the command replaces the token.

The BMC's driver, user and password are the cluster's unless you give others.
If the BMC does not answer IPMI, Haven tries Redfish, and asks you to accept the
BMC's key.`,
		Example: `  haven host add kvm-02 --bmc 10.1.0.12
  haven host add kvm-03 --bmc 10.1.0.13 --bmc-user haven --zone rack2
  haven host add kvm-04 --bmc none --ttl 24h -o json
  haven host add arbiter --witness`,
	}
	in := &inviteFlags{actFlags: a.addActionFlags(cmd, "the reason, for the audit log")}
	f := cmd.Flags()
	f.StringVar(&in.request.BMC, "bmc", "", "`address` of the host's BMC, or none")
	f.StringVar(&in.request.BMCUser, "bmc-user", "", "BMC `user` for this host; asks for its password on a terminal")
	f.StringVar(&in.passwordFile, "bmc-password-file", "", "`file` with the BMC password for this host")
	f.StringVar(&in.request.BMCPin, "bmc-pin", "", bmcPinUsage)
	f.BoolVar(&in.askPassword, "ask-bmc-password", false, "ask for the BMC password for this host")
	f.BoolVar(&in.request.Witness, "witness", false, "the host votes and observes, and runs no VMs")
	f.StringVar(&in.request.Zone, "zone", "", "`name` of the host's failure domain, such as a rack")
	f.StringVar(&in.request.Address, "address", "", "the host's management `address` (default: found when it joins)")
	f.StringArrayVar(&in.set, "set", nil, "another setting of this host, as `KEY=VALUE`; repeatable")
	f.DurationVar(&in.ttl, "ttl", time.Hour, "`time` for which the token is valid, at most 720h")
	f.BoolVar(&in.request.Force, "force", false, "invite the host even if its BMC fails the test")
	cmd.MarkFlagsMutuallyExclusive("bmc-password-file", "ask-bmc-password")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := in.fillRequest(args[0]); err != nil {
			return err
		}
		if err := in.readPassword(cmd); err != nil {
			return err
		}
		doc, err := in.send(cmd.Context())
		if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.BMCKey != nil {
			q := &questions{ctx: cmd.Context(), a: a, interactive: a.Terminal != nil}
			if err := q.acceptBMCKey(*refusal.BMCKey); err != nil {
				return exitError{ExitRefused, err}
			}
			in.request.BMCPin = refusal.BMCKey.Pin
			doc, err = in.send(cmd.Context())
		}
		if err != nil {
			return err
		}
		invitation, err := decode[client.NewInvitation](doc)
		if err != nil {
			return err
		}
		return a.showInvitation(invitation)
	}
	return cmd
}

// send requests the invitation. Each call has its own timeout, so the time that the operator spends at a
// prompt between two calls does not count.
func (in *inviteFlags) send(ctx context.Context) (json.RawMessage, error) {
	s, err := in.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer s.close()
	return s.post(client.PathInvitations, in.request)
}

// fillRequest checks the flags and fills in the request.
func (in *inviteFlags) fillRequest(name string) (err error) {
	if in.request.Host, err = haven.ParseHostID(strings.ToLower(name)); err != nil {
		return usageError{err}
	}
	if in.ttl < time.Second || in.ttl > 30*24*time.Hour {
		return usagef("--ttl must be from 1s to 720h, not %s", in.ttl)
	}
	in.request.Act, in.request.TTLSeconds, in.request.Set = in.withOperator(in.request.Act), int(in.ttl/time.Second), map[string]string{}
	for _, pair := range in.set {
		key, value, _ := strings.Cut(pair, "=")
		if key == "" || value == "" {
			return usagef("--set takes KEY=VALUE, such as fencing.action=reboot")
		}
		in.request.Set[key] = value
	}
	return checkPin(&in.request.BMCPin)
}

func (in *inviteFlags) readPassword(cmd *cobra.Command) error {
	if in.passwordFile != "" {
		password, warning, err := config.LoadSecret(in.passwordFile)
		if warning != "" {
			in.a.warnf("%s", warning)
		}
		in.request.BMCPassword = password.Reveal()
		return err
	}
	switch {
	case in.a.Terminal == nil && in.askPassword:
		return usagef("--ask-bmc-password needs a terminal; use --bmc-password-file")
	case in.a.Terminal == nil, !in.askPassword && in.request.BMCUser == "":
		return nil
	}
	var err error
	in.request.BMCPassword, err = in.a.Terminal.Password(cmd.Context(), "BMC password (empty for the cluster's): ")
	return err
}

// showInvitation prints the join command alone on standard output, for scripts.
func (a *app) showInvitation(i client.NewInvitation) error {
	command := "haven join " + i.Token
	if a.json() {
		return a.printJSON(struct {
			client.NewInvitation
			Command string `json:"command"`
		}{i, command})
	}
	say := func(text string) { writeWrapped(a.Stderr, "", oneLine(text), lineWidth) }
	say(string(i.Host) + " is invited.")
	for _, w := range i.Warnings {
		say("Warning: " + w)
	}
	for _, device := range i.Tested {
		say("Fence device " + device + " of " + string(i.Host) + " passed its test.")
	}
	if i.Replaced {
		say("The earlier token for " + string(i.Host) + " no longer works.")
	}
	if !i.Signer {
		say("This cluster has no signer, so the host needs a certificate from your CA; see 'haven join --help'.")
	}
	say("Run this as root on " + string(i.Host) + ". It works once, until " + i.Until.Format("2006-01-02 15:04 MST") + ":")
	a.printf("%s\n", sanitizeText(command))
	return nil
}

func (a *app) hostInvitations() *cobra.Command {
	cmd := &cobra.Command{
		Use: "invitations", Short: "List invited hosts, without their tokens", Args: cobra.NoArgs,
		Example: "  haven host invitations",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, client.PathInvitations, func(all []client.Invitation) {
			if len(all) == 0 {
				a.printf("No host is invited. 'haven host add NAME' invites one.\n")
				return
			}
			t := newTable("HOST", "TOKEN", "EXPIRES", "BY")
			for _, i := range all {
				t.row([]string{string(i.Host), i.State, i.Until.Format("2006-01-02 15:04 MST"), i.By})
			}
			a.printTable(t.byName())
		})
	}
	return cmd
}

func (a *app) hostUninvite() *cobra.Command {
	cmd := &cobra.Command{
		Use: "uninvite NAME", Short: "Revoke a host's join token", Args: cobra.ExactArgs(1),
		Long: `Revoke the token that 'haven host add' printed. A host that has joined already
stays a member; 'haven host remove' removes it. Needs the admin role.`,
		Example: "  haven host uninvite kvm-04 --reason \"pasted into a chat\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		host, err := haven.ParseHostID(strings.ToLower(args[0]))
		if err != nil {
			return usageError{err}
		}
		return f.postAction(cmd.Context(), client.PathInvitations+"/"+string(host)+"/revoke", client.Act{}, "The join token of "+string(host)+" is revoked.")
	}
	return cmd
}
