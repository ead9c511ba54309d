package revision

import (
	"context"
	"path"
	"slices"

	"github.com/haven-ha/haven"
)

// revisedWrites lists the writable disks of a revised definition. A disk that the VM had before keeps
// the identity from the VM's own host, because this host may have another file at its path.
func (h Host) revisedWrites(ctx context.Context, xml []byte, before []haven.WritableDisk) ([]haven.WritableDisk, error) {
	now, err := h.WritableDisks(ctx, xml)
	if err != nil {
		return nil, err
	}
	named := func(list []haven.WritableDisk, name string) int {
		return slices.IndexFunc(list, func(d haven.WritableDisk) bool { return d.Name == name })
	}
	var all []haven.WritableDisk
	for _, disk := range before {
		// The name of a network disk lacks its servers, which may have been edited.
		if i := named(now, disk.Name); i >= 0 && path.IsAbs(disk.Name) {
			disk.Shareable = now[i].Shareable
			all = append(all, disk)
		}
	}
	return append(all, slices.DeleteFunc(now, func(d haven.WritableDisk) bool { return named(all, d.Name) >= 0 })...), nil
}
