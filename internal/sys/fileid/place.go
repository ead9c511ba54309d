package fileid

import (
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// SharedPlace is where a path lies on a network or cluster file system.
type SharedPlace struct {
	// Point is the mount point on this host.
	Point string
	// Key is equal only on hosts that use the same directory of the same server. It is empty if the mount table
	// cannot tell. Different keys prove nothing, because a server can have several addresses.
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
	place := SharedPlace{Point: holder.Point}
	if server := serverOf(holder); server != "" {
		place.Key = digest(server + " " + path.Join(export, strings.TrimPrefix(resolved, holder.Point)))
	}
	return place, true
}

// TypeAt returns the type of the file system that holds an absolute path. Like Remote, it never touches a file system
// that can hang.
func (ms Mounts) TypeAt(name string) string {
	_, holder := ms.holder(name)
	return holder.Type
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
	_, export := splitSource(m)
	return path.Join("/", export, m.Root)
}

// splitSource returns a mount's server, and the export, share or volume on it. Other sources yield neither: a device
// or a virtiofs tag can have the same name on each host, and yet be that host's own.
func splitSource(m mountinfo.Mount) (server, export string) {
	if unc, isShare := strings.CutPrefix(m.Source, "//"); isShare {
		server, export, _ = strings.Cut(unc, "/")
		return server, export
	}
	switch m.Type {
	case "gfs2", "ocfs2", "virtiofs":
		return "", ""
	case "ceph":
		if _, rest, named := strings.Cut(m.Source, "@"); named { // USER@FSID.NAME=/PATH
			server, export, _ = strings.Cut(rest, "=")
			return server, export
		}
	case "fuse.glusterfs":
		if server, volume, found := strings.CutLast(m.Source, ":"); found { // The slash before the volume is optional.
			return server, volume
		}
	}
	if server, export, found := strings.Cut(m.Source, ":/"); found {
		return server, export
	}
	return "", ""
}

// serverOf names a mount's server in a way that means the same on every host, or returns "".
func serverOf(m mountinfo.Mount) string {
	server, _ := splitSource(m)
	var fileSystem string
	for _, option := range m.Options {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "addr": // NFS and CIFS show the address to which the server's name has led.
			server = value
		case "mds_namespace": // A Ceph cluster can have several file systems.
			fileSystem = value
		}
	}
	addr, _ := netip.ParseAddr(strings.Trim(server, "[]"))
	if server == "" || addr.IsLoopback() || strings.HasPrefix(server, "localhost") {
		return ""
	}
	return server + " " + fileSystem
}

func within(name, dir string) bool {
	return dir == "/" || name == dir || strings.HasPrefix(name, dir+"/")
}
