package fileid

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Mirror names the mirror that this host's kernel keeps below a block device, or below the file system that holds
// a file: "DRBD" or "an MD mirror". It returns "" if there is none. When such a mirror splits, each host goes
// on with a copy of its own. Mirror blocks while the storage hangs.
func Mirror(path string) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_MNT_ID, &st); err != nil {
		return "", fmt.Errorf("stat %s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return sysfs("/sys").mirror(st.Rdev_major, st.Rdev_minor, true), nil
	}
	mounts, err := ReadMounts()
	if err != nil {
		return "", err
	}
	return sysfs("/sys").mirror(st.Dev_major, st.Dev_minor, sharedType(mounts.mountOf(&st).Type)), nil
}

// mirror looks for a mirror in the stack of a device. An MD mirror counts only if other hosts assemble it too.
// Below a local file system that this host exports, there is just one view of it.
func (sys sysfs) mirror(major, minor uint32, onEveryHost bool) string {
	layer := []string{fmt.Sprintf("%s/dev/block/%d:%d", sys, major, minor)}
	for range maxLayers {
		var below []string
		for _, link := range layer {
			dir, err := filepath.EvalSymlinks(link)
			if err != nil { // A network file system has no device.
				continue
			}
			level := attribute(dir, "md/level")
			switch {
			case strings.HasPrefix(filepath.Base(dir), "drbd"):
				return "DRBD"
			case onEveryHost && (level == "raid1" || level == "raid10"):
				return "an MD mirror"
			case attribute(dir, "partition") != "":
				below = append(below, filepath.Dir(dir))
			}
			members, _ := os.ReadDir(filepath.Join(dir, "slaves")) // A partition has no such directory.
			for _, m := range members {
				below = append(below, filepath.Join(dir, "slaves", m.Name()))
			}
		}
		layer = below
	}
	return ""
}
