package vmneeds

import (
	"encoding/xml"
	"os"
	"path"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// poolStateDir is where libvirt describes its active storage pools.
const poolStateDir = "/run/libvirt/storage"

// WritableDisksByName lists the disks to which a VM writes, without asking libvirt or the storage. It assumes
// that each path names the same file on every host.
func WritableDisksByName(definition []byte) ([]haven.WritableDisk, error) {
	return writableDisksByName(definition, poolStateDir)
}

func writableDisksByName(definition []byte, pools string) ([]haven.WritableDisk, error) {
	return writableDisks(definition, func(s *libvirtxml.DomainDiskSource) ([]haven.WritableDisk, error) {
		switch {
		case s.Slices != nil: // Other VMs may use other parts of the image.
			return nil, nil
		case s.Block != nil:
			return diskAtPath(s.Block.Dev), nil
		case s.Volume != nil:
			return volumeByName(libvirt.Volume{Pool: s.Volume.Pool, Name: s.Volume.Volume}, pools), nil
		case s.Network != nil && s.Network.Snapshot == nil:
			return []haven.WritableDisk{networkDisk(s.Network)}, nil
		}
		return fileByPath(s), nil
	})
}

func diskAtPath(name string) []haven.WritableDisk {
	name = path.Clean(domxml.AbsolutePath(name))
	return []haven.WritableDisk{{Name: name, ID: diskid.Remote(name)}}
}

// volumeByName returns nil if the pool is not active, or if only libvirt knows the volume's path.
func volumeByName(v libvirt.Volume, pools string) []haven.WritableDisk {
	var state struct {
		Pool libvirtxml.StoragePool `xml:"pool"`
	}
	text, err := os.ReadFile(filepath.Join(pools, v.Pool+".xml"))
	if err != nil || xml.Unmarshal(text, &state) != nil {
		return nil
	}
	pool := state.Pool
	if source := networkVolume(pool, v.Name); source != nil {
		return []haven.WritableDisk{networkDisk(source)}
	}
	if pool.Target == nil || pool.Type == "scsi" {
		return nil
	}
	return diskAtPath(path.Join(pool.Target.Path, v.Name))
}
