package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

func (a *app) configApply() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Merge a file into the settings, or replace them with it", Args: cobra.NoArgs,
		Long: `With --merge, set the keys of a file and keep all others. Stores, notification
targets and lock_release steps are matched by name, or added. Any other list is
replaced. The YAML examples of the manual are such files.

Without it, replace all settings. Keys that the file lacks are removed; local
keys in it are ignored. A file from 'haven config show --yaml' is refused if the
settings have changed since.

A new secret:NAME in the file is asked for, unless --secret gives it.`,
		Example: "  haven config apply --merge -f mail.yaml --secret secret:mail=/root/mail.password\n  haven config apply -f settings.yaml --dry-run",
	}
	f := a.changeFlags(cmd)
	path, secrets := cmd.Flags().StringP("file", "f", "", "the `file`, or - for standard input (required)"), secretFlag(cmd)
	merge := cmd.Flags().Bool("merge", false, "change only the keys that the file has")
	must(cmd.MarkFlagRequired("file"))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		data, err := a.readSettingsFile(*path)
		if err != nil {
			return err
		}
		return f.change(cmd.Context(), "", func(d *draft) error {
			if err := d.applyFile(*path, data, *merge); err != nil {
				return err
			}
			if err := a.readSecrets(cmd.Context(), d, *secrets); err != nil {
				return err
			}
			return a.askNewSecrets(cmd.Context(), d)
		})
	}
	return cmd
}

func (d *draft) applyFile(path string, data []byte, merge bool) error {
	parse := config.ParseDocument
	if merge {
		parse = d.next.Merge
	}
	doc, err := parse(path, data)
	switch {
	case err != nil:
		return err
	case doc.Settings["cluster"] == "":
		return fmt.Errorf("%s has only a part of the settings, without the key cluster; add --merge to keep the rest", path)
	case doc.Base != 0 && doc.Base != d.base.Version && len(d.next.Diff(doc.Settings)) > 0:
		return exitError{ExitRefused, fmt.Errorf("%s was made from version %d, but the settings are version %d; see 'haven config diff %[2]d', bring those changes into the file, and set its base_version to %[3]d",
			path, doc.Base, d.base.Version)}
	}
	members := d.next.Hosts()
	for _, id := range doc.Settings.Hosts() {
		if merge && !slices.Contains(members, id) {
			return fmt.Errorf("%s: the cluster has no host %q%s", path, id, cmp.Or(suggest.Hint(string(id), members), "; 'haven hosts' lists them"))
		}
	}
	d.next = doc.Settings
	return nil
}

// askNewSecrets asks for the secrets that the draft names, and that neither it nor the cluster has.
func (a *app) askNewSecrets(ctx context.Context, d *draft) error {
	var flags []string
	for _, name := range d.next.SecretNames() {
		switch _, given := d.secrets[name]; {
		case given, slices.ContainsFunc(d.base.Secrets, func(s client.StoredSecret) bool { return s.Name == name }):
		case a.Terminal == nil:
			flags = append(flags, "--secret "+config.SecretPrefix+name+"=FILE")
		default:
			if err := a.readSecret(ctx, d, config.SecretPrefix+name, ""); err != nil {
				return err
			}
		}
	}
	if len(flags) > 0 {
		return fmt.Errorf("the file names %s, and there is no terminal to ask on; add %s", plain.Count(len(flags), "new secret"), strings.Join(flags, " "))
	}
	return nil
}

func (a *app) readSettingsFile(path string) ([]byte, error) {
	return a.readInput("the settings", path, client.MaxSettingsBytes)
}

// readInput reads at most limit bytes of a file or, if path is "-", of standard input.
func (a *app) readInput(what, path string, limit int64) ([]byte, error) {
	from := a.Stdin
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("cannot read %s: %w", what, err)
		}
		defer func() { _ = file.Close() }() // opened for reading
		from = file
	}
	data, err := io.ReadAll(io.LimitReader(from, limit))
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", what, err)
	}
	return data, nil
}

func (a *app) readDocument(path string) (config.Document, error) {
	data, err := a.readSettingsFile(path)
	if err != nil {
		return config.Document{}, err
	}
	return config.ParseDocument(path, data)
}
