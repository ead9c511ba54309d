package fileid

import (
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// SharedPlace is where a path lies on a network or cluster file system.
type SharedPlace struct {
	// Point is the mount point on this host.
	Point string
	// Key is equal on hosts that use the same directory. It leaves out the server and the device, which
	// each host may name differently.
	Key string
}

// SharedPlace reports whether an absolute path leads onto a file system that other hosts can mount too. The root
// file system of a diskless host does not count, because each host has its own. Like Remote, it never touches
// a file system that can hang.
func (ms Mounts) SharedPlace(name string) (SharedPlace, bool) {
	resolved, holder := ms.holder(name)
	_, root := ms.holder("/")
	export := exportOf(holder)
	isRoot := holder.Device == root.Device && within(export, exportOf(root))
	if !sharedType(holder.Type) || isRoot {
		return SharedPlace{}, false
	}
	return SharedPlace{Point: holder.Point, Key: digest(path.Join(export, strings.TrimPrefix(resolved, holder.Point)))}, true
}

// holder returns a path without its symbolic links, and the mount that holds it.
func (ms Mounts) holder(name string) (string, mountinfo.Mount) {
	resolved, _, id := ms.Locate(name)
	if i := slices.IndexFunc(ms, func(m mountinfo.Mount) bool { return m.ID == id }); i >= 0 {
		return resolved, ms[i]
	}
	return resolved, mountinfo.Mount{}
}

// exportOf returns the directory that a mount shows, as a path on its server.
func exportOf(m mountinfo.Mount) string {
	_, export, _ := strings.Cut(m.Source, ":/")
	return path.Join("/", export, m.Root)
}

func within(name, dir string) bool {
	return dir == "/" || name == dir || strings.HasPrefix(name, dir+"/")
}
