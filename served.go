package haven

import (
	"slices"
	"strings"
)

// ServedStorage is the storage that a hypervisor serves to other hosts, and that therefore fails with it.
type ServedStorage struct {
	// Stores are the names of heartbeat stores.
	Stores []string
	// Paths are the mount points and block devices that hold disks of VMs, as the other hosts name them, and the names
	// of network disks.
	Paths []string
}

// Holds reports whether the disk at a path is on that storage.
func (s ServedStorage) Holds(disk string) bool {
	return slices.ContainsFunc(s.Paths, func(path string) bool { return strings.HasPrefix(disk+"/", path+"/") })
}
