package vms

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// AsideFilesFunc lists the files that this host has set aside.
type AsideFilesFunc func() ([]libvirt.AsideFile, error)

const (
	cleanAsideEvery = time.Hour
	// While a VM exists, its latest asideFilesKept files of each kind stay, and the others for keepAsideFor.
	asideFilesKept = 10
	keepAsideFor   = 30 * 24 * time.Hour
)

// missingVMs is the content of set-aside.json. It says since when each VM that has files set aside has seemed deleted.
// If it is lost, those files are only kept longer.
type missingVMs struct {
	Version int                      `json:"version"`
	Since   map[haven.VMID]time.Time `json:"missing_since"`
}

const missingVMsVersion = 1

// RunAsideCleanup deletes the files that were set aside and have expired, until ctx ends.
func (df *Definitions) RunAsideCleanup(ctx context.Context) {
	for df.d.AsideFiles != nil && sleep.For(ctx, cleanAsideEvery) {
		inv, _, _, _ := df.d.Inventory.Get()
		if err := df.cleanAside(ctx, inv, time.Now()); err != nil && ctx.Err() == nil {
			df.d.Log.Info("cannot clean up the files that were set aside; trying again in an hour", "error", err)
		}
	}
}

// cleanAside deletes the expired files. It deletes nothing unless both libvirt and the master say which VMs exist.
func (df *Definitions) cleanAside(ctx context.Context, inv haven.Inventory, now time.Time) error {
	files, err := df.d.AsideFiles()
	if err != nil || !inv.Complete {
		return err
	}
	usedAt := map[haven.VMID]time.Time{}
	for _, f := range files {
		if !f.Modified.Before(usedAt[f.VM]) {
			usedAt[f.VM] = f.Modified
		}
	}
	owners, err := df.d.ownersOf(ctx, inv, slices.Sorted(maps.Keys(usedAt)))
	if err != nil {
		return err
	}
	maps.DeleteFunc(usedAt, func(id haven.VMID, _ time.Time) bool { return owners[id] != "" })
	expired, saveErr := df.dateMissingVMs(usedAt, now)
	errs := []error{saveErr}
	for _, path := range expiredFiles(files, expired, now) {
		err := os.RemoveAll(path)
		if err == nil {
			df.d.Log.Info("deleted an expired file that was set aside", "file", path)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// dateMissingVMs saves since when the VMs in usedAt have been missing, and returns those that have expired. usedAt has
// the time of each one's latest file.
func (df *Definitions) dateMissingVMs(usedAt map[haven.VMID]time.Time, now time.Time) (map[haven.VMID]bool, error) {
	path := SetAsideDir(df.d.Config.Current()) + ".json"
	saved, _ := atomicfile.ReadVersioned[missingVMs](path, missingVMsVersion) // A damaged file is replaced.
	since := map[haven.VMID]time.Time{}
	var deleted []recovery.DeletedVM
	for id, at := range usedAt {
		since[id] = saved.Since[id]
		if since[id].Before(at) { // It is new in the list, or was here again in the meantime.
			since[id] = now
		}
		deleted = append(deleted, recovery.DeletedVM{ID: id, MissingSince: since[id], UsedAt: at})
	}
	expired := map[haven.VMID]bool{}
	for _, id := range recovery.ExpiredVMs(deleted, now) {
		expired[id] = true
	}
	if maps.EqualFunc(since, saved.Since, time.Time.Equal) {
		return expired, nil
	}
	return expired, atomicfile.WriteJSON(path, missingVMs{missingVMsVersion, since})
}

// expiredFiles returns all files of the expired VMs, and the surplus ones of the others. It sorts files.
func expiredFiles(files []libvirt.AsideFile, expiredVMs map[haven.VMID]bool, now time.Time) (paths []string) {
	type series struct {
		vm   haven.VMID
		kind string
	}
	slices.SortFunc(files, func(a, b libvirt.AsideFile) int {
		return cmp.Or(b.Modified.Compare(a.Modified), cmp.Compare(a.Path, b.Path))
	})
	newer := map[series]int{}
	for _, f := range files {
		key := series{f.VM, f.Kind}
		surplus := newer[key] >= asideFilesKept && now.Sub(f.Modified) >= keepAsideFor
		if surplus || expiredVMs[f.VM] {
			paths = append(paths, f.Path)
		}
		newer[key]++
	}
	return paths
}
