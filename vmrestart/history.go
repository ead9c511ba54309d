package vmrestart

import "slices"

// History is the metadata of a VM's snapshots and backup checkpoints, with parents before their
// children. Their data is in the VM's disks, but libvirt keeps the metadata on one host.
type History struct {
	Snapshots   []HistoryEntry `json:"snapshots,omitempty"`
	Checkpoints []HistoryEntry `json:"checkpoints,omitempty"`
}

// HistoryEntry is one snapshot or checkpoint.
type HistoryEntry struct {
	Name string `json:"name"`
	// XML includes the VM's definition with its console passwords.
	XML string `json:"xml"`
	// Current marks the current snapshot. libvirt does not report it for checkpoints.
	Current bool `json:"current,omitempty"`
}

// Empty reports whether there are no snapshots and no checkpoints.
func (h History) Empty() bool { return len(h.Snapshots)+len(h.Checkpoints) == 0 }

// Equal reports whether both have the same entries in the same order.
func (h History) Equal(o History) bool {
	return slices.Equal(h.Snapshots, o.Snapshots) && slices.Equal(h.Checkpoints, o.Checkpoints)
}

// HistoryStamp is a cheap indicator of whether a VM's History must be read again.
type HistoryStamp struct {
	// Process changes when the VM gets a new QEMU process.
	Process int64
	// Snapshots and Checkpoints change with the metadata.
	Snapshots, Checkpoints int64
}
