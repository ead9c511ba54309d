package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// PathEvents is where an agent streams events, as server-sent events.
const PathEvents = "/v1/events"

// EventGap is the kind of event that says that others were missed: read everything
// again.
const EventGap = "gap"

// Event is one thing that happened, as the ledger has it.
type Event struct {
	// ID is its place. Given back, to any agent, it gets what came after it.
	ID       string           `json:"id"`
	At       time.Time        `json:"at"`
	Kind     string           `json:"kind"`
	Host     haven.HostID     `json:"host,omitempty"`
	VM       haven.VMID       `json:"vm,omitempty"`
	Incident haven.IncidentID `json:"incident,omitempty"`
	Text     string           `json:"text"`
	// Message is Text in plain English, with the name of the host or VM. Older agents leave it out.
	Message string `json:"message,omitempty"`
	VMName  string `json:"vm_name,omitempty"`
}
