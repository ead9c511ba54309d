package config

import "github.com/haven-ha/haven"

// HardwareKey is the setting for the response to faults of a host's parts.
const HardwareKey = "response.hardware.action"

// HardwareResponse is the response to faults of a host's parts.
type HardwareResponse struct {
	Action haven.HardwareAction
}

// IsZero keeps the default out of the fingerprint, so that it equals the former version's.
func (h HardwareResponse) IsZero() bool { return h.Action == haven.HardwareMigrate }

func (h *HardwareResponse) section() field {
	actions := []haven.HardwareAction{haven.HardwareMigrate, haven.HardwareReport, haven.HardwareOff}
	return section("hardware", "Response to a host whose BMC or kernel reports a faulty part. It never fences a host or stops a VM.", []field{
		enum("action", &h.Action, actions, nil, "report: report the part, and make the host the last choice for VMs. "+
			"migrate: also live-migrate the VMs of a host that is likely to go down soon. off: read no sensors, and forget the faults."),
	})
}
