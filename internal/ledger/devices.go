package ledger

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// Limits on the records about one host's fence devices.
const (
	MaxDeviceDoubts = 16
	maxDoubtBytes   = 600
	maxAccepted     = 32
)

// DeviceDoubt records why a fence device seems to control a different host. While a host has such a
// doubt, none of its devices gets a power command.
type DeviceDoubt struct {
	Device string `json:"device"` // its key
	GUID   string `json:"guid,omitempty"`
	Why    string `json:"why"` // names both identities
	// SameGUIDDevice is another host's device that reports the same GUID, if that caused the doubt.
	SameGUIDDevice string `json:"twin,omitempty"`
}

// DoubtDevices replaces all doubts about a host's fence devices. An empty list clears them.
type DoubtDevices struct {
	Host   haven.HostID  `json:"host"`
	Doubts []DeviceDoubt `json:"doubts,omitempty"`
	// ClearCount is the value of [PowerTrust.ClearCount] when the doubts were found, so that a late command
	// cannot undo an operator's trust.
	ClearCount uint64 `json:"cleared,omitempty"`
}

func (DoubtDevices) kind() string { return "doubt-devices" }

func (c DoubtDevices) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return notRegistered(c.Host)
	case c.ClearCount != h.Power.ClearCount:
		return reject("the devices of %s were cleared %d times, that was found when it was %d", c.Host, h.Power.ClearCount, c.ClearCount)
	case len(c.Doubts) > MaxDeviceDoubts:
		return reject("%d devices of %s: at most %d", len(c.Doubts), c.Host, MaxDeviceDoubts)
	}
	for _, d := range c.Doubts {
		if d.Device == "" || d.Why == "" || len(d.Device)+len(d.GUID)+len(d.Why)+len(d.SameGUIDDevice) > maxDoubtBytes {
			return reject("a doubt of %s without device or reason, or of more than %d bytes", c.Host, maxDoubtBytes)
		}
	}
	if !h.Power.HasDoubts(c.Doubts) {
		h.Power.Requested = TrustRequest{}
	}
	h.Power.Doubts = slices.Clone(c.Doubts)
	if len(h.Power.Doubts) == 0 {
		h.Power.Doubts = nil
	}
	return nil
}

// WhyBlocked returns why no power command may be sent to a host's devices, or "". A device that is
// distrusted or seems to control another host proves nothing, and might power off a healthy host. The
// usual cause is two swapped addresses.
func (p PowerTrust) WhyBlocked() string {
	var whys []string
	if p.Distrust != "" {
		whys = append(whys, "its fence device is not trusted: "+p.Distrust)
	}
	for _, d := range p.Doubts {
		whys = append(whys, "device "+d.Device+": "+d.Why)
	}
	if len(whys) > 0 && p.Requested.By != "" {
		whys = append(whys, "an operator's trust takes effect once the host reports and the device reads on")
	}
	return strings.Join(whys, "; ")
}

// WhyDoubted returns why the power state that a host's devices report is not a proof, or "".
func (p PowerTrust) WhyDoubted() string {
	if p.Distrust != "" {
		return p.Distrust
	}
	return p.WhyBlocked()
}

// accept returns the state after an operator has trusted the devices: the doubted GUIDs are accepted
// as the host's own.
func (p PowerTrust) accept(guid string) PowerTrust {
	accepted := slices.Clone(p.AcceptedGUIDs)
	for _, d := range p.Doubts {
		if d.GUID != "" && !slices.Contains(accepted, d.GUID) {
			accepted = append(accepted, d.GUID)
		}
	}
	return PowerTrust{GUID: guid, ClearCount: p.ClearCount + 1, AcceptedGUIDs: keepLast(accepted, maxAccepted), Storage: p.Storage}
}

// RestoreTrust ends a distrust that a wrong address caused: the settings have changed since, and the
// device at the present address shows the recorded GUID.
type RestoreTrust struct {
	Host        haven.HostID `json:"host"`
	WrongTarget string       `json:"wrong_target"`
}

func (RestoreTrust) kind() string { return "restore-trust" }
func (RestoreTrust) since() int   { return restoreTrustLevel }

func (c RestoreTrust) applies(s *State) bool {
	h := s.Hosts[c.Host]
	return h != nil && c.WrongTarget != "" && h.Power.WrongTarget == c.WrongTarget
}

func (c RestoreTrust) apply(s *State, _ Position) error {
	if c.applies(s) {
		p := &s.Hosts[c.Host].Power
		p.Distrust, p.WrongTarget = "", ""
	}
	return nil
}

func (c RestoreTrust) events(s *State) []Event {
	if !c.applies(s) {
		return nil
	}
	return singleEvent(Event{Kind: "hold-over", Host: c.Host, Text: "The fence device of " + string(c.Host) + " is trusted again: its address was corrected"})
}
