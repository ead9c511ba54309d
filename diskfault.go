package haven

import "time"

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
