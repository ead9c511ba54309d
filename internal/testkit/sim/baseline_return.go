package sim

import "time"

// PoweredOnWithin is how long a host that Haven switched off may stay off while no exception of P12 applies.
const PoweredOnWithin = 3 * time.Minute

// hostReturn follows a host that Haven has switched off. Once the host is on again, the check of the
// VMs' starts takes over.
type hostReturn struct {
	// lastOff is when Haven last switched it off, and repeated whether that was the second time in a day.
	lastOff  time.Duration
	repeated bool
	owed     bool   // Haven has to switch it on
	due      period // that is owed, and no exception applies
}

// SwitchedOff is the event of a host that loses power by a fence command.
const SwitchedOff What = "switched-off"

func (r *hostReturn) switchedOff(at time.Duration) {
	r.repeated = r.lastOff > 0 && at-r.lastOff < 24*time.Hour
	r.lastOff, r.owed = at, !r.repeated
}

// sampleReturns checks that each host that Haven switched off is switched on again in time.
func (b *baseline) sampleReturns(site siteState, now time.Duration) {
	for i, h := range site.hosts {
		r := &b.hosts[i].back
		// Planned work and disarming leave the host's power to the operator.
		r.owed = r.owed && !h.power && !h.planned && !site.disarmed
		r.due.observe(now, r.owed && h.bmc && site.hasMaster())
		if r.owed && r.due.until == now && r.due.length() > PoweredOnWithin {
			r.owed = false
			b.c.check.violate("P12", "Haven switched %s off %s ago, and has not switched it on again", b.c.hosts[i].ID, now-r.lastOff)
		}
	}
}

// sentOff follows the last power-off that Haven has sent to a host.
type sentOff struct {
	sent    bool
	agentUp time.Duration // when the host's agent first started afterwards, or 0
}

func (o *sentOff) see(e Event) {
	switch {
	case e.What == BMCOff || e.What == SwitchedOff:
		*o = sentOff{sent: true}
	case e.What == AgentUp && o.agentUp == 0:
		o.agentUp = e.At
	}
}

// allowsPowerOn reports whether a power-off was sent, and the host's agent had not started again at that time.
func (o *sentOff) allowsPowerOn(at time.Duration) bool {
	return o.sent && (o.agentUp == 0 || at < o.agentUp)
}

// checkPowerOn allows Haven to switch on only a host to which it has sent a power-off, and once a day.
// It uses the time of the decision, because an entry that waited for a majority may commit after the host has booted.
func (b *baseline) checkPowerOn(h *Host, decided time.Duration) {
	if past := b.hosts[h.n]; !past.sentOff.allowsPowerOn(decided) {
		b.c.check.violate("P12", "Haven switches %s on, although it did not switch it off", h.ID)
	} else if past.back.repeated {
		b.c.check.violate("P12", "Haven switches %s on after its second power-off in a day", h.ID)
	}
}
