package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

func (a *app) configSetPassword() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set-password [DEVICE | KEY | secret:NAME]", Short: "Set the password of a BMC, or another secret", Args: cobra.MaximumNArgs(1),
		Long: `Set the password with which Haven logs in to a fence device, for all hosts or
with --host for one. It is asked for on the terminal, or read from --file.
Change it on the BMC first: Haven tests it before it replaces the old one.

DEVICE may be left out if there is only one. A KEY that ends in _file sets
another secret, such as a mail server's password. Secrets are stored encrypted,
and cannot be read back.`,
		Example: "  haven config set-password\n  haven config set-password bmc --host kvm-02 --file /root/bmc.password\n  haven config set-password notify.email.ops.password_file",
	}
	f := a.changeFlags(cmd)
	host := cmd.Flags().String("host", "", "set it for this `host` only")
	file := cmd.Flags().String("file", "", "read it from this `file`, or with - from standard input")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.change(cmd.Context(), *host, func(d *draft) error {
			key, err := d.passwordKey(strings.Join(args, ""))
			if err != nil {
				return err
			}
			if err := a.readSecret(cmd.Context(), d, key, *file); err != nil {
				return err
			}
			if own := d.overridingHosts(key); len(own) > 0 {
				a.warnf("%s with a password of its own, such as %s, will keep it; change that with --host", plain.Count(len(own), "host"), own[0])
			}
			return nil
		})
	}
	return cmd
}

// passwordKey returns the key that an argument of set-password means. No error repeats the
// argument, which may be the password itself.
func (d *draft) passwordKey(arg string) (string, error) {
	devices := d.next.PasswordKeys(d.host)
	names := slices.Sorted(maps.Keys(devices))
	if arg == "" && len(names) == 1 {
		arg = names[0]
	}
	if key, ok := devices[strings.ToLower(arg)]; ok {
		return key, nil
	}
	if _, named := config.SecretName(arg); named || (strings.Contains(arg, ".") && strings.HasSuffix(arg, "_file")) || strings.Contains(arg, ".command.options.") {
		return arg, nil
	}
	if len(names) == 0 {
		return "", errors.New("no fence device takes a password; for another secret, name its key, which ends in _file")
	}
	return "", fmt.Errorf("name a fence device (%s) or a key that ends in _file; the password itself is never an argument", strings.Join(names, ", "))
}

// overridingHosts returns the hosts that do not inherit a key of the cluster.
func (d *draft) overridingHosts(key string) (hosts []string) {
	for _, id := range d.next.Hosts() {
		if own := d.next[config.HostKey(id, key)]; d.host == "" && own != "" && own != d.next[key] {
			hosts = append(hosts, string(id))
		}
	}
	return hosts
}

func secretFlag(cmd *cobra.Command) *[]string {
	return cmd.Flags().StringArray("secret", nil, "set the secret of `KEY[=FILE]` in the same change; without FILE it is asked for")
}

func (a *app) readSecrets(ctx context.Context, d *draft, flags []string) error {
	for _, flag := range flags {
		key, file, _ := strings.Cut(flag, "=")
		if err := a.readSecret(ctx, d, key, file); err != nil {
			return err
		}
	}
	return nil
}

// readSecret adds the secret of a key, or one that is named as secret:NAME, to the draft.
func (a *app) readSecret(ctx context.Context, d *draft, key, file string) error {
	name, named := config.SecretName(key)
	switch {
	case named && d.host != "":
		return usagef("a secret's name is the same on all hosts; leave out --host, or name a key")
	case named && len(d.next.SecretKeys()[name]) == 0:
		return fmt.Errorf("no key refers to %s; name the key that should get the secret", key)
	case !named:
		known, err := d.next.Key(keyOf(d.host, key))
		if err != nil {
			return err
		}
		if !config.HoldsSecret(known) {
			return fmt.Errorf("%s is not a secret of the cluster's settings", known)
		}
		name = d.next.OwnSecretName(known)
		if err := d.set(key, config.SecretPrefix+name); err != nil {
			return err
		}
	}
	value, err := a.secretFrom(ctx, keyOf(d.host, key), file)
	d.secrets[name] = value.Reveal()
	return err
}

// secretFrom reads a secret from a file, from standard input if that is -, or from the terminal.
func (a *app) secretFrom(ctx context.Context, what, file string) (config.Secret, error) {
	switch file {
	case "":
		return a.askSecret(ctx, what)
	case "-":
		const most = 8192 // More than a secret may have, so that the cluster refuses what is cut.
		data, err := io.ReadAll(io.LimitReader(a.Stdin, most))
		if err != nil {
			return config.Secret{}, err
		}
		if data, err = fileform.Text(data); err != nil {
			return config.Secret{}, fmt.Errorf("standard input is %w", err)
		}
		text := strings.TrimRight(string(data), "\r\n")
		if text == "" {
			return config.Secret{}, errors.New("standard input is empty; expected the secret there")
		}
		return config.NewSecret(text), nil
	}
	value, warning, err := config.LoadSecret(file)
	if errors.Is(err, fs.ErrNotExist) { // Its name may be the secret.
		return value, fmt.Errorf("the file with the secret of %s does not exist", what)
	}
	if warning != "" {
		a.warnf("warning: %s", warning)
	}
	return value, err
}

// askSecret asks twice, because a typing error in a password can lock a BMC's account.
func (a *app) askSecret(ctx context.Context, what string) (config.Secret, error) {
	if a.Terminal == nil {
		return config.Secret{}, usagef("there is no terminal to ask for the secret of %s; name a file that contains it, or - for standard input", what)
	}
	text, err := a.Terminal.Password(ctx, "New secret for "+what+": ")
	if err != nil || text == "" {
		return config.Secret{}, cmp.Or(err, errors.New("the secret is empty; nothing was changed"))
	}
	again, err := a.Terminal.Password(ctx, "Repeat it: ")
	if err != nil || again != text {
		return config.Secret{}, cmp.Or(err, errors.New("the two entries differ; nothing was changed"))
	}
	return config.NewSecret(text), nil
}
