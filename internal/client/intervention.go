package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// ActionRequired is a state in which recovery waits for an operator.
type ActionRequired struct {
	Reason   string           `json:"reason"` // a hold reason
	Host     haven.HostID     `json:"host,omitempty"`
	Incident haven.IncidentID `json:"incident,omitempty"`
	Since    time.Time        `json:"since,omitzero"`
	// VMs are the first 100 of the Count VMs that wait. Down is false if they may still run.
	VMs   []NamedVM `json:"vms"`
	Count int       `json:"count"`
	Down  bool      `json:"down"`
	// Summary says which VMs wait and why. Advice leads up to Command, the command to run.
	Summary string `json:"summary"`
	Advice  string `json:"advice"`
	Command string `json:"command"`
	// Why is the cause alone, in plain words.
	Why string `json:"why,omitempty"`
	// Step is what the command does: confirm-off, arm, end-maintenance, power-on, retry,
	// release-host, virsh or inspect.
	Step string `json:"step"`
}

// NamedVM identifies a VM.
type NamedVM struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
}
