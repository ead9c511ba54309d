package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// MaxDisksBytes is the size limit of a DiskRequest.
const MaxDisksBytes = 4 << 20

// DiskRequest asks a neighbour whether a suspect's VMs are writing to their disks. Only the master
// may send it, and it polls: the neighbour keeps reading for a while and returns its results so
// far.
type DiskRequest struct {
	Host  haven.HostID  `json:"host"`
	Disks []WatchedDisk `json:"disks"`
	// Partial says that the host has more disks than are listed.
	Partial bool       `json:"partial,omitempty"`
	Term    haven.Term `json:"term"`
	// SilentFor is how long ago the host's last report became overdue, or 0 if that is unknown.
	// Earlier writes say nothing about this failure.
	SilentFor client.Millis `json:"silent_for_ms,omitempty"`
}

// WatchedDisk is one path that a VM of the suspect may write to.
type WatchedDisk struct {
	VM    haven.VMID `json:"vm"`
	Path  string     `json:"path,omitempty"`
	Layer bool       `json:"layer,omitempty"` // a lower layer of a chain
	Blind string     `json:"blind,omitempty"` // why it can never count as idle
}

// DiskAnswer is the neighbour's result so far.
type DiskAnswer struct {
	Active          haven.Tri     `json:"active"`
	Age             client.Millis `json:"age_ms"`             // of its latest reading
	SinceLastChange client.Millis `json:"quiet_ms,omitempty"` // from the last change that it found to that reading
	UnchangedFor    client.Millis `json:"span_ms,omitempty"`  // how long all disks have been unchanged
	UsableFiles     int           `json:"seen"`               // number of files that could be examined
	Why             string        `json:"why,omitempty"`
}
