package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

// changeFlags are those of every command that changes the settings.
type changeFlags struct {
	*actFlags
	dryRun, force bool
}

func (a *app) changeFlags(cmd *cobra.Command) *changeFlags {
	f := &changeFlags{actFlags: a.addActionFlags(cmd, "the reason, for the history and the audit log")}
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "check and show the change, but do not make it")
	if cmd.Name() != "adopt" {
		cmd.Flags().BoolVar(&f.force, "force", false, "do not test changed fence devices, and allow removing a store that failovers need")
	}
	return f
}

func (f *changeFlags) signedAct() client.Act { return f.withOperator(client.Act{Force: f.force}) }

// draft is a change of the cluster's settings that has not been submitted yet. base holds the current
// settings, and next the changed ones.
type draft struct {
	base           client.Settings
	host           haven.HostID // of --host
	next           config.Settings
	secrets        map[string]string
	removedSecrets []string // the names of the secrets to delete
}

// editableSettings returns the settings, unless the cluster keeps them in files.
func (f *changeFlags) editableSettings(ctx context.Context) (client.Settings, error) {
	view, err := f.settingsOf(ctx, "")
	if err == nil && view.Source != client.SourceLedger {
		err = exitError{ExitRefused, errors.New("this cluster keeps its settings in each host's haven.yaml; edit the files, or run 'haven config adopt' once to change them with this command")}
	}
	return view, err
}

// change fetches the current settings, calls edit to modify them, and submits the difference.
func (f *changeFlags) change(ctx context.Context, host string, edit func(*draft) error) error {
	base, err := f.editableSettings(ctx)
	if err != nil {
		return err
	}
	d := &draft{base: base, next: base.Values, secrets: map[string]string{}}
	if d.host, err = hostIn(d.next, host); err != nil {
		return err
	}
	if err := edit(d); err != nil {
		return err
	}
	return f.submit(ctx, client.PathConfig, client.SettingsAct{
		Act: f.signedAct(), Base: base.Version, DryRun: f.dryRun,
		Changes: changesOf(base.Values, d.next), Secrets: d.secrets, RemoveSecrets: d.removedSecrets,
	}, f.showResult)
}

func changesOf(from, to config.Settings) []client.SettingChange {
	changes := []client.SettingChange{}
	for _, c := range from.Diff(to) {
		changes = append(changes, client.SettingChange(c))
	}
	return changes
}

func (f *changeFlags) submit(ctx context.Context, path string, act any, show func(client.SettingsResult)) error {
	s, err := f.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.post(path, act)
	if err != nil {
		return err
	}
	if f.a.json() {
		f.a.printRaw(doc)
		return nil
	}
	result, err := decode[client.SettingsResult](doc)
	if err != nil {
		return err
	}
	show(result)
	for _, w := range result.Warnings {
		f.a.warnf("warning: %s", w)
	}
	f.a.warnBehind(result.Pending)
	return nil
}

func (f *changeFlags) showResult(r client.SettingsResult) {
	a := f.a
	a.showChanges("", r.Changes, r.Secrets)
	switch {
	case r.Committed:
		a.printf("The settings are now version %d.\n", r.Version)
	case len(r.Changes)+len(r.Secrets) == 0:
		a.printf("Nothing to change; the settings remain version %d.\n", r.Version)
	default:
		a.printf("Dry run: the change is valid, and was not made.\n")
	}
}

func (a *app) showChanges(indent string, changes []client.SettingChange, secrets []string) {
	for _, c := range changes {
		line := fmt.Sprintf("~ %s: %s -> %s", c.Key, c.Old, c.New)
		if c.Old == "" {
			line = fmt.Sprintf("+ %s: %s", c.Key, c.New)
		} else if c.New == "" {
			line = fmt.Sprintf("- %s: %s", c.Key, c.Old)
		}
		a.printf("%s%s\n", indent, sanitizeText(line))
	}
	for _, name := range secrets {
		a.printf("%s~ %s%s (not shown)\n", indent, config.SecretPrefix, sanitizeText(name))
	}
}

const hostFlagHelp = "the keys are in this `host`'s section"

func (a *app) configSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set KEY=VALUE...", Short: "Change settings of the cluster or of one host",
		Long: `Change settings. All arguments together are one change: it is checked as a
whole, changed fence devices are tested, and it takes effect without a restart.

Write a list as [a, b] and a section as {key: value}. An entry of a list goes by
its name, as in notify.email.ops.to. Secrets are never arguments: see --secret,
and 'haven config set-password'.`,
		Example: "  haven config set fencing.action=reboot detection.profile=fast\n  haven config set fencing.devices.bmc.address=10.1.0.22 --host kvm-02\n" +
			"  haven config set fencing.devices.bmc.username=ha --secret fencing.devices.bmc.password_file",
	}
	f := a.changeFlags(cmd)
	host, secrets := cmd.Flags().String("host", "", hostFlagHelp), secretFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args)+len(*secrets) == 0 {
			return usagef("nothing to set: give KEY=VALUE or --secret KEY")
		}
		// The argument is not repeated, because it may be a password.
		if i := slices.IndexFunc(args, func(arg string) bool { return strings.Index(arg, "=") < 1 }); i >= 0 {
			return usagef("argument %d is not KEY=VALUE; write no spaces around =, and quote a value that has spaces", i+1)
		}
		return f.change(cmd.Context(), *host, func(d *draft) error {
			for _, arg := range args {
				key, value, _ := strings.Cut(arg, "=")
				if err := d.set(key, value); err != nil {
					return err
				}
			}
			return a.readSecrets(cmd.Context(), d, *secrets)
		})
	}
	return cmd
}

func (d *draft) set(key, value string) error {
	key = keyOf(d.host, key)
	next, err := d.next.Set(key, value)
	if err == nil {
		d.next = next
		return nil
	}
	for _, meant := range []string{key, key + "_file"} {
		if known, unknown := d.next.Key(meant); unknown == nil && config.NeedsSecret(known) {
			return fmt.Errorf("%s names a secret, which is itself never an argument; to enter one, run 'haven config set-password %[1]s'", known)
		}
	}
	return err
}

func (a *app) configUnset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unset KEY...", Short: "Remove settings, so that defaults or the cluster's values apply", Args: cobra.MinimumNArgs(1),
		Long: `Remove keys, whole sections or entries of lists, as one change. A host then
inherits the cluster's value, and the cluster gets the default. secret:NAME
deletes a secret that is no longer used.`,
		Example: "  haven config unset detection.silence\n  haven config unset fencing.action --host kvm-02\n  haven config unset notify.email.ops",
	}
	f := a.changeFlags(cmd)
	host := cmd.Flags().String("host", "", hostFlagHelp)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.change(cmd.Context(), *host, func(d *draft) error { return d.unset(args) })
	}
	return cmd
}

// unset removes keys and secrets.
func (d *draft) unset(args []string) error {
	var keys []string
	for _, arg := range args {
		if name, ok := config.SecretName(arg); ok {
			d.removedSecrets = append(d.removedSecrets, name)
			continue
		}
		key, err := d.next.Key(keyOf(d.host, arg))
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	next, err := d.next.Unset(keys...)
	d.next = next
	return err
}

func (a *app) configAdopt() *cobra.Command {
	cmd := &cobra.Command{
		Use: "adopt", Short: "Move the settings from the hosts' files into the cluster", Args: cobra.NoArgs,
		Long: `Move the settings from the hosts' haven.yaml into the ledger, so that 'haven
config set' can change them. It is refused while the hosts' files differ. No
value changes and no agent restarts. From then on, only the local keys of each
file count.`,
		Example: "  haven config adopt --dry-run\n  haven config adopt",
	}
	f := a.changeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.submit(cmd.Context(), client.PathConfigAdopt, client.AdoptAct{Act: f.signedAct(), DryRun: f.dryRun}, func(r client.SettingsResult) {
			switch {
			case r.Committed:
				a.printWrapped("", fmt.Sprintf("The settings are now in the ledger, as version %d. Change them with 'haven config set'. Only the local keys of each haven.yaml still apply.", r.Version))
			case r.Version > 0:
				a.printf("Nothing to adopt; the settings are version %d.\n", r.Version)
			default:
				a.printf("Dry run: the hosts' files agree, and can be adopted.\n")
			}
		})
	}
	return cmd
}
