package sim

import (
	"context"

	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
)

// Locate returns each disk's datastore, or the disk itself if it is a block device.
func (f files) Locate(_ context.Context, disks []storagewatch.Disk) (places []storagewatch.Location, _ error) {
	for _, disk := range disks {
		place := storagewatch.Location{Path: disk.Path, Name: disk.Path}
		if d := f.l.h.c.datastoreAt(disk.Path); !d.Block && !d.mounted(f.l.h) {
			place.Storage = storagewatch.Storage{Name: "/", Mount: "0"}
		} else if !d.Block {
			place.Storage = storagewatch.Storage{Name: d.dir, Mount: "1"}
		}
		places = append(places, place)
	}
	return places, nil
}

// Probe tests a disk's datastore.
func (f files) Probe(ctx context.Context, disk storagewatch.Disk) (storagewatch.Space, error) {
	return f.l.h.Machine.StorageSpace(), f.open(ctx, disk.Path, disk.Write)
}
