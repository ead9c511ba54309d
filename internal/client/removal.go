package client

import "github.com/haven-ha/haven"

// StatusBegun is the status of a [Done] whose work goes on after the answer.
const StatusBegun = "begun"

// The states of a removal.
const (
	RemovalNone    = "member"
	RemovalWaiting = "removing"
	RemovalDone    = "removed"
)

// Removal is the progress of a host's removal. A name that never was a member counts as removed.
type Removal struct {
	Host  haven.HostID `json:"host"`
	State string       `json:"state"`
	// Waiting says what happens now, or what the removal waits for.
	Waiting string `json:"waiting,omitempty"`
}
