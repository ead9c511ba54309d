package doctor

import (
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

// MountOf finds the mount that a path is on, in the text of /proc/self/mountinfo. The
// path is not looked at: what is mounted there may hang. Of two mounts on one point
// the later one hides the earlier.
func MountOf(mountinfo, file string) (Mount, bool) {
	var found Mount
	file = path.Clean(file)
	for _, m := range parseMounts(mountinfo) {
		if below(file, m.Point) && len(m.Point) >= len(found.Point) {
			found = m
		}
	}
	return found, found.Point != ""
}

// NFSMounts returns the NFS mounts in the text of /proc/self/mountinfo.
func NFSMounts(mountinfo string) []Mount {
	return slices.DeleteFunc(parseMounts(mountinfo), func(m Mount) bool { return !isNFS(m) })
}

func parseMounts(mountinfo string) (all []Mount) {
	for line := range strings.Lines(mountinfo) {
		// ID PARENT MAJOR:MINOR ROOT POINT OPTIONS [TAGS…] - TYPE SOURCE SUPER
		before, after, ok := strings.Cut(line, " - ")
		left, right := strings.Fields(before), strings.Fields(after)
		if !ok || len(left) < 6 || len(right) < 2 {
			continue
		}
		m := Mount{Point: unescape(left[4]), Type: right[0], Options: strings.Split(left[5], ",")}
		if len(right) > 2 {
			m.Options = append(m.Options, strings.Split(right[2], ",")...)
		}
		all = append(all, m)
	}
	return all
}

// UnlabelledNFS returns the NFS mount points whose files have no SELinux label of their own.
func UnlabelledNFS(mountinfo string) (points []string) {
	for line := range strings.Lines(mountinfo) {
		fields := strings.Fields(line)
		if len(fields) < 5 || !strings.Contains(line, " - nfs") {
			continue
		}
		m, _ := MountOf(mountinfo, unescape(fields[4]))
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
			if inside = unescape(f[4]) == point; inside {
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

// unescape reads the four characters that the kernel writes in octal.
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}
