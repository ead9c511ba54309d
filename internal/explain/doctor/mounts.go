package doctor

import (
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// MountOf finds the mount that holds a path, in the text of /proc/self/mountinfo. It does not access
// the path, because the mount may hang. A later mount hides an earlier one on the same point.
func MountOf(table, file string) (Mount, bool) {
	var found Mount
	file = path.Clean(file)
	for _, m := range parseMounts(table) {
		if below(file, m.Point) && len(m.Point) >= len(found.Point) {
			found = m
		}
	}
	return found, found.Point != ""
}

// NFSMounts returns the NFS mounts in the text of /proc/self/mountinfo.
func NFSMounts(table string) []Mount {
	return slices.DeleteFunc(parseMounts(table), func(m Mount) bool { return !isNFS(m) })
}

func parseMounts(table string) (all []Mount) {
	for _, m := range mountinfo.Parse(table) {
		all = append(all, Mount{Point: m.Point, Type: m.Type, Options: m.Options})
	}
	return all
}

// UnlabelledNFS returns the NFS mount points whose files have no SELinux label of their own.
func UnlabelledNFS(table string) (points []string) {
	for _, nfs := range NFSMounts(table) {
		m, _ := MountOf(table, nfs.Point) // A later mount may hide it.
		if _, labelled := option(m, "context", "seclabel"); isNFS(m) && !labelled {
			points = append(points, m.Point)
		}
	}
	return points
}

// LeaseOf finds the lease of the NFSv4 server behind a mount point, in the text of
// /proc/self/mountstats. It returns 0 if there is none; old kernels do not show it.
func LeaseOf(mountstats, point string) (lease client.Millis) {
	inside := false
	for line := range strings.Lines(mountstats) {
		// device SOURCE mounted on POINT with fstype TYPE, then indented lines
		switch f := strings.Fields(line); {
		case len(f) > 4 && f[2] == "mounted" && f[3] == "on":
			inside = mountinfo.Unescape(f[4]) == point
			if inside {
				lease = 0 // A later mount hides an earlier one.
			}
		case inside && len(f) > 1 && f[0] == "nfsv4:":
			_, rest, _ := strings.Cut(line, ",lease_time=")
			value, _, _ := strings.Cut(strings.TrimSpace(rest), ",")
			if seconds, err := strconv.ParseUint(value, 10, 31); err == nil {
				lease = client.MillisOf(time.Duration(seconds) * time.Second)
			}
		}
	}
	return lease
}

func below(file, point string) bool {
	return file == point || point == "/" || strings.HasPrefix(file, point+"/")
}
