package mountpoint

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// entry is a configured mount as systemd carries it out.
type entry struct {
	point string
	// timeout is systemd's TimeoutSec, and retry the minutes for which mount.nfs tries. Empty means the default.
	timeout, retry    string
	atBoot, automount bool
}

// readEntries returns the mount units in /etc, and then the lines of fstab, which they override.
func readEntries(root fs.FS, mounts fileid.Mounts) (all []entry) {
	units, _ := fs.Glob(root, "etc/systemd/system/*.mount") // The pattern is valid.
	for _, file := range units {
		e, name := parseUnit(readText(root, file)), filepath.Base(file)
		e.atBoot = enabled(root, name)
		e.automount = enabled(root, strings.TrimSuffix(name, "mount")+"automount")
		all = append(all, e)
	}
	all = append(all, parseFstab(readText(root, "etc/fstab"))...)
	all = slices.DeleteFunc(all, func(e entry) bool { return !filepath.IsAbs(e.point) })
	for i := range all {
		all[i].point, _, _ = mounts.Locate(all[i].point) // The mount table has no symbolic links.
	}
	return all
}

func enabled(root fs.FS, unit string) bool {
	links, _ := fs.Glob(root, "etc/systemd/system/*/*mount") // The pattern is valid.
	return slices.ContainsFunc(links, func(link string) bool { return filepath.Base(link) == unit })
}

func parseUnit(text string) entry {
	lines := strings.Split(text, "\n")
	options := strings.Split(lastValue(lines, "Options"), ",")
	return entry{point: lastValue(lines, "Where"), timeout: lastValue(lines, "TimeoutSec"), retry: lastValue(options, "retry")}
}

// parseFstab follows systemd-fstab-generator.
func parseFstab(text string) (all []entry) {
	for line := range strings.Lines(text) {
		fields := append(strings.Fields(line), "defaults") // The options may be left out.
		if len(fields) < 4 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		options := strings.Split(fields[3], ",")
		e := entry{
			point:     mountinfo.Unescape(fields[1]),
			automount: slices.Contains(options, "x-systemd.automount") || slices.Contains(options, "comment=systemd.automount"),
		}
		e.atBoot = !e.automount && lastOf(options, "auto", "noauto") != "noauto"
		if isNFS(fields[2]) && !e.automount && lastOf(options, "bg", "fg") == "bg" {
			options = append([]string{"x-systemd.mount-timeout=infinity", "retry=10000"}, options...)
		}
		e.timeout, e.retry = lastValue(options, "x-systemd.mount-timeout"), lastValue(options, "retry")
		all = append(all, e)
	}
	return all
}

func isNFS(fsType string) bool { return fsType == "nfs" || fsType == "nfs4" }

// lastOf returns which of two opposite options counts, or "" if neither is given.
func lastOf(options []string, a, b string) string {
	for _, o := range slices.Backward(options) {
		if o == a || o == b {
			return o
		}
	}
	return ""
}

// lastValue returns the value of the last NAME=VALUE with that name.
func lastValue(settings []string, name string) string {
	for _, s := range slices.Backward(settings) {
		if key, value, _ := strings.Cut(s, "="); strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
