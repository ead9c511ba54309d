package haven

import "time"

// DiskSum is a checksum of the names of the images that a VM writes to. A snapshot, a block commit
// or copy, and an attached or detached disk change it. Zero means unknown.
type DiskSum uint32

// DiskSums has the checksums of a host's active VMs at one moment.
type DiskSums struct {
	// Uptime is the host's uptime before they were read. It orders them, within one boot, against
	// other heartbeats and against [DefinitionSource.Uptime].
	Uptime time.Duration    `json:"uptime_ns"`
	VMs    map[VMID]DiskSum `json:"vms"`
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
	// AbandonedSum is the checksum of the persistent definition's disks, if the VM had left them by a
	// snapshot or a block commit before it migrated to that host.
	AbandonedSum DiskSum `json:"abandoned_sum,omitempty" level:"5"`
	// Unused lists images that looked newer than the VM's disks although it did not write to them,
	// such as an overlay that was merged and not deleted.
	Unused []ImageVersion `json:"unused,omitempty"`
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
