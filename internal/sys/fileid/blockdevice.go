package fileid

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// BlockDevice is what one host's kernel knows about a block device, besides its identity.
type BlockDevice struct {
	// Bytes is the size that the kernel last read. A LUN that was grown keeps its old size until a rescan.
	Bytes uint64
	// Local is set if no other host can write to the device. It is false if that is not known.
	Local bool
}

// ReadBlockDevice describes the block device at an absolute path, or returns zero if there is none. It sends
// no request to the device and touches no shared file system, so the agent may call it.
func ReadBlockDevice(path string) BlockDevice {
	mounts, err := ReadMounts()
	if err != nil {
		return BlockDevice{}
	}
	path, remote := mounts.resolve(path)
	var st unix.Stat_t
	if remote || unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return BlockDevice{}
	}
	return blockDeviceAt(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev)))
}

// blockDeviceAt reads a device's directory in sysfs.
func blockDeviceAt(dir string) BlockDevice {
	const sectorBytes = 512 // in sysfs, whatever the device's own sector size is
	sectors, _ := strconv.ParseUint(attribute(dir, "size"), 10, 54)
	return BlockDevice{Bytes: sectors * sectorBytes, Local: localDevice(dir, 0)}
}

// localDisk matches the sysfs paths of ZFS volumes, disks in memory and SATA disks, and of their partitions.
// SAS and NVMe disks can have a second port for another host.
var localDisk = regexp.MustCompile(`/block/(zd|ram|zram)[0-9]+(/|$)|/ata[0-9]+/host[0-9]+/`)

// localDevice reports whether a device is a local disk, or is built only from local disks. DRBD is not: it
// sends each write to the other host.
func localDevice(link string, depth int) bool {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || depth > maxLayers {
		return false
	}
	if attribute(dir, "partition") != "" {
		return localDevice(filepath.Dir(dir), depth+1)
	}
	if name := filepath.Base(dir); !strings.HasPrefix(name, "dm-") && !strings.HasPrefix(name, "md") {
		return localDisk.MatchString(dir)
	}
	members, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	for _, m := range members {
		if !localDevice(filepath.Join(dir, "slaves", m.Name()), depth+1) {
			return false
		}
	}
	return len(members) > 0
}
