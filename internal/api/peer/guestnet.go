package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
)

// MaxGuestNetworks is the most questions in a NetworksRequest.
const MaxGuestNetworks = 4096

// NetworksRequest asks a host about the networks that protected VMs use.
type NetworksRequest struct {
	Questions []guestnet.Question `json:"questions"`
	Term      haven.Term          `json:"term"`
}

// NetworksAnswer has one observation for each question, in order.
type NetworksAnswer struct {
	Observations []guestnet.Observation `json:"observations"`
}
