package power

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// IdentityDoubts returns, by host, the fence devices that seem to belong to another host. Each such finding
// is called a doubt, and blocks power commands. It compares device GUIDs with host UUIDs and with
// each other. A GUID that an operator accepted is not doubted.
func (pw *Devices) IdentityDoubts(s *ledger.State) map[haven.HostID][]ledger.DeviceDoubt {
	var stations []fencing.Station
	guids := map[string]fencing.GUID{}
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		for i, key := range pw.DeviceKeys(id) {
			guid := pw.Readings.guid(key)
			if guid == "" && i == 0 {
				guid = fencing.GUID(h.Power.GUID).Clean()
			}
			guids[key] = guid
			accepted := guid != "" && slices.Contains(h.Power.AcceptedGUIDs, string(guid))
			stations = append(stations, fencing.Station{Host: id, Key: key, GUID: guid, UUID: h.UUID, Accepted: accepted})
		}
		if len(pw.DeviceKeys(id)) == 0 && h.UUID != "" {
			stations = append(stations, fencing.Station{Host: id, UUID: h.UUID})
		}
	}
	found := fencing.Identify(stations)
	out := map[haven.HostID][]ledger.DeviceDoubt{}
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		for _, key := range pw.DeviceKeys(id) {
			guid := guids[key]
			before := slices.IndexFunc(h.Power.Doubts, func(d ledger.DeviceDoubt) bool { return d.Device == key && !aboutPlaceholder(d) })
			is, doubted := found[key]
			switch {
			case pw.Readings.layout.Load().shared[key] != "":
				// An operator cannot accept this: a command for one host would hit the other.
				out[id] = append(out[id], ledger.DeviceDoubt{Device: key, Why: pw.Readings.layout.Load().shared[key] + "; correct the configuration"})
			case doubted:
				out[id] = append(out[id], ledger.DeviceDoubt{Device: key, GUID: string(guid), Why: is.Why, SameGUIDDevice: is.Twin})
			case before >= 0 && (pw.Readings.guidUnknown(key) || pw.doubtRemains(h.Power.Doubts[before], guid)):
				out[id] = append(out[id], h.Power.Doubts[before])
			}
		}
	}
	return out
}

// aboutPlaceholder reports whether a stored doubt arose because an old version took a placeholder for a GUID.
func aboutPlaceholder(d ledger.DeviceDoubt) bool {
	return d.GUID != "" && fencing.GUID(d.GUID).Clean() == ""
}

// doubtRemains reports whether to keep a doubt that an earlier master recorded because two devices had the
// same GUID. The doubt stays until this master has itself read the other device, the twin. The GUID that the
// ledger holds for the twin is not enough to clear it (P7).
func (pw *Devices) doubtRemains(before ledger.DeviceDoubt, guid fencing.GUID) bool {
	return before.SameGUIDDevice != "" && before.GUID == string(guid) && pw.Readings.guidUnknown(before.SameGUIDDevice)
}

// DoubtCommands returns the commands that bring the ledger's doubts up to date.
func (pw *Devices) DoubtCommands(s *ledger.State, doubts map[haven.HostID][]ledger.DeviceDoubt) []ledger.Command {
	var cmds []ledger.Command
	for _, id := range s.HostIDs() {
		if h := s.Hosts[id]; !slices.Equal(doubts[id], h.Power.Doubts) {
			cmds = append(cmds, ledger.DoubtDevices{Host: id, Doubts: doubts[id], ClearCount: h.Power.ClearCount})
		}
	}
	return cmds
}

// WrongDevice returns why no command may be sent to a host's devices, or an empty string. It checks the
// ledger, and also recent readings that are not in the ledger yet.
func (pw *Devices) WrongDevice(host haven.HostID) (why string) {
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[host]
		if h == nil {
			return
		}
		if why = h.Power.WhyBlocked(); why == "" {
			why = ledger.PowerTrust{Doubts: pw.IdentityDoubts(s)[host]}.WhyBlocked()
		}
	})
	return why
}

// recordGUID records the GUID that a device reported.
func (p *Readings) recordGUID(key string, guid fencing.GUID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.Trust[key]; t != nil {
		t.Meet(guid)
	}
}

// guidUnknown reports whether a configured device has not been read yet or reported no GUID.
func (p *Readings) guidUnknown(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.Trust[key]
	return t != nil && t.Seen() == ""
}

// guid returns the GUID that a device reported last, or an empty string.
func (p *Readings) guid(key string) fencing.GUID {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.Trust[key]; t != nil {
		return t.Seen()
	}
	return ""
}

// expectedGUID returns the GUID that a device must show to get a power command, or an empty string.
func (p *Readings) expectedGUID(key string) fencing.GUID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trustOf(key).Expected()
}
