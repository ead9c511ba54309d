package blockio

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Attr holds a file's attributes. Two equal readings mean that the file was not written in between,
// within the limits of the storage's clock and caches.
type Attr struct {
	Dev    uint64 `json:"dev"`
	Ino    uint64 `json:"ino"`
	Size   uint64 `json:"size"`
	Blocks uint64 `json:"blocks"`
	// MTime and CTime are the storage's own times, in nanoseconds since 1970.
	// They are compared with one another only, never with a clock of this host.
	MTime int64 `json:"mtime_ns"`
	CTime int64 `json:"ctime_ns"`
	// Regular is set for a regular file. Writes to a block device do not update these times.
	Regular bool `json:"regular"`
	// Owner is the ID of its user, or 0 if the file system does not say.
	Owner uint32 `json:"uid,omitempty"`
	// FileSystem is the type of the file system. Shared is set if several hosts can mount that type, and
	// false if it is unknown.
	FileSystem string `json:"fs"`
	Shared     bool   `json:"shared"`
}

// SameFile says whether two readings are of one file.
func (a Attr) SameFile(b Attr) bool { return a.Dev == b.Dev && a.Ino == b.Ino }

// Stat reads a file's attributes from the storage, bypassing the kernel's attribute cache. Like
// libvirt it follows symbolic links, and it does not open the file. A file system that caches on its
// server or in user space may still return old values.
func Stat(path string) (Attr, error) {
	attr, err := StatFile(path)
	if err != nil {
		return Attr{}, err
	}
	name, local, err := FileSystem(path)
	if err != nil {
		return Attr{}, err
	}
	attr.FileSystem, attr.Shared = name, !local && shared(name)
	return attr, nil
}

// StatFile is Stat without FileSystem and Shared, which cost a second request to the storage.
func StatFile(path string) (Attr, error) {
	var st unix.Statx_t
	const want = unix.STATX_TYPE | unix.STATX_INO | unix.STATX_SIZE | unix.STATX_BLOCKS | unix.STATX_MTIME | unix.STATX_CTIME
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, want|unix.STATX_UID, &st); err != nil {
		return Attr{}, fmt.Errorf("stat %s: %w", path, err)
	}
	if st.Mask&want != want {
		return Attr{}, fmt.Errorf("stat %s: the file system returned only attributes 0x%x of 0x%x", path, st.Mask, want)
	}
	return Attr{
		Dev: unix.Mkdev(st.Dev_major, st.Dev_minor), Ino: st.Ino, Size: st.Size, Blocks: st.Blocks, Owner: st.Uid,
		MTime: st.Mtime.Sec*1e9 + int64(st.Mtime.Nsec), CTime: st.Ctime.Sec*1e9 + int64(st.Ctime.Nsec),
		Regular: st.Mode&unix.S_IFMT == unix.S_IFREG,
	}, nil
}

// shared says whether a kind of file system is known to be mounted by several
// hosts at a time.
func shared(name string) bool {
	switch name {
	case "nfs", "ceph", "fuse", "ocfs2", "gfs2", "cifs", "smb2", "lustre", "gpfs":
		return true
	}
	return false
}
