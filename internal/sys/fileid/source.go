package fileid

import (
	"strings"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// sourceOf returns a digest of the server or volume in a mount's source, for the file systems that give only inode
// numbers. It returns "" for all others.
func sourceOf(m mountinfo.Mount) string {
	switch m.Type {
	case "fuse.mfs", "fuse.moosefs", "fuse.lizardfs", "fuse.saunafs":
		master, _, _ := strings.Cut(strings.TrimPrefix(m.Source, "mfs#"), "/") // A subdirectory may follow.
		return digest(master)
	case "fuse.juicefs":
		return digest(m.Source)
	}
	return ""
}

// SourcesDiffer reports whether two identities have only inode numbers, and come from mounts of differently named
// servers. That alone does not make them different files, because a server can have several names.
func SourcesDiffer(a, b string) bool {
	fa, _ := parseFile(a)
	fb, _ := parseFile(b)
	return differ(fa.source, fb.source) && !fa.confirms(fb)
}
