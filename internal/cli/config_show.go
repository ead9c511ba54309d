package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

func (a *app) configShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show [KEY]", Short: "Show the settings and where each value comes from", Args: cobra.MaximumNArgs(1),
		Long: `Show the keys that are set, or with KEY every value of that key or section. The
source of a value is default, profile, cluster, host, or file for a local key of
the agent that answers. Secrets are never shown.

--yaml prints a file that 'haven config apply' takes. It carries the version, so
that apply refuses it if somebody else has changed the settings since.`,
		Example: "  haven config show\n  haven config show detection\n  haven config show fencing --host kvm-02\n  haven config show --yaml",
	}
	to := a.addTargetFlags(cmd)
	host := cmd.Flags().String("host", "", "show what applies to this `host`, including what it inherits")
	all := cmd.Flags().Bool("all", false, "also show defaults")
	asYAML := cmd.Flags().Bool("yaml", false, "print all settings as a file for 'haven config apply'")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *asYAML && (len(args) > 0 || *host != "" || *all || a.json()) {
			return usagef("--yaml prints all settings; it takes no KEY, --host, --all or -o")
		}
		view, err := to.settingsOf(cmd.Context(), *host)
		if err != nil {
			return err
		}
		if *asYAML {
			a.printf("%s", config.Document{Settings: view.Values, Base: view.Version}.YAML())
			a.warnSettings(view)
			return nil
		}
		if len(args) > 0 {
			key, err := config.Settings(view.Values).Key(keyOf(view.Host, args[0]))
			if err != nil {
				return err
			}
			view.Effective = slices.DeleteFunc(view.Effective, func(s client.Setting) bool { return !config.Within(s.Key, key) })
		}
		if a.json() {
			return a.printJSON(view)
		}
		a.showSettings(view, *all || len(args) > 0)
		return nil
	}
	return cmd
}

// fetch reads one document in a session of its own.
func fetch[T any](ctx context.Context, to *target, path string) (v T, err error) {
	s, err := to.dial(ctx)
	if err != nil {
		return v, err
	}
	defer s.close()
	doc, err := s.get(path)
	if err != nil {
		return v, err
	}
	return decode[T](doc)
}

// settingsOf returns the cluster's settings, or with a name those of that host.
func (t *target) settingsOf(ctx context.Context, name string) (client.Settings, error) {
	view, err := fetch[client.Settings](ctx, t, client.PathConfig)
	if err != nil || name == "" {
		return view, err
	}
	host, err := hostIn(view.Values, name)
	if err != nil {
		return view, err
	}
	return fetch[client.Settings](ctx, t, client.PathConfig+"?host="+url.QueryEscape(string(host)))
}

// hostIn finds a host in the host list, by its short or its full name. No name means no host.
func hostIn(s config.Settings, name string) (haven.HostID, error) {
	name = strings.ToLower(name)
	hosts := s.Hosts()
	if name == "" || slices.Contains(hosts, haven.HostID(name)) {
		return haven.HostID(name), nil
	}
	hosts = slices.DeleteFunc(hosts, func(id haven.HostID) bool {
		return !strings.HasPrefix(name, string(id)+".") && !strings.HasPrefix(string(id), name+".")
	})
	switch len(hosts) {
	case 0:
		return "", fmt.Errorf("the cluster has no host %q%s", name, cmp.Or(suggest.Hint(name, s.Hosts()), "; 'haven hosts' lists them"))
	case 1:
		return hosts[0], nil
	}
	return "", fmt.Errorf("%q matches several hosts, such as %s and %s; give the full name", name, hosts[0], hosts[1])
}

// keyOf returns the key that an argument means, with or without --host.
func keyOf(host haven.HostID, key string) string {
	if host == "" {
		return key
	}
	return config.HostKey(host, key)
}

// showSettings prints a table that is never cut, because keys and values are there to be copied.
func (a *app) showSettings(view client.Settings, defaults bool) {
	if view.Source == client.SourceLedger {
		a.printf("Settings version %d\n\n", view.Version)
	} else {
		a.printf("Settings from the agent's haven.yaml; to edit them here, see 'haven config adopt'.\n\n")
	}
	t := newTable("SOURCE", "KEY", "VALUE")
	for _, s := range view.Effective {
		if defaults || (s.Origin != client.OriginDefault && s.Origin != client.OriginProfile) {
			t.rows = append(t.rows, tableRow{cells: []string{sanitizeText(s.Origin), sanitizeText(strings.TrimPrefix(s.Key, keyOf(view.Host, "")+".")), sanitizeText(s.Value)}})
		}
	}
	slices.SortStableFunc(t.rows, func(x, y tableRow) int { return natural.Compare(x.cells[1], y.cells[1]) })
	if len(t.rows) == 0 {
		a.printf("It is not set, and has no default.\n")
	} else {
		t.write(a.Stdout, 0)
	}
	a.warnSettings(view)
}

// warnSettings names what keeps the settings from being in force everywhere.
func (a *app) warnSettings(view client.Settings) {
	if view.Stale {
		a.warnf(staleWarning)
	}
	if view.Source == client.SourceLedger {
		a.warnBehind(slices.DeleteFunc(view.Hosts, func(h client.HostSettings) bool { return h.Current && h.Problem == "" }))
	}
	if view.Waiting != "" {
		a.warnf("%s", view.Waiting)
	}
}

func (a *app) warnBehind(hosts []client.HostSettings) {
	slices.SortFunc(hosts, func(x, y client.HostSettings) int { return natural.Compare(x.Host, y.Host) })
	most := len(hosts)
	if a.lineLimit() > 0 {
		most = 10
	}
	for _, h := range hosts[:min(len(hosts), most)] {
		switch {
		case h.Problem != "":
			a.warnf("%s runs version %d: %s", h.Host, h.Version, h.Problem)
		case h.Silent:
			a.warnf("%s is not reporting; it gets the settings when it is back", h.Host)
		default:
			a.warnf("%s still runs version %d", h.Host, h.Version)
		}
	}
	if len(hosts) > most {
		a.warnf("and %d more; 'haven config show -o json' lists them", len(hosts)-most)
	}
}
