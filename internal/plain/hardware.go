package plain

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
)

// PartKind returns the words for a kind of part, such as "power supply".
func PartKind(kind haven.PartKind) string { return strings.ReplaceAll(string(kind), "_", " ") }

// PartFault describes a bad reading as a clause, such as `fan "Fan 3" has failed (0 RPM)`.
func PartFault(p haven.Part) string {
	text := fmt.Sprintf("%s %q %s", PartKind(p.Kind), p.Name, faultPredicate(p))
	if p.Detail != "" {
		text += " (" + p.Detail + ")"
	}
	return text
}

func faultPredicate(p haven.Part) string {
	critical := p.State == haven.PartCritical
	switch {
	case p.State == haven.PartAbsent:
		return "is missing"
	case p.Kind == haven.PartTemperature && critical:
		return "is critically high"
	case p.Kind == haven.PartTemperature:
		return "is high"
	case p.Kind == haven.PartBond, p.Kind == haven.PartMultipath:
		return "has lost its redundancy"
	case critical && (p.Kind == haven.PartFan || p.Kind == haven.PartPowerSupply):
		return "has failed"
	case critical:
		return "is in a critical state"
	}
	return "has a warning"
}

// SharedFault holds the texts about a kind of fault that most hosts have.
type SharedFault struct{ Title, Advice string }

// SharedFaultOf returns the texts for a kind of part whose faults can have a common cause.
func SharedFaultOf(kind haven.PartKind) SharedFault {
	return map[haven.PartKind]SharedFault{
		haven.PartTemperature: {"Most hosts are too hot", "Check the cooling of the room."},
		haven.PartPowerSupply: {"Most hosts have lost a power supply", "Check the power feeds, the PDUs and the UPS."},
		haven.PartBond:        {"Most hosts have lost a link of a bond", "Check the switches."},
		haven.PartMultipath:   {"Most hosts have lost a path to their storage", "Check the storage network and the storage's controllers."},
	}[kind]
}

// HardwareTitle returns the title for a host with faults of a degree.
func HardwareTitle(host haven.HostID, degree haven.Degree) string {
	if degree == haven.DegreeNone {
		return fmt.Sprintf("%s reports a faulty part", host)
	}
	return fmt.Sprintf("The hardware of %s is %s", host, degree)
}
