package hook

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
)

// A file of saved memory begins with savedMemoryMagic. The VM's UUID is near the start of the definition, which
// follows a short header.
const (
	savedMemoryMagic = "LibvirtQemudSave"
	savedMemoryHead  = 4 << 10
)

// MemorySavedAt looks among libvirt's open files, because libvirt does not tell a hook which file it restores.
func (h realHost) MemorySavedAt(ctx context.Context, id haven.VMID) time.Time {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	select {
	case at := <-inBackground(func() time.Time { return findSavedMemory(h.LibvirtPID, id) }):
		return at
	case <-ctx.Done():
		return time.Time{}
	}
}

// findSavedMemory returns the modification time of a VM's saved memory that libvirt has open, or the zero time.
func findSavedMemory(pid int, id haven.VMID) time.Time {
	for _, path := range openFiles(pid) {
		info, err := os.Stat(path)
		// Files in /proc, whose reads can block, have no size.
		if err == nil && info.Mode().IsRegular() && info.Size() > savedMemoryHead && isSavedMemory(path, info, id) {
			return info.ModTime()
		}
	}
	return time.Time{}
}

// openFiles returns the descriptors of a process and of its children. With --bypass-cache, a child reads the file.
// What cannot be listed is left out.
func openFiles(pid int) (paths []string) {
	processes := []string{strconv.Itoa(pid)}
	lists, _ := filepath.Glob(filepath.Join("/proc", processes[0], "task/*/children"))
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		processes = append(processes, strings.Fields(string(children))...)
	}
	for _, process := range processes {
		descriptors, _ := filepath.Glob(filepath.Join("/proc", process, "fd/*"))
		paths = append(paths, descriptors...)
	}
	return paths
}

// isSavedMemory reads a file as its owner if root may not, as on an NFS export with root_squash.
func isSavedMemory(path string, info fs.FileInfo, id haven.VMID) bool {
	head, err := readHead(path)
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && errors.Is(err, fs.ErrPermission) {
		head, err = readHeadAs(path, int(owner.Uid), int(owner.Gid))
	}
	return err == nil && bytes.HasPrefix(head, []byte(savedMemoryMagic)) && bytes.Contains(head, []byte("<uuid>"+id+"</uuid>"))
}

func readHead(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	head := make([]byte, savedMemoryHead)
	_, err = io.ReadFull(f, head)
	return head, err
}

// readHeadAs is readHead with the file permissions of another user. That user may not follow libvirt's descriptors,
// so it follows one of this process.
func readHeadAs(path string, uid, gid int) (head []byte, err error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Close(fd) }()
	err = <-inBackground(func() error {
		runtime.LockOSThread() // The thread stays locked, so no other goroutine gets its permissions.
		err := errors.Join(unix.Setfsgid(gid), unix.Setfsuid(uid))
		if err == nil {
			head, err = readHead("/proc/self/fd/" + strconv.Itoa(fd))
		}
		return err
	})
	return head, err
}
