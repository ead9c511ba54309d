package fileid

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// Mounts is this process's mount table. Reading it touches no file system.
type Mounts []mountinfo.Mount

// ReadMounts reads the mount table.
func ReadMounts() (Mounts, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	return ParseMounts(string(text)), nil
}

// ParseMounts parses a mount table in the format of /proc/self/mountinfo.
func ParseMounts(text string) Mounts {
	return mountinfo.Parse(text)
}

// mountOf returns the mount that holds a file, or the zero value. Kernels before 5.8 report no
// mount ID.
func (ms Mounts) mountOf(st *unix.Statx_t) mountinfo.Mount {
	id, device := strconv.FormatUint(st.Mnt_id, 10), fmt.Sprintf("%d:%d", st.Dev_major, st.Dev_minor)
	for _, m := range ms {
		if (st.Mask&unix.STATX_MNT_ID != 0 && m.ID == id) || m.Device == device {
			return m
		}
	}
	return mountinfo.Mount{}
}

// Remote reports whether an absolute path leads into a file system that can hang with a
// server or a cluster. It follows symbolic links up to the first such file system and
// never touches that one, so the agent may call it. The path need not exist.
func (ms Mounts) Remote(path string) bool {
	_, remote := ms.resolve(path)
	return remote
}

// Locate follows the symbolic links of an absolute path as far as Remote does. It returns the
// resulting path, and the mount point and ID of the mount that holds it.
func (ms Mounts) Locate(path string) (resolved, point, id string) {
	resolved, _ = ms.resolve(path)
	for _, m := range ms { // The last mount hides the others.
		rest, below := strings.CutPrefix(resolved, m.Point)
		if below && (rest == "" || rest[0] == '/' || m.Point == "/") && len(m.Point) >= len(point) {
			point, id = m.Point, m.ID
		}
	}
	return resolved, point, id
}

func (ms Mounts) resolve(path string) (resolved string, remote bool) {
	const maxLinks = 40 // as the kernel
	at, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0 && links < maxLinks; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		if next != "/" && ms.remoteAt(next) {
			return filepath.Join(next, filepath.Join(rest...)), true
		}
		target, err := os.Readlink(next)
		if err != nil {
			at = next
			continue
		}
		if links++; filepath.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return filepath.Join(at, filepath.Join(rest...)), false
}

func (ms Mounts) remoteAt(point string) bool {
	for _, m := range slices.Backward(ms) { // The last mount hides the others.
		if m.Point == point {
			return sharedType(m.Type) || m.Type == "autofs"
		}
	}
	return false
}

// sharedType reports whether hosts share file systems of a type and see the same inode
// numbers in them. Every other type counts as local, such as ZFS or mergerfs.
func sharedType(fs string) bool {
	switch fs {
	case "nfs", "nfs4", "ceph", "gfs2", "ocfs2", "cifs", "smb3", "lustre", "gpfs", "beegfs", "virtiofs",
		"fuse.glusterfs", "fuse.ceph", "fuse.ceph-fuse", "fuse.mfs", "fuse.moosefs", "fuse.lizardfs", "fuse.saunafs",
		"fuse.juicefs", "fuse.quobyte":
		return true
	}
	return false
}
