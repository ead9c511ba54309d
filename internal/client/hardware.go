package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// HardwareState sums up the parts of a host.
type HardwareState string

// The states of a host's hardware.
const (
	HardwareOK       HardwareState = "ok"
	HardwareDegraded HardwareState = "degraded"
	HardwareFailing  HardwareState = "failing"
	HardwareUnknown  HardwareState = "unknown" // There is no current reading, and no fault that counts.
)

// Hardware is what a host's BMC and kernel say about its parts, and what Haven does about it.
type Hardware struct {
	State HardwareState `json:"state"`
	// PartCount is the number of parts in the current readings. Parts lists them, but only in an answer about one host.
	PartCount int         `json:"part_count"`
	Parts     []Part      `json:"parts,omitempty"`
	Faults    []PartFault `json:"faults,omitempty"`
	// Emptying is set while Haven migrates the host's VMs away, and none to it.
	Emptying bool `json:"emptying,omitempty"`
	// Response says what Haven does about a host that is degraded or failing, as a sentence without its full stop.
	Response string `json:"response,omitempty"`
	// Staying lists the VMs that cannot leave a host that is being emptied.
	Staying []StayingVM `json:"staying,omitempty"`
}

// Part is the reading of one part of a host.
type Part struct {
	Source haven.PartSource `json:"source"`
	Kind   haven.PartKind   `json:"kind"`
	Name   string           `json:"name"`
	State  haven.PartState  `json:"state"`
	Detail string           `json:"detail,omitempty"`
}

// PartFault is a part that has read bad for a while, with the reading of that time.
type PartFault struct {
	Part
	Since time.Time `json:"since"`
	// Text describes the fault as a clause.
	Text string `json:"text"`
	// Effect is what the fault makes the host: degraded, failing or none.
	Effect string `json:"effect"`
	// FromStart is set if the part has never read good. Shared is set if most hosts have a fault of this kind.
	FromStart      bool   `json:"from_start,omitempty"`
	Shared         bool   `json:"shared,omitempty"`
	AcknowledgedBy string `json:"acknowledged_by,omitempty"`
}

// StayingVM is a VM that cannot leave a failing host.
type StayingVM struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	Why  string     `json:"why"`
}
