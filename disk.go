package haven

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"
)

// DiskSum is a checksum of the names of the images that a VM writes to. A snapshot, a block commit
// or copy, and an attached or detached disk change it. Zero means unknown.
type DiskSum uint32

// DiskSums has the checksums of a host's active VMs at one moment.
type DiskSums struct {
	// Uptime is the host's uptime before they were read. It orders them, within one boot, against
	// other heartbeats and against [DefinitionSource.Uptime].
	Uptime time.Duration    `json:"uptime_ns"`
	VMs    map[VMID]DiskSum `json:"vms"`
	// Copying lists the VMs that have a block copy running.
	Copying []VMID `json:"copying,omitempty"`
	// Firmware is read separately, and has its own uptime. Only heartbeats have it.
	Firmware FirmwareSums `json:"firmware,omitzero"`
}

// Merge returns the newest readings of two sets of checksums from one boot.
func (s DiskSums) Merge(other DiskSums) DiskSums {
	firmware := s.Firmware
	if other.Firmware.Uptime > firmware.Uptime {
		firmware = other.Firmware
	}
	if other.Uptime > s.Uptime {
		s = other
	}
	s.Firmware = firmware
	return s
}

// FirmwareSum is a checksum of a VM's UEFI variables and TPM state, as far as they are on its host's own disks.
// Zero means unknown, or that there are none.
type FirmwareSum uint32

// FirmwareSums has the firmware checksums of a host's active VMs, as they were at an uptime of that host.
type FirmwareSums struct {
	Uptime time.Duration        `json:"uptime_ns"`
	VMs    map[VMID]FirmwareSum `json:"vms"`
}

// FirmwareReading is the checksum of one VM's firmware state, and when its host read it.
type FirmwareReading struct {
	Boot   BootID        `json:"boot"`
	Uptime time.Duration `json:"uptime_ns"`
	Sum    FirmwareSum   `json:"sum,omitempty"`
}

// CopyingVMs returns the VMs that have a block copy running.
func (inv Inventory) CopyingVMs() (ids []VMID) {
	for i := range inv.VMs {
		if vm := &inv.VMs[i]; vm.Copying {
			ids = append(ids, vm.ID)
		}
	}
	return ids
}

// DiskSums returns the checksums of the active VMs that Haven may protect, or nil if there are none.
func (inv Inventory) DiskSums() (sums map[VMID]DiskSum) {
	for i := range inv.VMs {
		if vm := &inv.VMs[i]; vm.DiskSum != 0 && vm.State.Present() && vm.Manager == "" {
			if sums == nil {
				sums = make(map[VMID]DiskSum, len(inv.VMs))
			}
			sums[vm.ID] = vm.DiskSum
		}
	}
	return sums
}

// DefinitionSource describes what a recorded definition was made from, so that later changes to the
// VM can be recognised (P10).
type DefinitionSource struct {
	// DiskSum and SHA are [VMInfo.DiskSum] and [VMInfo.SourceSHA] at that time.
	DiskSum DiskSum `json:"disk_sum,omitempty"`
	SHA     string  `json:"sha,omitempty"`
	// Uptime is the host's uptime after the definition was read.
	Uptime time.Duration `json:"uptime_ns,omitempty"`
	// StoredSHA is the digest of the host's persistent definition. It is empty if there was none, or
	// if it is not known.
	StoredSHA string `json:"stored_sha,omitempty"`
	// LiveOnly lists the drives in which the VM had other images than its persistent definition.
	LiveOnly []StoredDrive `json:"live_only,omitempty"`
	// AbandonedSum is the checksum of the persistent definition's disks, if the VM has switched from one of them
	// to another image.
	AbandonedSum DiskSum `json:"abandoned_sum,omitempty" level:"5"`
	// Unused lists images that looked newer than the VM's disks although it did not write to them,
	// such as an overlay that was merged and not deleted.
	Unused []ImageVersion `json:"unused,omitempty"`
	// Copies lists the block copies that were running.
	Copies []BlockCopy `json:"copies,omitempty" level:"8"`
}

// BlockCopy is a running block job that can switch a drive to another image, and leaves no trace in the old one.
type BlockCopy struct {
	From StoredDrive `json:"from"`
	// To is the path of the new image. It is empty for a network disk, whose address may hold a secret.
	To string `json:"to,omitempty"`
	// Format is set if To is a file.
	Format string `json:"format,omitempty"`
}

// StoredDrive is what a persistent definition has in one drive.
type StoredDrive struct {
	Target string `json:"target"` // such as "vda"
	// Image is a digest of the image's name. It is empty if the definition lacks the drive.
	Image string `json:"image,omitempty"`
}

// ImageVersion is a disk image with its modification time, in nanoseconds by the storage's clock.
// The time 0 stands for every version.
type ImageVersion struct {
	Path     string `json:"path"`
	Modified int64  `json:"modified"`
}

// WritableDisk is a disk to which a VM writes.
type WritableDisk struct {
	// Name is its absolute path on the VM's host, or "PROTOCOL:NAME" for a network disk.
	Name string `json:"name"`
	// ID identifies it whatever its name. A disk with several identities is listed once for each.
	ID string `json:"id"`
	// Shareable is set if the VM's definition allows other writers.
	Shareable bool `json:"shareable,omitempty"`
}

// DiskWriter is an active VM and one disk to which it writes.
type DiskWriter struct {
	VM   VMID         `json:"vm"`
	Disk WritableDisk `json:"disk"`
}

// WriteTarget is one place to which a VM writes. Exactly one field is set.
type WriteTarget struct {
	Path    string // a file, directory or block device
	RBDPool string // the Ceph pool of an image that QEMU opens itself
	Other   string // a description of anything else; no Coverage includes it
}

func (t WriteTarget) String() string {
	if t.RBDPool != "" {
		return "RBD pool " + t.RBDPool
	}
	return cmp.Or(t.Path, t.Other)
}

// Coverage is the storage that a fence device cuts a host off from.
type Coverage struct {
	// Paths are clean absolute paths. Each includes everything below it.
	Paths    []string `json:",omitempty"`
	RBDPools []string `json:",omitempty"`
}

// Empty reports whether c includes nothing.
func (c Coverage) Empty() bool { return len(c.Paths)+len(c.RBDPools) == 0 }

// Includes reports whether t is on this storage. It compares names only. A path with ".." is
// never included, because a symbolic link decides where it leads.
func (c Coverage) Includes(t WriteTarget) bool {
	if t.RBDPool != "" {
		return slices.Contains(c.RBDPools, t.RBDPool)
	}
	if !path.IsAbs(t.Path) || strings.Contains(t.Path+"/", "/../") {
		return false
	}
	clean := path.Clean(t.Path)
	return slices.ContainsFunc(c.Paths, func(p string) bool { return clean == p || strings.HasPrefix(clean, p+"/") })
}

// DiskErrors counts the I/O errors of one disk that did not pause its VM.
type DiskErrors struct {
	VM  VMID
	Run int // as in AttachedDisks
	// Alias is the disk's device alias. It is empty if libvirt could not identify the disk.
	Alias string
	// Count is a lower bound, because newer versions of QEMU report one error a second.
	Count int
}

// AttachedDisks describes the disks of an active VM, without its CD-ROM and floppy drives.
type AttachedDisks struct {
	// Run is libvirt's domain ID, which changes with each start.
	Run     int
	ByAlias map[string]AttachedDisk
}

// AttachedDisk names a disk for people.
type AttachedDisk struct {
	Target string `json:"target,omitempty"` // in the guest, such as "vda"
	Path   string `json:"path,omitempty"`   // of its file or block device, if it has one
}

// DiskRequests counts the requests to a disk that have succeeded since its VM started.
type DiskRequests struct {
	Reads  int64 `json:"reads"`
	Writes int64 `json:"writes"`
}

// DiskFault is a disk whose requests keep failing while its VM runs.
type DiskFault struct {
	VM VMID `json:"vm"`
	// Disk is zero if libvirt could not identify the disk.
	Disk AttachedDisk `json:"disk"`
	// Since is when the VM's host first reported the fault, by that host's clock.
	Since time.Time `json:"since"`
	// Idle is set if the errors have stopped but no write has succeeded since, as when the guest has
	// made its file system read-only.
	Idle bool `json:"idle,omitempty"`
}

// VMDisks are the images of a protected VM that no other VM may write to. Each host keeps them for all VMs, so
// that it can check a start without the master.
type VMDisks struct {
	Name string `json:"name"`
	// Host is the host that identified the images. It is empty if all of them are on shared storage.
	Host    HostID         `json:"host,omitempty"`
	Writes  []WritableDisk `json:"writes,omitempty"`
	Backing []WritableDisk `json:"backing,omitempty"`
}

// Equal reports whether two lists have the same content, in the same order.
func (d VMDisks) Equal(o VMDisks) bool {
	return d.Name == o.Name && d.Host == o.Host && slices.Equal(d.Writes, o.Writes) && slices.Equal(d.Backing, o.Backing)
}
