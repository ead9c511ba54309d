package libvirt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/internal/sys/fileid"
)

// LocalDirs returns the directories that libvirt expects to have to itself: the one with the definitions, and
// those with saved memory and with the metadata of snapshots and checkpoints.
func (o Options) LocalDirs() (definitions string, state []string) {
	o = o.withDefaults()
	return o.ConfigDir, []string{o.SaveDir, o.snapshotDir(), o.checkpointDir()}
}

func (o Options) snapshotDir() string { return filepath.Join(filepath.Dir(o.SaveDir), "snapshot") }

func (o Options) checkpointDir() string { return filepath.Join(filepath.Dir(o.SaveDir), "checkpoint") }

// refuseSharedFiles returns an error if undefining a domain with these flags would delete files on shared
// storage. They may be the only ones that the VM's present host has.
func (c *Client) refuseSharedFiles(name string, drop lv.DomainUndefineFlagsValues) error {
	table, _ := os.ReadFile(filepath.Join(c.opts.ProcRoot, "self/mountinfo")) // Without it, nothing is known to be shared.
	mounts := fileid.ParseMounts(string(table))
	exports := mounts.Exports(os.DirFS(filepath.Join(c.opts.ProcRoot, "self/root")))
	for _, dir := range []struct {
		path    string
		hasFile func() bool
	}{
		{c.opts.ConfigDir, func() bool { return true }},
		{c.opts.snapshotDir(), func() bool { return drop&lv.DomainUndefineSnapshotsMetadata != 0 }},
		{c.opts.checkpointDir(), func() bool { return drop&lv.DomainUndefineCheckpointsMetadata != 0 }},
		{c.opts.SaveDir, func() bool { return c.mayHaveSavedImage(name) }},
	} {
		if place, shared := mounts.SharedPlace(dir.path); shared && dir.hasFile() {
			return fmt.Errorf("%s is on shared storage (%s), where another host may use the same files; move it to a local disk", dir.path, place.Point)
		}
		if export, found := mounts.ExportOf(dir.path, exports); found && dir.hasFile() {
			return fmt.Errorf("%s is in %s, which this host exports, so another host may use the same files; move it out of that export", dir.path, export)
		}
	}
	return nil
}

func (c *Client) mayHaveSavedImage(name string) bool {
	_, err := os.Lstat(filepath.Join(c.opts.SaveDir, name+".save"))
	return !errors.Is(err, fs.ErrNotExist)
}
