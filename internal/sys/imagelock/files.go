// Package imagelock uses the file locks of QEMU and libvirt to keep a running VM's access to its
// images on shared storage.
//
// When a VM stops or QEMU fails to start, libvirt gives the VM's images to root, even if a VM on
// another host uses them. An NFS server checks the owner at each request, so that VM then gets
// I/O errors. See docs/dev/restart.md.
package imagelock

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// The bytes of an image that are locked.
const (
	// libvirt locks this byte of all files of a VM before it changes the owner of any. After
	// 10 000 attempts, a millisecond apart, it logs a warning and changes none.
	metadataByte = 1
	// QEMU locks the first byte while it may write, and the second while nobody else may.
	writingByte, noWritersByte = 101, 201
)

// metadataWait bounds the wait for a libvirtd that is changing an owner right now.
const metadataWait = 2 * time.Second

// testsAtOnce is how many images InUse tests concurrently. Each takes several requests to the storage.
const testsAtOnce = 64

// Files works on the images in the calling process, and blocks while their storage hangs.
type Files struct {
	// Root is put before each path.
	Root string

	sharedDir string // In tests, this local directory counts as shared storage.
}

// image is an open file, and the owner that it had when it was opened.
type image struct {
	*os.File
	uid, gid int
}

// local reports whether a path is known to be on storage that no other host has.
func (f Files) local(path string) bool {
	_, local, _ := blockio.FileSystem(f.Root + path) // An error leaves it false.
	return local && filepath.Dir(path) != f.sharedDir
}

// openAtRisk opens a file on shared storage that does not belong to root. It returns nil for any
// other path, and for a file that root cannot open, because libvirt cannot change its owner either.
func (f Files) openAtRisk(path string, flag int) (*image, error) {
	img, err := f.openShared(path, flag)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return nil, nil
	}
	return img, err
}

func (f Files) openShared(path string, flag int) (*image, error) {
	info, err := os.Stat(f.Root + path)
	if err != nil || !info.Mode().IsRegular() || f.local(path) {
		return nil, err
	}
	file, err := os.OpenFile(f.Root+path, flag, 0)
	if err != nil {
		return nil, err
	}
	uid, gid, err := owner(file) // Opening it has refreshed an NFS client's cache.
	if err != nil || (uid == 0 && gid == 0) {
		return nil, errors.Join(err, file.Close())
	}
	return &image{file, uid, gid}, nil
}

func owner(file *os.File) (uid, gid int, err error) {
	var st unix.Stat_t
	err = unix.Fstat(int(file.Fd()), &st)
	return int(st.Uid), int(st.Gid), err
}

// InUse returns the first image on shared storage whose locks would make QEMU refuse a writer, or
// "". It takes no lock, and passes over images that it cannot test or that belong to root.
func (f Files) InUse(_ context.Context, paths []string) (string, error) {
	for batch := range slices.Chunk(paths, testsAtOnce) {
		used := make([]chan bool, len(batch))
		for i, path := range batch {
			used[i] = make(chan bool, 1)
			go func() { used[i] <- f.inUse(path) }() // One that hangs ends with the process.
		}
		for i, path := range batch {
			if <-used[i] {
				return path, nil
			}
		}
	}
	return "", nil
}

func (f Files) inUse(path string) bool {
	img, _ := f.openAtRisk(path, os.O_RDONLY) // libvirt will report what is wrong with it.
	if img == nil {
		return false
	}
	defer func() { _ = img.Close() }() // Nothing was written.
	return img.locked(writingByte) || img.locked(noWritersByte)
}

func (img *image) locked(offset int64) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: offset, Len: 1}
	return unix.FcntlFlock(img.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// KeepOwners keeps libvirt from changing the owners of a VM's files until release is called, if
// any of them is on shared storage. With remember_owner = 0 libvirt ignores the lock, and release
// gives the files back to their owners.
func (f Files) KeepOwners(ctx context.Context, paths []string) (release func() error, err error) {
	var held []*image
	closeAll := func() {
		for _, img := range held {
			_ = img.Close() // Nothing was written.
		}
	}
	for _, path := range paths {
		img, err := f.openAtRisk(path, os.O_RDWR)
		if img != nil {
			held = append(held, img)
			err = img.lockMetadata(ctx)
		}
		if err != nil {
			closeAll()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
	}
	return func() (err error) {
		defer closeAll()
		for _, img := range held {
			err = errors.Join(err, img.restoreOwner())
		}
		if len(held) > 0 {
			f.forgetLocalUsers(paths)
		}
		return err
	}, nil
}

// lockMetadata takes a read lock, so that copies on several hosts can be destroyed at once.
func (img *image) lockMetadata(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, metadataWait)
	defer cancel()
	for {
		err := unix.FcntlFlock(img.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: metadataByte, Len: 1})
		switch {
		case errors.Is(err, unix.ENOLCK), errors.Is(err, errors.ErrUnsupported):
			return nil // libvirt gets no lock on this storage either.
		case !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EACCES):
			return err
		}
		if !sleep.For(ctx, 10*time.Millisecond) {
			return errors.New("another process has locked it")
		}
	}
}

// restoreOwner undoes libvirt's change to root, and no other change.
func (img *image) restoreOwner() error {
	uid, gid, err := owner(img.File)
	if err == nil && uid == 0 && gid == 0 {
		err = img.Chown(img.uid, img.gid)
	}
	if err != nil {
		return fmt.Errorf("make sure that %s still belongs to %d:%d: %w", img.Name(), img.uid, img.gid, err)
	}
	return nil
}

// forgetLocalUsers resets libvirt's count of the VMs that use each local file, such as the UEFI
// variables. The lock kept libvirt from lowering it, and libvirt refuses to give a file that is
// in use the new SELinux label of the next start.
func (f Files) forgetLocalUsers(paths []string) {
	for _, path := range paths {
		if f.local(path) {
			_ = unix.Removexattr(f.Root+path, selinuxUsersAttr) // It exists only with SELinux.
		}
	}
}

const selinuxUsersAttr = "trusted.libvirt.security.ref_selinux"
