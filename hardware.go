package haven

import "time"

// PartKind says what a part of a host is.
type PartKind string

// The kinds of parts. A BMC reports the first five. The host's kernel reports memory and the last three.
const (
	PartPowerSupply PartKind = "power_supply"
	PartFan         PartKind = "fan"
	PartTemperature PartKind = "temperature"
	PartMemory      PartKind = "memory"
	PartProcessor   PartKind = "processor"
	PartSystemDisk  PartKind = "system_disk"
	PartBond        PartKind = "bond"
	PartMultipath   PartKind = "multipath"
)

// PartState is what a source says about one part. What follows for the host is decided from all its parts.
type PartState string

// The states of a part.
const (
	PartUnknown PartState = "unknown" // The source lists the part, but gives no state.
	PartOK      PartState = "ok"
	// PartWarning means that the part still works, but has passed a warning threshold or lost its redundancy.
	PartWarning PartState = "warning"
	// PartCritical means that the part has failed, has passed a critical threshold, or is about to fail.
	PartCritical PartState = "critical"
	// PartAbsent is an empty slot. It is a fault only if the part was there before.
	PartAbsent PartState = "absent"
)

// Part is the reading of one part of a host.
type Part struct {
	Kind PartKind `json:"kind"`
	// Name is the source's name for the part, such as "Fan 3" or "bond0". It is the same in every reading, and
	// unique among the source's parts of that kind.
	Name  string    `json:"name"`
	State PartState `json:"state"`
	// Detail is the measurement or the cause for people to read, such as "0 RPM". No decision reads it.
	Detail string `json:"detail,omitempty"`
}

// PartReadings is one complete reading of a source: a BMC, or a host's kernel. It is never evidence about
// whether the host is alive.
type PartReadings struct {
	// At is when the reading ended, by the clock of the agent that holds it.
	At    time.Time `json:"-"`
	Parts []Part    `json:"parts"`
}

// PartSource says where a reading comes from.
type PartSource string

// The sources of readings.
const (
	SourceBMC    PartSource = "bmc"
	SourceKernel PartSource = "kernel"
)

// HardwareAction is the response to faults of a host's parts.
type HardwareAction string

// The values of response.hardware.action.
const (
	HardwareMigrate HardwareAction = "migrate"
	HardwareReport  HardwareAction = "report"
	HardwareOff     HardwareAction = "off"
)

// Degree says what the faults of its parts mean for a host. A higher degree is worse.
type Degree int

// The degrees.
const (
	DegreeNone     Degree = iota
	DegreeDegraded        // It has lost redundancy.
	DegreeFailing         // It is likely to go down soon.
)

func (d Degree) String() string {
	return [...]string{DegreeNone: "none", DegreeDegraded: "degraded", DegreeFailing: "failing"}[d]
}
