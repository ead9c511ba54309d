package peer

import "github.com/haven-ha/haven"

// ReadmitRequest is the common part of the master's requests to a host that returns after a
// storage cut. The host checks Permit with the master right before it acts.
type ReadmitRequest struct {
	Boot   haven.BootID `json:"boot"`
	Term   haven.Term   `json:"term"`
	Permit string       `json:"permit"`
}

// StopStaleRequest asks a host to destroy its stale copies of VMs.
type StopStaleRequest struct {
	ReadmitRequest
	VMs []haven.VMID `json:"vms"`
	// Drain names the devices for whose storage no write may be left queued on the host.
	Drain []string `json:"drain,omitempty"`
}

// UnfenceRequest asks a host to run the on command of one of its on_at_boot devices.
type UnfenceRequest struct {
	ReadmitRequest
	Device string `json:"device"`
}
