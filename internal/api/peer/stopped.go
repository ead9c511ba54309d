package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// The calls about a stopped VM.
const (
	PathStartDefined   = "/v1/agent/stopped/start"   // have libvirt start it as it is defined
	PathStoppedHistory = "/v1/agent/stopped/history" // read its snapshot and checkpoint metadata
	PathReceiveStopped = "/v1/agent/stopped/receive" // define it, without a start
)

// StoppedRequest names a VM that is not active on the called host.
type StoppedRequest struct {
	VM   haven.VMID   `json:"vm"`
	Boot haven.BootID `json:"boot"`
	Term haven.Term   `json:"term"`
}

// ReceiveRequest brings a host everything that it needs to start a stopped VM later.
type ReceiveRequest struct {
	StoppedRequest
	Name    string            `json:"name"`
	XML     []byte            `json:"xml"`
	Details StartDetails      `json:"details"`
	History vmrestart.History `json:"history,omitzero"`
}
