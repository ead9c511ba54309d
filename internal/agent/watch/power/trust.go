package power

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// trustOf returns a device's trust record, which decides whether its "off" counts as proof. For a
// device that has just been removed it returns a blank record. The caller holds p.mu.
func (p *Readings) trustOf(key string) *fencing.Trust {
	if t := p.Trust[key]; t != nil {
		return t
	}
	return new(fencing.Trust)
}

// RecordAlive records a sign of life for all devices of a host. Signs arrive on several paths; one that is older
// than the latest is ignored.
func (p *Readings) RecordAlive(host haven.HostID, keys []string, boot haven.BootID, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(keys) == 0 || !at.After(p.lastAlive[host]) {
		return
	}
	p.lastAlive[host] = at
	for _, key := range keys {
		p.trustOf(key).Alive(boot, at)
	}
}

// RecordProbeAnswer records for all devices of a host that its agent or helper answered a probe.
func (p *Readings) RecordProbeAnswer(keys []string, asked, answered time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range keys {
		p.trustOf(key).Answered(asked, answered)
	}
}

// LastAlive returns when a report or heartbeat last showed the host alive, or zero.
func (p *Readings) LastAlive(host haven.HostID) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastAlive[host]
}

// ApplyLedgerTrust passes the ledger's GUID to a host's first device. If an operator has cleared a distrust since
// the last call, this agent's own distrust of the host's devices is dropped too.
func (p *Readings) ApplyLedgerTrust(host haven.HostID, keys []string, trust ledger.PowerTrust) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if trust.ClearCount > p.cleared[host] {
		for _, key := range keys {
			p.trustOf(key).Clear()
		}
		p.cleared[host] = trust.ClearCount
	}
	if len(keys) > 0 {
		p.trustOf(keys[0]).Record(fencing.GUID(trust.GUID))
	}
}

// TrustFindings returns what the ledger should record about a host's devices: the GUID of the first, and why any
// of them is distrusted.
func (p *Readings) TrustFindings(keys []string) (guid fencing.GUID, distrust string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, key := range keys {
		if g, ok := p.trustOf(key).Learned(); ok && i == 0 {
			guid = g
		}
		if why := p.trustOf(key).Distrusted(); why != "" {
			distrust = why
		}
	}
	return guid, distrust
}

// Trusted reports whether the device's "off" readings can prove that its host is off, and why. first is the
// earliest of those readings. ledgerDistrust is the ledger's reason to distrust the device, or "".
func (p *Readings) Trusted(key string, first fencing.Reading, ledgerDistrust string) (bool, string) {
	if ledgerDistrust != "" {
		return false, ledgerDistrust
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.Trust[key]
	if t == nil {
		return false, "the device is not configured"
	}
	if p.layout.Load().needsCompletion[key] && p.layout.Load().shared[key] == "" {
		return true, "only a completed off command counts as proof" // Its status cannot verify it.
	}
	return t.Judge(first.Start, first.GUID)
}

// WouldTrust reports whether an off from the device would be trusted now, assuming the GUID of its last
// reading.
func (p *Readings) WouldTrust(host haven.HostID, key, ledgerDistrust string, now time.Time) (bool, string) {
	next := fencing.Reading{Start: now}
	p.mu.Lock()
	for _, r := range p.readings[host] {
		if r.Device == key {
			next.GUID = r.GUID
		}
	}
	p.mu.Unlock()
	return p.Trusted(key, next, ledgerDistrust)
}

// LedgerTrust returns the ledger's record of a host's devices.
func (pw *Devices) LedgerTrust(host haven.HostID) (known ledger.PowerTrust) {
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil {
			known = h.Power
		}
	})
	return known
}

// firstDevice returns the target and the last GUID of the device whose GUID the ledger records.
func (pw *Devices) firstDevice(host haven.HostID) (target string, guid fencing.GUID) {
	keys := pw.DeviceKeys(host)
	if len(keys) == 0 {
		return "", ""
	}
	dev, _ := pw.directDevice(host, keys[0])
	return dev.target, pw.Readings.guid(keys[0])
}

// WrongTarget returns the target (see targetOf) of a host's BMC if the BMC reports a different GUID
// from the one in the ledger. Otherwise it returns "".
func (pw *Devices) WrongTarget(host haven.HostID, known ledger.PowerTrust) string {
	recorded := fencing.GUID(known.GUID).Clean()
	if target, guid := pw.firstDevice(host); guid != "" && recorded != "" && guid != recorded {
		return target
	}
	return ""
}

// AddressCorrected reports whether a BMC that was distrusted for reporting the wrong GUID has been given
// another address in the settings, and reports the recorded GUID there. If the right GUID merely reappears
// at the old address, the BMC stays distrusted.
func (pw *Devices) AddressCorrected(host haven.HostID, known ledger.PowerTrust) bool {
	if known.WrongTarget == "" {
		return false
	}
	target, guid := pw.firstDevice(host)
	return target != known.WrongTarget && guid != "" && guid == fencing.GUID(known.GUID).Clean()
}
