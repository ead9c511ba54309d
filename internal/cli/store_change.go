package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/storagebeat"
)

// storeHost returns a setup.Host with only the fields that its store methods need.
func (a *app) storeHost() *setup.Host {
	return &setup.Host{StoreChild: a.StoreChild, Progress: a.progress}
}

func (a *app) storeAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add PATH|POOL", Short: "Create a store and have all hosts use it", Args: cobra.ExactArgs(1),
		Long: `Create a store in a shared directory, on a blank block device or in a Ceph pool,
test it, add it to the settings, and wait until every hypervisor writes to it.
Run this on a host that has the storage. In a directory, the store is .haven.

It overwrites nothing, and is safe to repeat. It also takes a store that 'haven
store init' has made for this cluster.`,
		Example: "  haven store add /mnt/nfs2\n  haven store add /dev/mapper/beat --name lun1\n  haven store add haven --type rados --ceph-user haven",
	}
	f := a.changeFlags(cmd)
	cmd.Flag("force").Usage = "accept a local file system, which this host exports to the others"
	var given config.Store
	cmd.Flags().StringVar(&given.Name, "name", "", "`name` of the store (default: from its path)")
	cmd.Flags().StringVar(&given.Type, "type", "", "`kind`: dir, block, or rados for POOL or POOL/NAMESPACE (default: block below /dev, else dir)")
	oneOf(cmd, "type", storagebeat.TypeDir, storagebeat.TypeBlock, storagebeat.TypeRados)
	cmd.Flags().StringVar(&given.CephUser, "ceph-user", "", "with rados: the Ceph `user`, without \"client.\"")
	cmd.Flags().StringVar(&given.CephConf, "ceph-conf", "", "with rados: Ceph's configuration `file`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.server != "" {
			return usagef("the store is created from this machine; run this command on a hypervisor, without --server")
		}
		s, err := a.storeHost().LocateStore(cmd.Context(), args[0], given)
		if err != nil {
			return usageError{err}
		}
		return f.addStore(cmd.Context(), s, given.Name != "")
	}
	return cmd
}

// addStore creates a store and adds it to the settings. The master validates the change before the storage
// is touched. If the store's name is taken, a free one is chosen, unless the operator gave the name.
func (f *changeFlags) addStore(ctx context.Context, s config.Store, named bool) error {
	base, err := f.editableSettings(ctx)
	if err != nil {
		return err
	}
	settings := config.Settings(base.Values)
	stores := settings.Stores()
	if i := slices.IndexFunc(stores, func(o config.Store) bool { return o.Location() == s.Location() && o.CephConf == s.CephConf }); i >= 0 {
		if named && stores[i].Name != s.Name {
			return fmt.Errorf("%s is the store %s already, and a store cannot be renamed", s.Location(), stores[i].Name)
		}
		s = stores[i]
	} else {
		for n := len(stores) + 1; slices.ContainsFunc(stores, func(o config.Store) bool { return o.Name == s.Name }); n++ {
			if named {
				return fmt.Errorf("another store is called %s; choose another --name", s.Name)
			}
			s.Name = fmt.Sprint("store", n)
		}
		if settings, err = settings.WithStore(s); err != nil {
			return err
		}
	}
	act := client.SettingsAct{Act: f.withOperator(client.Act{}), Base: base.Version, DryRun: true, Changes: changesOf(base.Values, settings)}
	if _, err := f.postSettings(ctx, act); err != nil {
		return err
	}
	if len(act.Changes) > 0 {
		plan := setup.StorePlan{Store: s, Cluster: settings["cluster"], Hosts: len(settings.Hosts()), AllowLocal: f.force, DryRun: f.dryRun}
		if err := f.a.storeHost().PrepareStore(ctx, plan); err != nil {
			return err
		}
	}
	return f.changeStores(ctx, act, fmt.Sprintf("Every running hypervisor uses store %s.", s.Name),
		fmt.Sprintf("Run 'haven store check %s' on that host, or take the store back with 'haven store remove %[1]s'", s.Name))
}

func (f *changeFlags) postSettings(ctx context.Context, act client.SettingsAct) (client.SettingsResult, error) {
	s, err := f.dial(ctx)
	if err != nil {
		return client.SettingsResult{}, err
	}
	defer s.close()
	doc, err := s.post(client.PathConfig, act)
	if err != nil {
		return client.SettingsResult{}, err
	}
	return decode[client.SettingsResult](doc)
}

// changeStores commits a change of the stores, and waits until it is in force on all hosts.
func (f *changeFlags) changeStores(ctx context.Context, act client.SettingsAct, done, advice string) error {
	a := f.a
	act.DryRun = f.dryRun
	result, err := f.postSettings(ctx, act)
	if err != nil {
		return err
	}
	switch {
	case a.json():
		err = a.printJSON(result)
	case result.Committed: // The changed keys would mislead: the entries after a removed one move up.
		a.printf("The settings are now version %d.\n", result.Version)
	default:
		f.showResult(result)
	}
	if err != nil || f.dryRun {
		return err
	}
	if err := f.awaitSettled(ctx); err != nil {
		return fmt.Errorf("the settings are changed, but not yet in force: %w. %s", err, advice)
	}
	if !a.json() {
		a.printWrapped("", done)
	}
	return nil
}

// awaitSettled waits, at most for --timeout, until the master reports that a change of stores is in force on all hosts.
func (t *target) awaitSettled(ctx context.Context) error {
	for limit := time.After(t.timeout); ; {
		view, err := t.settingsOf(ctx, "")
		switch {
		case err != nil:
		case view.Stale:
			err = errors.New("this agent cannot reach the master")
		case view.Waiting != "":
			err = errors.New(view.Waiting)
		default:
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-limit:
			return err
		case <-time.After(pollInterval):
		}
	}
}

func (a *app) storeRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME|PATH", Short: "Have all hosts stop using a store", Args: cobra.ExactArgs(1),
		Long: `Remove a store from the settings, and wait until no host relies on it. Then you
can unmount it. The storage need not work, and is not changed.`,
		Example: "  haven store remove nfs1",
	}
	f := a.changeFlags(cmd)
	cmd.Flag("force").Usage = "remove even a store that failovers need"
	cmd.ValidArgsFunction = a.completeStores
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		base, err := f.editableSettings(cmd.Context())
		if err != nil {
			return err
		}
		stores, path := config.Settings(base.Values).Stores(), filepath.Clean(args[0])
		i := slices.IndexFunc(stores, func(s config.Store) bool { return strings.EqualFold(s.Name, args[0]) })
		if i < 0 {
			i = slices.IndexFunc(stores, func(s config.Store) bool {
				return s.Location() == path || s.Path == filepath.Join(path, setup.StoreDir)
			})
		}
		if i < 0 {
			return fmt.Errorf("the cluster has no store %s; it has %s", args[0], cmp.Or(strings.Join(storeNames(stores), ", "), "none"))
		}
		next, err := withoutStore(base.Values, i, f.force)
		if err != nil {
			return err
		}
		done := fmt.Sprintf("No host relies on store %s now.", stores[i].Name)
		if stores[i].Path != "" {
			done += " To erase it, run: haven store delete " + plain.ShellQuote(stores[i].Path)
		}
		act := client.SettingsAct{Act: f.signedAct(), Base: base.Version, Changes: changesOf(base.Values, next)}
		return f.changeStores(cmd.Context(), act, done, "Keep the storage mounted until 'haven config show' no longer warns")
	}
	return cmd
}

// withoutStore removes the store at an index. Unless forced, it refuses one that failovers need.
func withoutStore(s config.Settings, index int, force bool) (config.Settings, error) {
	next, err := s.WithoutStore(index)
	if err != nil || force {
		return next, err
	}
	// The master checks this too.
	if err := s.CheckStoresKept(next); err != nil {
		return nil, exitError{ExitRefused, fmt.Errorf("%w, or use --force", err)}
	}
	return next, nil
}

// helperLag is longer than the helpers go on writing to a store that was just removed.
const helperLag = 10 * time.Second

func (a *app) storeDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete PATH", Short: "Erase a store that no cluster uses", Args: cobra.ExactArgs(1),
		Long: `Erase a store in a directory or on a block device. Other files stay. It is
refused if the store is in this host's settings, belongs to another cluster than
the named one, or has a heartbeat that still changes.`,
		Example: "  haven store delete /mnt/nfs1/.haven\n  haven store delete /dev/mapper/beat --cluster test",
	}
	cluster := cmd.Flags().String("cluster", "", "`name` of the store's cluster (default: from the configuration)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		h := a.storeHost()
		s, err := h.LocateStore(cmd.Context(), args[0], config.Store{})
		if c := a.readConfig(); c != nil {
			*cluster = cmp.Or(*cluster, c.Cluster)
			for _, used := range c.Heartbeat.Stores {
				if used.Name == args[0] || used.Location() == s.Location() {
					return exitError{ExitRefused, fmt.Errorf("cluster %s uses this store; first run 'haven store remove %s'", c.Cluster, used.Name)}
				}
			}
		}
		switch {
		case err != nil:
			return usageError{err}
		case *cluster == "":
			return usagef("cannot get the cluster's name from %s; give it with --cluster", a.configPath)
		}
		if err := h.DeleteStore(cmd.Context(), s, *cluster, helperLag); err != nil {
			return err
		}
		if a.json() {
			return a.printJSON(client.Done{Status: "done"})
		}
		a.printWrapped("", "The store "+s.Path+" is deleted.")
		return nil
	}
	return cmd
}
