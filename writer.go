package haven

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
