package kernelparts

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// stackMax bounds the depth of block devices on top of each other.
const stackMax = 8

// diskSearch collects the arrays and disks below the system's file systems.
type diskSearch struct {
	reader *Reader
	now    time.Time
	parts  map[string]haven.Part // by name
}

// systemDisks returns the md arrays and the disks below Reader.Dirs.
func (r *Reader) systemDisks(now time.Time) []haven.Part {
	s := diskSearch{reader: r, now: now, parts: map[string]haven.Part{}}
	mounts := mountinfo.Parse(text(r.Root, "proc/self/mountinfo"))
	for _, dir := range r.Dirs {
		devices := r.devicesOf(r.mountOf(mounts, dir))
		for _, device := range devices {
			s.visit(device, len(devices) > 1, 0)
		}
	}
	return slices.SortedFunc(maps.Values(s.parts), func(a, b haven.Part) int { return cmp.Compare(a.Name, b.Name) })
}

// mountOf returns the mount that holds a directory.
func (r *Reader) mountOf(mounts []mountinfo.Mount, dir string) (holder mountinfo.Mount) {
	dir, err := filepath.EvalSymlinks(r.path(dir))
	if err != nil {
		return holder
	}
	for _, m := range mounts {
		below, err := filepath.Rel(r.path(m.Point), dir)
		if err == nil && filepath.IsLocal(below) && len(m.Point) >= len(holder.Point) {
			holder = m
		}
	}
	return holder
}

// devicesOf returns the sysfs directories of a mount's block devices. Only Btrfs can have several, which are
// taken as mirrors.
func (r *Reader) devicesOf(m mountinfo.Mount) []string {
	if m.Type == "" {
		return nil
	}
	if m.Type != "btrfs" {
		return []string{r.path("sys/dev/block", m.Device)}
	}
	node, _ := filepath.EvalSymlinks(r.path(m.Source))
	for _, fileSystem := range children(r.path("sys/fs/btrfs"), "*") {
		dir := filepath.Join(fileSystem, "devices")
		if devices := children(dir, "*"); slices.Contains(devices, filepath.Join(dir, filepath.Base(node))) {
			return devices
		}
	}
	return nil
}

// visit adds a block device and those below it. dispensable means that the file system would survive its failure.
func (s *diskSearch) visit(link string, dispensable bool, depth int) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || depth > stackMax || isMultipath(dir) { // A SAN's disk is no part of this host.
		return
	}
	if text(dir, "partition") != "" {
		s.visit(filepath.Dir(dir), dispensable, depth+1)
		return
	}
	if text(dir, "md/level") != "" {
		s.visitArray(dir, dispensable, depth)
		return
	}
	// The volumes below one of LVM's mirrors have such names.
	name := text(dir, "dm/name")
	mirrored := slices.ContainsFunc([]string{"_rimage_", "_rmeta_", "_mimage_"}, func(mark string) bool { return strings.Contains(name, mark) })
	for _, lower := range children(filepath.Join(dir, "slaves"), "*") {
		s.visit(lower, dispensable || mirrored, depth+1)
	}
	if state, detail := s.reader.diskState(s.now, dir); state != haven.PartUnknown {
		s.add(dir, state, detail, dispensable)
	}
}

// visitArray adds an md array and its members.
func (s *diskSearch) visitArray(dir string, dispensable bool, depth int) {
	// While an array is reshaped, the old number of disks follows in brackets.
	var disks int
	_, _ = fmt.Sscan(text(dir, "md/raid_disks"), &disks)
	missing, _ := count(dir, "md/degraded")
	tolerated := map[string]int{"raid1": disks - 1, "raid4": 1, "raid5": 1, "raid6": 2, "raid10": 1}[text(dir, "md/level")]
	switch {
	case text(dir, "md/array_state") == "broken":
		s.add(dir, haven.PartCritical, "the array has failed", dispensable)
	case missing > 0:
		s.add(dir, haven.PartWarning, fmt.Sprintf("the array has %d of %d disks", disks-missing, disks), dispensable)
	default:
		s.add(dir, haven.PartOK, "", dispensable)
	}
	for _, member := range children(filepath.Join(dir, "slaves"), "*") {
		inUse := strings.Contains(text(dir, "md/dev-"+filepath.Base(member)+"/state"), "in_sync")
		s.visit(member, dispensable || !inUse || missing < tolerated, depth+1)
	}
}

// add records a device. One that serves several file systems keeps its worst state.
func (s *diskSearch) add(dir string, state haven.PartState, detail string, dispensable bool) {
	if dispensable && state == haven.PartCritical {
		state = haven.PartWarning
	}
	if name := filepath.Base(dir); s.parts[name].State != haven.PartCritical {
		s.parts[name] = haven.Part{Kind: haven.PartSystemDisk, Name: name, State: state, Detail: detail}
	}
}

// diskState returns the state of a SCSI, SATA or NVMe disk. Other devices show none.
func (r *Reader) diskState(now time.Time, dir string) (haven.PartState, string) {
	name := filepath.Base(dir)
	switch state := text(dir, "device/state"); {
	case state == "offline", state == "transport-offline", state == "dead":
		return haven.PartCritical, "the kernel has taken the disk offline"
	case strings.HasPrefix(name, "nvme"):
		return r.nvmeState(now, name)
	case state != "":
		return haven.PartOK, ""
	}
	return haven.PartUnknown, ""
}
