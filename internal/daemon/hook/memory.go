package hook

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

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
		if err == nil && info.Mode().IsRegular() && info.Size() > savedMemoryHead && isSavedMemory(path, id) {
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

func isSavedMemory(path string, id haven.VMID) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	head := make([]byte, savedMemoryHead)
	if _, err := io.ReadFull(f, head); err != nil {
		return false
	}
	return bytes.HasPrefix(head, []byte(savedMemoryMagic)) && bytes.Contains(head, []byte("<uuid>"+id+"</uuid>"))
}
