package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// StandbyRequest asks a voter whether it could carry out a failover if the master failed.
type StandbyRequest struct {
	// Hosts lists the hosts whose fence devices to report on, at most MaxStandbyHosts.
	Hosts []haven.HostID `json:"hosts"`
	// Watched lists the hosts whose disks to test, with the same limit. Without stores, the voter tests
	// the disks of all hosts.
	Watched []haven.HostID `json:"watched,omitempty"`
	// Fresh asks the voter to test those devices and its lock_release steps before it answers.
	Fresh bool `json:"fresh,omitempty"`
	// Retest asks the voter to test all devices soon, including those that refused it. The master sets it
	// when a device works again.
	Retest bool `json:"retest,omitempty"`
}

// MaxStandbyHosts bounds a StandbyRequest.
const MaxStandbyHosts = 32

// StandbyAnswer is a voter's own view.
type StandbyAnswer struct {
	Devices map[haven.HostID][]client.DeviceStatus `json:"devices,omitempty"`
	// DisksUnseen gives, for each tested host, the reason why the voter could not detect idle disks, or ""
	// if it could.
	DisksUnseen map[haven.HostID]string `json:"disks_unseen,omitempty"`
	// Unreachable lists the other voters that this voter cannot reach.
	Unreachable []haven.HostID `json:"unreachable,omitempty"`
	// StoreVoteError is the reason why this voter could not become the master with the store's vote.
	StoreVoteError string `json:"store_vote_error,omitempty"`
	// NoRecordOf lists the hosts whose agent has no heartbeat record on any store that works for this voter.
	NoRecordOf []haven.HostID `json:"no_record_of,omitempty"`
	// MasterHeartbeats is set if this voter sees the master's heartbeat advance, which a master with a slow store cannot.
	MasterHeartbeats bool `json:"master_beats,omitempty"`
	// NextHops lists the voter's next hops. One that it does not know has no MAC address.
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
