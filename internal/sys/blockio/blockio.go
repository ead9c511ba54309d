// Package blockio reads and writes small, aligned blocks of files and block devices. It bypasses the
// page cache, so that a reader sees what other hosts have written.
//
// Every call can block uninterruptibly while the storage hangs, so it should run in a child process
// that can be abandoned.
package blockio

import (
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Align is the alignment in bytes of buffers, lengths and offsets. It covers
// every sector size in use (512 and 4096).
const Align = 4096

// ErrNotPlain is returned for a path that is neither a regular file nor a block device. Reading a FIFO
// or a terminal could block indefinitely.
var ErrNotPlain = errors.New("neither a regular file nor a block device")

// Buffer returns n zero bytes that start at a multiple of Align.
func Buffer(n int) []byte {
	b := make([]byte, n+Align)
	off := int(uintptr(unsafe.Pointer(&b[0])) % Align)
	if off != 0 {
		off = Align - off
	}
	return b[off : off+n : off+n]
}

// Mode says what a file is opened for.
type Mode int

// The modes.
const (
	Read   Mode = iota // read only
	Write              // read and write
	Create             // read and write; created if it is missing
)

// File is an open regular file or block device. It is not safe for concurrent use.
type File struct {
	f      *os.File
	direct bool
}

// Open opens a file for direct I/O. If the file system refuses that, it falls back to buffered I/O
// with synchronous writes. For writing, the last element of path must not be a symbolic link.
func Open(path string, mode Mode) (*File, error) {
	// O_NONBLOCK makes the open of a FIFO return, so that it can be refused; it
	// means nothing for files and block devices.
	flags := unix.O_CLOEXEC | unix.O_NONBLOCK | unix.O_DSYNC
	switch mode {
	case Read:
		flags |= os.O_RDONLY
	case Write:
		flags |= os.O_RDWR | unix.O_NOFOLLOW
	case Create:
		flags |= os.O_RDWR | os.O_CREATE | unix.O_NOFOLLOW
	}
	direct := true
	f, err := os.OpenFile(path, flags|unix.O_DIRECT, 0o600)
	if errors.Is(err, unix.EINVAL) {
		direct = false
		f, err = os.OpenFile(path, flags, 0o600)
	}
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	device := st.Mode()&os.ModeDevice != 0 && st.Mode()&os.ModeCharDevice == 0
	if !device && !st.Mode().IsRegular() {
		_ = f.Close()
		return nil, fmt.Errorf("open %s: %w", path, ErrNotPlain)
	}
	return &File{f: f, direct: direct}, nil
}

// Direct reports whether the page cache is bypassed. It can become false at the first transfer,
// because some file systems accept O_DIRECT and then reject the I/O.
func (f *File) Direct() bool { return f.direct }

// ReadAt fills p from off, and returns fewer bytes than len(p), without an
// error, only at the end of the file.
func (f *File) ReadAt(p []byte, off int64) (int, error) {
	if err := checkAlignment(p, off); err != nil {
		return 0, err
	}
	if !f.direct {
		f.dropCache(off, int64(len(p)))
	}
	n, err := f.f.ReadAt(p, off)
	if errors.Is(err, unix.EINVAL) && f.direct {
		if err := f.buffered(); err != nil {
			return 0, err
		}
		f.dropCache(off, int64(len(p)))
		n, err = f.f.ReadAt(p, off)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// WriteAt writes all of p at off, and returns once the storage has acknowledged it.
func (f *File) WriteAt(p []byte, off int64) error {
	if err := checkAlignment(p, off); err != nil {
		return err
	}
	_, err := f.f.WriteAt(p, off)
	if errors.Is(err, unix.EINVAL) && f.direct {
		if err := f.buffered(); err != nil {
			return err
		}
		_, err = f.f.WriteAt(p, off)
	}
	return err
}

// Reserve allocates the first size bytes of a file without changing its data, if the file system can.
func (f *File) Reserve(size int64) error {
	err := f.control(func(fd int) error { return unix.Fallocate(fd, 0, 0, size) })
	return ignoreErrors(err, unix.EOPNOTSUPP, unix.ENOSYS, unix.EINVAL)
}

// Size returns the size of a regular file in bytes; it is 0 for a device.
func (f *File) Size() (int64, error) {
	st, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Is reports whether path still names the open file. Other hosts no longer read a file that was
// deleted, replaced or mounted over.
func (f *File) Is(path string) bool {
	here, err := f.f.Stat()
	if err != nil {
		return false
	}
	there, err := os.Lstat(path)
	return err == nil && os.SameFile(here, there)
}

// Close closes the file. There is nothing to flush, because all writes are synchronous.
func (f *File) Close() error { return f.f.Close() }

// FileSystem returns the type of the file system that holds path, and whether only one host can mount
// that type. An unknown type is returned as its magic number in hex.
func FileSystem(path string) (name string, local bool, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return "", false, fmt.Errorf("statfs %s: %w", path, err)
	}
	name, local = fileSystemOf(&st)
	return name, local, nil
}

func fileSystemOf(st *unix.Statfs_t) (name string, local bool) {
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC:
		return "ext4", true
	case unix.XFS_SUPER_MAGIC:
		return "xfs", true
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs", true
	case unix.TMPFS_MAGIC:
		return "tmpfs", true
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "overlay", true
	case unix.NFS_SUPER_MAGIC:
		return "nfs", false
	case unix.CEPH_SUPER_MAGIC:
		return "ceph", false
	case unix.FUSE_SUPER_MAGIC:
		return "fuse", false
	case unix.OCFS2_SUPER_MAGIC:
		return "ocfs2", false
	case 0x01161970:
		return "gfs2", false
	case unix.CIFS_SUPER_MAGIC:
		return "cifs", false
	case unix.SMB2_SUPER_MAGIC:
		return "smb2", false
	case 0x0bd00bd0:
		return "lustre", false
	case 0x47504653:
		return "gpfs", false
	}
	return fmt.Sprintf("0x%x", uint32(st.Type)), false
}

func checkAlignment(p []byte, off int64) error {
	if len(p) == 0 || len(p)%Align != 0 || off%Align != 0 || uintptr(unsafe.Pointer(&p[0]))%Align != 0 {
		return fmt.Errorf("transfer of %d bytes at %d is not aligned to %d", len(p), off, Align)
	}
	return nil
}

// buffered turns direct I/O off.
func (f *File) buffered() error {
	f.direct = false
	err := f.control(func(fd int) error {
		fl, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err != nil {
			return err
		}
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, fl&^unix.O_DIRECT)
		return err
	})
	if err != nil {
		return fmt.Errorf("turn off direct I/O: %w", err)
	}
	return nil
}

// dropCache asks the kernel to evict a range from the page cache. If that fails, the file system's
// usual caching applies.
func (f *File) dropCache(off, n int64) {
	_ = f.control(func(fd int) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) })
}

func (f *File) control(fn func(fd int) error) error { return controlFile(f.f, fn) }
