package mountpoint

import (
	"encoding/xml"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// enoughRetryMinutes is the least that mount.nfs must try for. Its default is 2.
const enoughRetryMinutes = 24 * 60

// Fragile is a network mount that stays unmounted if the host boots before its server.
type Fragile struct {
	Point string `json:"point"`
	NFS   bool   `json:"nfs,omitempty"`
	// AtBoot is set if the host tries to mount it at boot, and gives up. Otherwise nothing is known to mount it.
	AtBoot bool `json:"at_boot,omitempty"`
}

// FindFragile lists the present network mounts that would not keep trying. It blocks while a local disk hangs.
func FindFragile(root fs.FS) (all []Fragile) {
	mounts := readMounts(root)
	entries, pools := readEntries(root, mounts), poolDirs(root)
	for _, m := range mounts {
		if !hasServer(m.Type) || slices.Contains(pools, m.Point) {
			continue
		}
		var e entry
		if i := slices.IndexFunc(entries, func(e entry) bool { return e.point == m.Point }); i >= 0 {
			e = entries[i]
		} else if slices.ContainsFunc(mounts, func(parent mountinfo.Mount) bool { return mountsOnAccess(parent, m) }) {
			continue
		}
		found := Fragile{Point: m.Point, NFS: isNFS(m.Type), AtBoot: e.atBoot}
		if !e.keepsTrying(m.Type) && !slices.Contains(all, found) {
			all = append(all, found)
		}
	}
	return all
}

// keepsTrying reports whether neither systemd nor the mount program gives up. An automount tries at each access.
func (e entry) keepsTrying(fsType string) bool {
	minutes, _ := strconv.Atoi(e.retry) // mount.nfs ignores a bad value too.
	unlimited := e.timeout == "infinity" || e.timeout == "0"
	return e.automount || (e.atBoot && isNFS(fsType) && unlimited && minutes >= enoughRetryMinutes)
}

func hasServer(fsType string) bool {
	return isNFS(fsType) || slices.Contains([]string{"ceph", "cifs", "smb3", "fuse.ceph", "fuse.ceph-fuse", "fuse.glusterfs"}, fsType)
}

// mountsOnAccess reports whether m comes with parent, which is an automount or an NFS export that has others below it.
func mountsOnAccess(parent, m mountinfo.Mount) bool {
	return within(m.Point, parent.Point) && (parent.Type == "autofs" || (isNFS(parent.Type) && parent.Point != m.Point))
}

// poolDirs returns the mount points of libvirt's netfs pools. Each attempt to start a VM starts its pools.
func poolDirs(root fs.FS) (dirs []string) {
	files, _ := fs.Glob(root, "etc/libvirt/storage/*.xml") // The pattern is valid.
	for _, file := range files {
		var pool struct {
			Type string `xml:"type,attr"`
			Path string `xml:"target>path"`
		}
		if xml.Unmarshal([]byte(readText(root, file)), &pool) == nil && pool.Type == "netfs" {
			dirs = append(dirs, filepath.Clean(pool.Path))
		}
	}
	return dirs
}
