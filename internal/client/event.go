package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// PathEvents is where an agent streams events, as server-sent events.
const PathEvents = "/v1/events"

// EventGap is the kind of event that signals missed events. The client should reload its state.
const EventGap = "gap"

// Event describes a change in the ledger.
type Event struct {
	// ID is the event's position in the stream. Any agent can resume the stream after it.
	ID       string           `json:"id"`
	At       time.Time        `json:"at"`
	Kind     string           `json:"kind"`
	Host     haven.HostID     `json:"host,omitempty"`
	VM       haven.VMID       `json:"vm,omitempty"`
	Incident haven.IncidentID `json:"incident,omitempty"`
	Text     string           `json:"text"`
	// Message is Text in plain English, with the name of the host or VM.
	Message string `json:"message,omitempty"`
	VMName  string `json:"vm_name,omitempty"`
}
