package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// StandbyRequest asks a voter what it could do without the master.
type StandbyRequest struct {
	// Hosts are those whose fence devices it is to report on, at most MaxStandbyHosts.
	Hosts []haven.HostID `json:"hosts"`
	// Watched are the hosts whose disks it is to test, at most as many. Without stores it tests those of all hosts.
	Watched []haven.HostID `json:"watched,omitempty"`
	// Fresh has it test those devices and its lock_release steps first.
	Fresh bool `json:"fresh,omitempty"`
	// Retest has it test all devices soon, also those that refused it: one works again for the master.
	Retest bool `json:"retest,omitempty"`
}

// MaxStandbyHosts bounds a StandbyRequest.
const MaxStandbyHosts = 32

// StandbyAnswer is a voter's own view.
type StandbyAnswer struct {
	Devices map[haven.HostID][]client.DeviceWord `json:"devices,omitempty"`
	// DisksUnseen says for each tested host why it could not find its disks idle; "" if it could.
	DisksUnseen map[haven.HostID]string `json:"disks_unseen,omitempty"`
	// Unreachable are the other voters that did not answer it.
	Unreachable []haven.HostID `json:"unreachable,omitempty"`
	// StoreVoteError says why it could not lead with the store's vote.
	StoreVoteError string `json:"store_vote_error,omitempty"`
	// NextHops has those that its kernel knows.
	NextHops []NextHop `json:"next_hops,omitempty"`
}

// Destination is a store, a host's fence device or, with only Host set, a voter.
type Destination struct {
	Store  string       `json:"store,omitempty"`
	Host   haven.HostID `json:"host,omitempty"`
	Device string       `json:"device,omitempty"`
}

// NextHop says where a voter sends its packets for a destination.
type NextHop struct {
	Destination
	// MACs has one entry for each address of the destination; "" if the kernel knows none.
	MACs []string `json:"macs"`
}
