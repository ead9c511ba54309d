package vmneeds

import (
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// ServedDisk is a writable disk that QEMU itself opens on an NBD or iSCSI server.
type ServedDisk struct {
	// Name is its [haven.WritableDisk.Name].
	Name string
	// Servers are names or addresses, as the definition has them.
	Servers []string
}

// IsServedDisk reports whether ServedDisks may list a disk.
func IsServedDisk(disk haven.WritableDisk) bool {
	return strings.HasPrefix(disk.Name, "nbd:") || strings.HasPrefix(disk.Name, "iscsi:")
}

// ServedDisks lists the writable NBD and iSCSI disks of a definition, except those behind a Unix socket.
func ServedDisks(xml []byte) (all []ServedDisk, err error) {
	_, err = writableDisks(xml, func(s *libvirtxml.DomainDiskSource) ([]haven.WritableDisk, error) {
		if s.Network == nil {
			return nil, nil
		}
		var servers []string
		for _, h := range s.Network.Hosts {
			if h.Name != "" {
				servers = append(servers, h.Name)
			}
		}
		if disk := networkDisk(s.Network); IsServedDisk(disk) && len(servers) > 0 {
			all = append(all, ServedDisk{Name: disk.Name, Servers: servers})
		}
		return nil, nil
	})
	return all, err
}
