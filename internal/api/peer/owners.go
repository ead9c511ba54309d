package peer

import "github.com/haven-ha/haven"

// PathOwners is the route for an OwnersRequest.
const PathOwners = "/v1/master/owners"

// MaxOwnersVMs is how many VMs a host names in one OwnersRequest.
const MaxOwnersVMs = 4096

// OwnersRequest asks the master about VMs that have left a host, so that the host can drop what it keeps of them.
type OwnersRequest struct {
	VMs []haven.VMID `json:"vms"`
}

// Owners answers an OwnersRequest, after the master has verified its leadership.
type Owners struct {
	// Hosts has the owner of each of the VMs that the ledger protects, tracks or records.
	Hosts map[haven.VMID]haven.HostID `json:"hosts,omitempty"`
}
