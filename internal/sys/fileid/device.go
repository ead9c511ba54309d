package fileid

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	deviceFormat = "b1"
	maxDisks     = 4  // the most disks in an identity; two identities need only one in common to match
	maxWithin    = 16 // the most enclosing volumes in an identity
	maxLayers    = 16 // of stacked devices
	// arrayVolume is the volume of every md array. The members name the array; older kernels do not show its UUID.
	arrayVolume = "md"
)

// device is the identity of a block device. It has no disks when none has a worldwide
// identifier. A volume's own UUID is not enough, because a cloned disk has it too.
type device struct {
	volume string   // which part of the disks it is; empty for a whole disk
	disks  []string // digests of the identifiers of the disks under it
	// within has the partitions and volumes between it and the disks, each as the digests "VOLUME@DISK". An identity
	// lists them after the disks, so an older version takes them for further disks, and compares as before.
	within []string
}

func (d device) String() string {
	if len(d.disks) == 0 {
		return unidentified
	}
	below := slices.Concat(firstSorted(d.disks, maxDisks), firstSorted(d.within, maxWithin))
	return deviceFormat + ":" + digest(d.volume) + ":" + strings.Join(below, ",")
}

// firstSorted returns the first n different values, in sorted order.
func firstSorted(values []string, n int) []string {
	sorted := slices.Compact(slices.Sorted(slices.Values(values)))
	return sorted[:min(len(sorted), n)]
}

func parseDevice(id string) (device, bool) {
	p := strings.Split(id, ":")
	if len(p) != 3 || p[0] != deviceFormat || p[2] == "" {
		return device{}, false
	}
	d := device{volume: p[1], disks: strings.Split(p[2], ",")}
	if i := slices.IndexFunc(d.disks, func(entry string) bool { return strings.Contains(entry, "@") }); i >= 0 {
		d.disks, d.within = d.disks[:i], d.disks[i:]
	}
	return d, true
}

// asEnclosing returns the entries for d in the field within of a device that is built on it.
func (d device) asEnclosing() (entries []string) {
	switch {
	case d.volume == "": // The field disks has the whole disks.
		return nil
	case strings.HasPrefix(d.volume, arrayVolume) && len(d.within) > 0: // Arrays on other partitions have the same volume.
		return qualified(digest(d.volume), firstSorted(d.within, maxDisks))
	case lvmLayer.MatchString(d.volume): // No VM uses one, and a snapshot must not change its origin's identity.
		return nil
	}
	for _, disk := range d.disks {
		entries = append(entries, digest(d.volume)+"@"+disk)
	}
	return entries
}

// qualified returns entries that name a volume, given as a digest, together with each device that encloses it.
func qualified(volume string, within []string) (entries []string) {
	for _, entry := range within {
		enclosing, disk, _ := strings.Cut(entry, "@")
		entries = append(entries, digest(volume+" in "+enclosing)+"@"+disk)
	}
	return entries
}

// lvmLayer matches the UUID of a device that LVM uses internally, which has a suffix such as "-real" or "-tpool".
var lvmLayer = regexp.MustCompile(`^LVM-[^-/]+-[a-z]+$`)

func (d device) same(e device) bool {
	return d.volume == e.volume && slices.ContainsFunc(d.disks, func(id string) bool { return slices.Contains(e.disks, id) })
}

// sysfs is the directory where sysfs is mounted.
type sysfs string

func deviceOf(sys sysfs, major, minor uint32) (device, error) {
	return sys.device(fmt.Sprintf("%s/dev/block/%d:%d", sys, major, minor), 0)
}

func (sys sysfs) device(link string, depth int) (device, error) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || depth > maxLayers {
		return device{}, err
	}
	name := filepath.Base(dir)
	if n := attribute(dir, "partition"); n != "" {
		d, err := sys.device(filepath.Dir(dir), depth+1)
		d.within = append(d.within, d.asEnclosing()...)
		d.volume += "/part" + n
		return d, err
	}
	switch {
	case strings.HasPrefix(name, "dm-"):
		return sys.mapped(dir, depth)
	case strings.HasPrefix(name, "md"):
		d, err := sys.below(dir, depth)
		d.volume = arrayVolume
		return d, err
	case strings.HasPrefix(name, "rbd"):
		return rbd(filepath.Join(string(sys), "bus/rbd/devices", strings.TrimPrefix(name, "rbd"))), nil
	}
	return disk(dir)
}

// mapped identifies a device of the device mapper by the prefix of its UUID.
func (sys sysfs) mapped(dir string, depth int) (device, error) {
	uuid := attribute(dir, "dm/uuid")
	d, err := sys.below(dir, depth)
	kind, _, _ := strings.Cut(uuid, "-")
	switch {
	case kind == "mpath": // the same as each of its paths
		if paths, _ := os.ReadDir(filepath.Join(dir, "slaves")); len(paths) == 0 {
			return device{}, fmt.Errorf("multipath device %s has no path", attribute(dir, "dm/name"))
		}
	case strings.HasPrefix(kind, "part"): // made by kpartx
		d.volume += "/" + kind
	case kind == "LVM":
		d.volume = uuid
	case kind == "CRYPT": // The UUID ends in a name that each host chooses.
		d.volume += "/" + strings.TrimSuffix(uuid, attribute(dir, "dm/name"))
	default: // Sysfs does not show which sectors it maps.
		return device{}, nil
	}
	return d, err
}

// below returns the disks under a stacked device, and the volume of one of its members.
// It fails only when no member can be identified.
func (sys sysfs) below(dir string, depth int) (device, error) {
	members, err := os.ReadDir(filepath.Join(dir, "slaves"))
	var all device
	for _, m := range members {
		d, merr := sys.device(filepath.Join(dir, "slaves", m.Name()), depth+1)
		if merr != nil {
			err = merr
			continue
		}
		all.volume, all.disks = d.volume, append(all.disks, d.disks...)
		all.within = slices.Concat(all.within, d.within, d.asEnclosing())
	}
	if len(all.disks) > 0 {
		return all, nil
	}
	return device{}, err
}

func rbd(dir string) device {
	cluster, pool := attribute(dir, "cluster_fsid"), attribute(dir, "pool_id")
	image := cmp.Or(attribute(dir, "image_id"), attribute(dir, "name"))
	if cluster == "" || pool == "" || image == "" {
		return device{}
	}
	id := strings.Join([]string{"rbd", cluster, pool, attribute(dir, "pool_ns"), image, attribute(dir, "current_snap")}, "/")
	return device{disks: []string{digest(id)}}
}

// disk identifies a SCSI, NVMe or virtio disk.
func disk(dir string) (device, error) {
	for _, name := range []string{"wwid", "device/wwid", "serial"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if state := attribute(dir, "device/state"); err != nil && state != "" && state != "running" {
			return device{}, fmt.Errorf("disk %s is %s: %w", filepath.Base(dir), state, err)
		}
		if id := strings.TrimSpace(string(text)); worldwide(id) {
			return device{disks: []string{digest(id)}}, nil
		}
	}
	return device{}, nil
}

// worldwide rejects identifiers that different disks are known to have in common: short
// serial numbers, zeros, and what the kernel makes up from the model of an emulated disk.
func worldwide(id string) bool {
	const shortest = 16
	_, number, _ := strings.Cut(id, ".")
	switch {
	case len(id) < shortest:
		return false
	case number != "" && strings.Trim(number, "0-") == "": // The number is all zeros.
		return false
	case strings.Contains(id, "QEMU"), strings.Contains(id, "drive-"): // QEMU gives the disks of every VM the same defaults.
		return false
	case strings.HasPrefix(id, "t10.ATA"), strings.HasPrefix(id, "nvme."): // The kernel made it up from the model and serial number.
		return false
	default:
		return true
	}
}

// attribute returns a value of sysfs, or "" when there is none.
func attribute(dir, name string) string {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.TrimSpace(string(text))
}
