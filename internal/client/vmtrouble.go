package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Crashes counts a VM's unexpected stops in the last hour.
type Crashes struct {
	Count int `json:"count"`
	// More is set if earlier ones may no longer be on record.
	More  bool         `json:"more,omitempty"`
	First time.Time    `json:"first"`
	Last  time.Time    `json:"last"`
	Host  haven.HostID `json:"host"` // of the last
}

// LeftSaved describes a VM that stays off because its memory was saved to disk, as for a cold backup,
// when its host went down.
type LeftSaved struct {
	Since    time.Time        `json:"since"`
	Incident haven.IncidentID `json:"incident,omitempty"`
	HostBack bool             `json:"host_back,omitempty"`
}

// StoppedVM is a protected VM that was not running when its host failed, or had been asked to shut down.
type StoppedVM struct {
	VM    haven.VMID `json:"vm"`
	Name  string     `json:"name"`
	Saved bool       `json:"saved,omitempty"`
	// StopRequested is set if it was still running, and stays off because of an operator's request to shut it down.
	StopRequested bool `json:"stop_requested,omitempty"`
}
