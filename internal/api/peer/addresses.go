package peer

import (
	"net/netip"

	"github.com/haven-ha/haven"
)

// PathAddresses asks a host which of some addresses it does not have.
const PathAddresses = "/v1/agent/addresses"

// Addresses is the request and the answer of PathAddresses.
type Addresses struct {
	Addresses []netip.Addr `json:"addresses,omitempty"`
}

// LostPath is an address at which a host does not answer, although it does at another.
type LostPath struct {
	Host    haven.HostID `json:"host"`
	Address netip.Addr   `json:"address"`
}
