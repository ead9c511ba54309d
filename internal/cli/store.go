package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/plain/suggest"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
	"github.com/haven-ha/haven/storagebeat"
)

// storeTimeout is generous: a slow NFS server needs seconds for a first mount.
const storeTimeout = 15 * time.Second

func (a *app) store() *cobra.Command {
	return group("store", "Add, remove and inspect heartbeat stores",
		"  haven store add /mnt/nfs2\n  haven store check nfs2", a.storeAdd(), a.storeRemove(), a.storeDelete(), a.storeInit(), a.storeCheck(), a.storeDump())
}

// storeFlags holds the flags that the store commands share.
type storeFlags struct {
	a       *app
	cluster string
	kind    string
	timeout time.Duration
}

func (a *app) storeFlags(cmd *cobra.Command) *storeFlags {
	f := &storeFlags{a: a}
	cmd.Flags().StringVar(&f.cluster, "cluster", "", "`name` of the cluster (default: from the configuration)")
	cmd.Flags().StringVar(&f.kind, "type", "", "`kind` of a store given by its path or pool: dir, block or rados (default: block below /dev, else dir)")
	oneOf(cmd, "type", storagebeat.TypeDir, storagebeat.TypeBlock, storagebeat.TypeRados)
	cmd.Flags().DurationVar(&f.timeout, "timeout", storeTimeout, "give up after this `time`")
	cmd.ValidArgsFunction = a.completeStores
	return f
}

func (a *app) completeStores(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	var names []cobra.Completion
	if c := a.readConfig(); c != nil {
		for _, s := range c.Heartbeat.Stores {
			names = append(names, cobra.CompletionWithDesc(s.Name, s.Location()))
		}
	}
	return names, cobra.ShellCompDirectiveDefault
}

// storeLocation identifies the store that the command line names.
type storeLocation struct {
	kind, path string
	options    map[string]string
	cluster    string // empty if neither --cluster nor the configuration names one
}

// find resolves a store's name, path or RADOS pool to its location.
func (f *storeFlags) find(arg string) (storeLocation, error) {
	c, err := config.Load(f.a.configPath)
	if err != nil {
		f.a.reportConfig(err)
	}
	p := storeLocation{cluster: f.cluster}
	if p.cluster == "" && c != nil {
		p.cluster = c.Cluster
	}
	var known []config.Store
	if c != nil {
		known = c.Heartbeat.Stores
	}
	byPath := filepath.IsAbs(arg)
	for _, s := range known {
		// Store names contain no slash, so an argument with one can match a configured POOL/NAMESPACE.
		if s.Name == arg || (byPath && s.Path == filepath.Clean(arg)) || (strings.Contains(arg, "/") && s.Location() == arg) {
			p.kind, p.path, p.options = s.Type, s.Location(), s.Options()
			break
		}
	}
	switch {
	case p.path != "" && f.kind != "" && f.kind != p.kind:
		return storeLocation{}, usagef("--type %s does not match the configuration, where %s has type %s", f.kind, arg, p.kind)
	case p.path != "":
		return p, nil
	case byPath:
		p.path = filepath.Clean(arg)
		p.kind, err = f.kindOf(p.path)
		return p, err
	case f.kind == storagebeat.TypeRados:
		p.kind, p.path = f.kind, arg
		return p, nil
	case f.a.configReported:
		return storeLocation{}, fmt.Errorf("cannot look up store %s; fix the configuration first", arg)
	case err != nil:
		return storeLocation{}, fmt.Errorf("cannot look up store %s: %w", arg, err)
	case c.Managed():
		return storeLocation{}, fmt.Errorf("the cluster's settings have no store %s; 'haven store add' creates one%s", arg, storeHint(arg, known))
	}
	return storeLocation{}, fmt.Errorf("there is no store %s in %s%s", arg, f.a.configPath, storeHint(arg, known))
}

// storeHint suggests a configured store, or says how to name another.
func storeHint(name string, known []config.Store) string {
	return cmp.Or(suggest.Hint(name, storeNames(known)), "; a path begins with /, and a pool needs --type rados")
}

func storeNames(stores []config.Store) (names []string) {
	for _, s := range stores {
		names = append(names, s.Name)
	}
	return names
}

// kindOf returns the store type for a path: --type if given, block for a path below /dev, and otherwise dir.
func (f *storeFlags) kindOf(path string) (string, error) {
	switch {
	case f.kind == storagebeat.TypeDir || f.kind == storagebeat.TypeBlock:
		return f.kind, nil
	case f.kind != "":
		return "", usagef("--type %s cannot be used with a path; use dir or block, or rados with a pool", f.kind)
	case strings.HasPrefix(path, "/dev/"):
		return storagebeat.TypeBlock, nil
	}
	return storagebeat.TypeDir, nil
}

// withChild calls do with a child process that performs the store's I/O, so that a hung store cannot hang the
// command.
func (f *storeFlags) withChild(ctx context.Context, p storeLocation, cluster string, do func(context.Context, *storagebeat.Child) error) error {
	if f.timeout <= 0 {
		return usagef("--timeout must be positive, not %s", f.timeout)
	}
	path := p.path
	child, err := storagebeat.NewChild(storagebeat.ChildConfig{
		Command: f.a.StoreChild, Type: p.kind, Path: path, Options: p.options, Cluster: cluster, Timeout: f.timeout,
	})
	if err != nil {
		return err
	}
	err = do(ctx, child)
	if closeErr := child.Close(); err == nil {
		err = closeErr
	}
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s: interrupted", path)
	case errors.Is(err, storagebeat.ErrTimeout), errors.Is(err, storagebeat.ErrStuck):
		return rewordedError{fmt.Sprintf("%s did not answer within %s; the storage hangs, or needs a longer --timeout. A write may or may not have completed", path, f.timeout), err}
	case errors.Is(err, syscall.ESTALE):
		if mounts, readErr := fileid.ReadMounts(); readErr == nil {
			_, point, _ := mounts.Locate(path)
			return rewordedError{plain.StaleMount(point) + "; " + plain.StaleMountFix(point), err}
		}
	case errors.Is(err, storagebeat.ErrNoIdentity) && p.kind == storagebeat.TypeBlock:
		return rewordedError{path + " is not a Haven store; check that it is the right device, or create the store with 'haven store init'", err}
	case errors.Is(err, storagebeat.ErrNoIdentity) && p.kind == storagebeat.TypeRados:
		cause := strings.TrimSuffix(err.Error(), ": "+storagebeat.ErrNoIdentity.Error()) // The pool itself may be missing.
		return rewordedError{path + " is not a Haven store; check that it is the right pool, or create the store with 'haven store init' (" + cause + ")", err}
	case errors.Is(err, storagebeat.ErrNoIdentity):
		if point := mountpoint.NewFinder("/").Unmounted(ctx, path); point != "" {
			return rewordedError{setup.NotMounted(point).Error(), err}
		}
		return rewordedError{path + " is not a Haven store; check that it is mounted, or create the store with 'haven store init'", err}
	}
	return err
}

func (a *app) storeInit() *cobra.Command {
	cmd := &cobra.Command{
		Use: "init NAME|PATH", Short: "Create a store in a directory, block device or Ceph pool", Args: cobra.ExactArgs(1),
		Long: `Create a store by writing its identity, without which no agent uses it. Run this
once, on any host that has the storage. A directory is created if its parent
exists. For Ceph, configure the store first and give its name here. It changes
no setting; for a new store, 'haven store add' does both.

Existing data is replaced only if you name it. For a store, pass --replace with
its cluster's name. For another non-empty directory, pass --replace with its
path. For a pool with other objects, pass --replace with POOL or POOL/NAMESPACE;
the objects are kept. For a device that is not blank where the store goes or in
its first or last MiB, pass --erase DEVICE:CLUSTER, which destroys its contents.

Agents ignore a recreated store until they see heartbeats on it again.`,
		Example: `  haven store init nfs1
  haven store init /mnt/nfs1/.haven --cluster prod-a
  haven store init nfs1 --replace prod-a
  haven store init /dev/mapper/beat --cluster prod-a --erase /dev/mapper/beat:prod-a`,
	}
	f := a.storeFlags(cmd)
	var o storagebeat.InitOptions
	cmd.Flags().StringVar(&o.Replace, "replace", "", "replace the existing store of this `cluster`, or the contents of this path")
	cmd.Flags().StringVar(&o.Erase, "erase", "", "destroy all data on the device; name it and the cluster as `DEVICE:CLUSTER`")
	cmd.Flags().IntVar(&o.Slots, "slots", 0, "`number` of hosts that a block store has room for (default 64, at most 1024)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p, err := f.find(args[0])
		if err != nil {
			return err
		}
		path := p.path
		switch o.Cluster = p.cluster; {
		case o.Cluster == "":
			return usagef("cannot get the cluster's name from %s; give it with --cluster", a.configPath)
		case p.kind != storagebeat.TypeBlock && (o.Erase != "" || cmd.Flags().Changed("slots")):
			return usagef("--erase and --slots are for block devices")
		case cmd.Flags().Changed("slots") && o.Slots < 1:
			return usagef("--slots must be at least 1, not %d", o.Slots)
		case o.Erase != "" && o.Erase != storagebeat.EraseName(path, o.Cluster):
			return usagef("--erase %s: to erase this device for this cluster, write %s", o.Erase, storagebeat.EraseName(path, o.Cluster))
		}
		if point := mountpoint.NewFinder("/").Configured(cmd.Context(), path); p.kind == storagebeat.TypeDir && point != "" {
			return setup.NotMounted(point)
		}
		var id storagebeat.Identity
		err = f.withChild(cmd.Context(), p, "", func(ctx context.Context, c *storagebeat.Child) (err error) {
			id, err = c.Init(ctx, o)
			return err
		})
		if err != nil { // The cause says what is there, and how to replace it.
			return rewordedError{strings.TrimSuffix(err.Error(), ": "+storagebeat.ErrNotEmpty.Error()), err}
		}
		if a.json() {
			return a.printJSON(id)
		}
		a.printf("%s is now store %s of cluster %s.\n", path, id.ID, id.Cluster)
		return nil
	}
	return cmd
}

func (a *app) storeCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check NAME|PATH", Short: "Check a store from this host, including a test write", Args: cobra.ExactArgs(1),
		Example: "  haven store check nfs1\n  haven store check /mnt/nfs1/.haven -o json",
	}
	f := a.storeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p, err := f.find(args[0])
		if err != nil {
			return err
		}
		var r storagebeat.CheckReport
		err = f.withChild(cmd.Context(), p, p.cluster, func(ctx context.Context, c *storagebeat.Child) (err error) {
			r, err = c.Check(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if r.Local {
			a.warnf("%s is on a local file system (%s); a store must be shared by all hosts", p.path, r.FileSystem)
		}
		if a.json() {
			return a.printJSON(r)
		}
		a.printf("%s can be read and written.\n\n", sanitizeText(p.path))
		a.printField("Store", r.Identity.ID.String())
		a.printField("Cluster", r.Identity.Cluster)
		a.printField("Type", r.FileSystem)
		a.printField("Direct I/O", yesNo(r.Direct))
		if r.Slots > 0 {
			a.printField("Slots", fmt.Sprint(r.Slots))
		}
		a.printField("Records", fmt.Sprintf("%d, of which %d are valid", r.Records, r.Valid))
		a.printField("Read", r.ReadLatency.Round(time.Microsecond).String()+" per record")
		a.printField("Write", r.WriteLatency.Round(time.Microsecond).String()+" per record")
		return nil
	}
	return cmd
}

// storeDump is the JSON output of 'haven store dump'.
type storeDump struct {
	Identity storagebeat.Identity `json:"identity"`
	Records  []storagebeat.Entry  `json:"records"`
	// Mailboxes lists the poison pill mailboxes that have been used. NoMailbox is the reason if the store has none.
	Mailboxes []storagebeat.PillEntry `json:"mailboxes,omitempty"`
	NoMailbox string                  `json:"no_mailbox,omitempty"`
}

func (a *app) storeDump() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dump NAME|PATH", Short: "Show the heartbeats and poison pills on a store", Args: cobra.ExactArgs(1),
		Long: `Show the heartbeats and poison pills that are on a store now. To see whether a
heartbeat is changing, run the command twice or use 'haven hosts'. A pill on the
store does not prove that its host read it, or that a master wrote it.`,
		Example: "  haven store dump nfs1\n  haven store dump nfs1 -o json",
	}
	f := a.storeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p, err := f.find(args[0])
		if err != nil {
			return err
		}
		var c storagebeat.Contents
		err = f.withChild(cmd.Context(), p, p.cluster, func(ctx context.Context, child *storagebeat.Child) (err error) {
			c, err = child.ReadAll(ctx)
			return err
		})
		if err != nil {
			return err
		}
		d := storeDump{c.Identity, append([]storagebeat.Entry{}, storagebeat.Dump(c)...), storagebeat.DumpPills(c), c.NoMailbox}
		if a.json() {
			return a.printJSON(d)
		}
		a.showDump(d)
		return nil
	}
	return cmd
}

func (a *app) showDump(d storeDump) {
	a.printf("Store %s of cluster %s\n\n", d.Identity.ID, sanitizeText(d.Identity.Cluster))
	slices.SortFunc(d.Records, func(x, y storagebeat.Entry) int {
		return cmp.Or(natural.Compare(x.Host, y.Host), cmp.Compare(x.Writer, y.Writer))
	})
	numbered := slices.ContainsFunc(d.Records, func(e storagebeat.Entry) bool { return e.Slot > 0 })
	slot := func(e storagebeat.Entry) []string {
		if !numbered {
			return nil
		}
		return []string{fmt.Sprint(e.Slot)}
	}
	t := newTable(append(slotTitle(numbered), "HOST", "WRITER", "SEQUENCE", "INTERVAL", "MASTER", "ISOLATED", "LEFT", "VMS")...)
	for _, e := range d.Records {
		if e.Heartbeat == nil {
			t.row(append(slot(e), e.Host, e.Writer, "", "", "", "", "", ""), labelled("no heartbeat", e.Error))
			continue
		}
		b := e.Heartbeat
		vms := fmt.Sprint(len(b.VMs))
		if !b.Complete {
			vms += " or more"
		}
		t.row(append(slot(e),
			e.Host, e.Writer, fmt.Sprint(b.Sequence), b.Interval.String(), string(b.Master), yesNo(b.Isolated), leaveReasonOf(b), vms))
	}
	a.printTable(t)
	a.showPills(d)
}

// leaveReasonOf returns why the writer of a heartbeat stopped, or "" if it announced no stop.
func leaveReasonOf(b *storagebeat.Heartbeat) string {
	if b.Resetting {
		return "resetting"
	}
	return string(b.Left)
}

func (a *app) showPills(d storeDump) {
	if d.NoMailbox != "" {
		a.printf("\nThis store has no mailboxes: %s.\n", sanitizeText(d.NoMailbox))
	}
	if len(d.Mailboxes) == 0 {
		return
	}
	a.printf("\n")
	slices.SortFunc(d.Mailboxes, func(x, y storagebeat.PillEntry) int { return natural.Compare(x.Host, y.Host) })
	t := newTable("MAILBOX", "HOLDS", "BOOT", "INCIDENT", "ATTEMPT", "TERM", "BY")
	for _, e := range d.Mailboxes {
		p := e.Pill
		if p == nil {
			t.row([]string{e.Host, "", "", "", "", "", ""}, labelled("no pill", e.Error))
			continue
		}
		holds := "poison pill"
		if p.Withdrawn {
			holds = "withdrawn pill"
		}
		t.row([]string{e.Host, holds, string(p.Boot), string(p.Incident), fmt.Sprint(p.Attempt), p.Term.String(), string(p.By)})
	}
	a.printTable(t)
}

// slotTitle returns the heading of the slot column, or nil if the store has no numbered slots.
func slotTitle(numbered bool) []string {
	if numbered {
		return []string{"SLOT"}
	}
	return nil
}
