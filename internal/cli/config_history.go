package cli

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

func parseVersions(args []string) ([]uint64, error) {
	var versions []uint64
	for _, arg := range args {
		v, err := strconv.ParseUint(arg, 10, 64)
		if err != nil || v == 0 {
			return nil, usagef("%q is not a version; 'haven config history' lists them", arg)
		}
		versions = append(versions, v)
	}
	return versions, nil
}

func (a *app) configHistory() *cobra.Command {
	cmd := &cobra.Command{
		Use: "history [VERSION]", Short: "List the changes of the settings", Args: cobra.MaximumNArgs(1),
		Long:    "List who changed which settings and why, newest first. With VERSION, show all\nchanges of that version. The ledger keeps a limited number of versions.",
		Example: "  haven config history\n  haven config history 12",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		versions, err := parseVersions(args)
		if err != nil {
			return err
		}
		var is func(client.SettingsRevision) bool
		if len(versions) > 0 {
			is = func(r client.SettingsRevision) bool { return r.Version == versions[0] }
		}
		return printList(a, cmd, to, client.PathConfigHistory, "saved version", is, a.showHistory, func(r client.SettingsRevision) { a.showRevision(r, len(r.Changes)) })
	}
	return cmd
}

func (a *app) showHistory(all []client.SettingsRevision) {
	if len(all) == 0 {
		a.printf("There is no history; it begins with 'haven config adopt'.\n")
	}
	for _, r := range all {
		most := len(r.Changes)
		if a.lineLimit() > 0 {
			most = 5
		}
		a.showRevision(r, most)
	}
}

func (a *app) showRevision(r client.SettingsRevision, most int) {
	a.printf("Version %d  %s UTC  %s by %s\n", r.Version, r.At.UTC().Format(time.DateTime), oneLine(r.Kind), oneLine(r.By))
	if r.Reason != "" {
		a.printWrapped("  ", labelled("reason", r.Reason))
	}
	a.showChanges("  ", r.Changes[:min(len(r.Changes), most)], r.Secrets)
	if more := len(r.Changes) - most; more > 0 {
		a.printf("  and %d more: haven config history %d\n", more, r.Version)
	}
}

func (a *app) configDiff() *cobra.Command {
	cmd := &cobra.Command{
		Use: "diff (-f FILE | VERSION [VERSION])", Short: "Compare the settings with a file or an earlier version", Args: cobra.MaximumNArgs(2),
		Long: `Show what applying a file would change, or what has changed from one version to
another, by default the current one. Values of secrets are not compared.`,
		Example: "  haven config diff -f settings.yaml\n  haven config diff 12\n  haven config diff 12 14",
	}
	to := a.addTargetFlags(cmd)
	path := cmd.Flags().StringP("file", "f", "", "the `file`, or - for standard input")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if (*path == "") == (len(args) == 0) {
			return usagef("give either -f FILE or a version")
		}
		versions, err := parseVersions(args)
		if err != nil {
			return err
		}
		view, err := to.settingsOf(cmd.Context(), "")
		if err != nil {
			return err
		}
		if *path != "" {
			doc, err := a.readDocument(*path)
			if err != nil {
				return err
			}
			return a.showDiff(view.Values, doc.Settings)
		}
		history, err := fetch[[]client.SettingsRevision](cmd.Context(), to, client.PathConfigHistory)
		if err != nil {
			return err
		}
		both := []config.Settings{nil, view.Values}
		for i, version := range versions {
			if both[i], err = settingsAt(view, history, version); err != nil {
				return err
			}
		}
		return a.showDiff(both[0], both[1])
	}
	return cmd
}

func (a *app) showDiff(from, to config.Settings) error {
	changes := changesOf(from, to)
	if a.json() {
		return a.printJSON(changes)
	}
	if a.showChanges("", changes, nil); len(changes) == 0 {
		a.printf("No differences.\n")
	}
	return nil
}

// settingsAt returns an earlier version, by undoing the later ones.
func settingsAt(now client.Settings, history []client.SettingsRevision, version uint64) (config.Settings, error) {
	missing := fmt.Errorf("version %d is not in the history; 'haven config history' lists those that are", version)
	if version > now.Version {
		return nil, missing
	}
	s := config.Settings{}
	maps.Copy(s, now.Values)
	for v := now.Version; v > version; v-- {
		i := slices.IndexFunc(history, func(r client.SettingsRevision) bool { return r.Version == v })
		if i < 0 {
			return nil, missing
		}
		for _, c := range history[i].Changes {
			if s[c.Key] = c.Old; c.Old == "" {
				delete(s, c.Key)
			}
		}
	}
	return s, nil
}

func (a *app) configRollback() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollback VERSION", Short: "Return to the settings of an earlier version", Args: cobra.ExactArgs(1),
		Long:    "Restore the values of an earlier version, as a new version. It is checked like\nany other change. The host list and the secrets stay as they are.",
		Example: "  haven config rollback 12 --dry-run\n  haven config rollback 12 --reason \"too many false alarms\"",
	}
	f := a.changeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		versions, err := parseVersions(args)
		if err != nil {
			return err
		}
		base, err := f.editableSettings(cmd.Context())
		if err != nil {
			return err
		}
		return f.submit(cmd.Context(), client.PathConfigRollback, client.RollbackAct{Act: f.signedAct(), Base: base.Version, To: versions[0], DryRun: f.dryRun}, f.showResult)
	}
	return cmd
}
