package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// PathGuestRecords is the route for a GuestRecordsRequest.
const PathGuestRecords = "/v1/master/guest-records"

// GuestRecordsRequest asks the master what a host needs to know in order to evaluate its guests.
type GuestRecordsRequest struct {
	Boot haven.BootID `json:"boot"`
	// VMs are the host's active VMs, and Senders the MAC addresses from which they get their traffic.
	VMs     []haven.VMID `json:"vms"`
	Senders []string     `json:"senders,omitempty"`
	// SHA is that of the answer which the host has.
	SHA string `json:"sha,omitempty"`
}

// GuestRecords answers a GuestRecordsRequest. It has only SHA if that is the one in the request.
type GuestRecords struct {
	SHA string `json:"sha"`
	// Records has an entry for each VM of the request.
	Records map[haven.VMID]gueststatus.Record `json:"records,omitempty"`
	// AbsentSenders are those senders of the request and of the baselines from which nothing can be expected now.
	AbsentSenders map[string]gueststatus.Absence `json:"absent_senders,omitempty"`
}
