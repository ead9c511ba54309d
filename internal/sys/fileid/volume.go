package fileid

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// onVolume reports whether a type of file system lies on a shared block device. Such file systems have no birth
// times, and two volumes of one size give their files the same inode numbers.
func onVolume(fs string) bool { return fs == "ocfs2" || fs == "gfs2" }

// volumeOf returns a digest of the UUID of the OCFS2 or GFS2 volume that holds a file, or "" if the kernel does not
// show one. Unlike the device, the UUID is the same on every host, however the host reaches the volume.
func volumeOf(fs, path string, st *unix.Statx_t) (string, error) {
	if fs == "gfs2" {
		return sysfs("/sys").gfs2Volume(st.Dev_major, st.Dev_minor), nil
	}
	var volume unix.Statfs_t
	if err := unix.Statfs(path, &volume); err != nil {
		return "", fmt.Errorf("identify the volume: %w", err)
	}
	// OCFS2 makes this ID from the UUID.
	return digest(fmt.Sprint(volume.Fsid.Val)), nil
}

// gfs2Volume reads sysfs, because only recent kernels make the ID in statfs from the UUID of a GFS2 volume.
func (sys sysfs) gfs2Volume(major, minor uint32) string {
	root := filepath.Join(string(sys), "fs/gfs2")
	volumes, _ := os.ReadDir(root) // Without them, the volume is unknown.
	for _, volume := range volumes {
		dir := filepath.Join(root, volume.Name())
		uuid := attribute(dir, "uuid")
		if uuid != "" && attribute(dir, "id") == fmt.Sprintf("%d:%d", major, minor) {
			return digest(uuid)
		}
	}
	return ""
}

// LacksVolume reports whether an identity is of a file on OCFS2 or GFS2, and does not say on which volume. It is
// the [Same] as the file with that inode number on every volume of its type.
func LacksVolume(id string) bool {
	f, _ := parseFile(id)
	return onVolume(f.fs) && f.handle == ""
}
