package sim

import (
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// A closed NFS gate stalls VMs that plain libvirt would have kept running. P12 allows that only for a host whose
// lease has expired, and only until a master reaches it.
const (
	// leaseTerm is the term of a storage lease with the default timers.
	leaseTerm = 10 * time.Second
	// opensWithin is how long a gate may stay closed while a master reaches the agent or the helper.
	opensWithin = 10 * time.Second
	// resetsWithin is how long an agent or helper that a master reaches may take to end a boot whose lease is revoked.
	resetsWithin = 90 * time.Second
)

// hostLease is the recent past of a host's NFS gate.
type hostLease struct {
	answered period // its agent reached a master
	writing  period // its agent or its helper could have written heartbeats
	overdue  period // its gate was closed, although a master could have ended that
	reported bool
}

// sampleGates checks that no gate stays closed that a master could open, and that revoked hosts reset themselves.
func (b *baseline) sampleGates(site siteState, now time.Duration) {
	for i, h := range site.hosts {
		l := &b.hosts[i].lease
		l.answered.observe(now, h.agentAnswered)
		l.writing.observe(now, h.heartbeats && (h.agent || h.helper))
		limit, served := opensWithin, h.nearMaster && (h.agent || h.helper)
		if h.revoked {
			limit = resetsWithin
		}
		l.overdue.observe(now, h.gateClosed && served)
		if l.overdue.until == now && l.overdue.length() > limit && !l.reported {
			l.reported = true
			b.c.check.violate("P12", "the NFS gate of %s is closed, although a master has reached the host for %s", b.c.hosts[i].ID, limit)
		}
	}
}

// checkGateCloses allows a lease to expire only on a host that has lost the master and the store at about the same time.
func (b *baseline) checkGateCloses(e Event, h *Host) {
	l := b.hosts[h.n].lease
	lasted := func(p period) bool { return e.At-p.until <= sampleEvery && p.length() >= leaseTerm }
	switch {
	case lasted(l.answered):
		b.c.check.violate("P12", "the storage lease of %s expires, although it reaches a master", h.ID)
	case lasted(l.writing):
		b.c.check.violate("P12", "the storage lease of %s expires, although its store works", h.ID)
	case e.At-l.answered.until > 2*leaseTerm+authorityAge:
		b.c.check.violate("P12", "the storage lease of %s expires, although it had %s without a master to withdraw it", h.ID, e.At-l.answered.until)
	}
}

// checkRevocation treats the revocation of a running host's lease as its power-off.
func (b *baseline) checkRevocation(e Event, cmd ledger.RevokeLease) {
	h := b.c.Host(b.incidents[cmd.ID])
	if e.Refused != nil || h == nil {
		return
	}
	past := &b.hosts[h.n]
	if h.GateClosed() && !h.frozen() && past.revoked != h.Boot() {
		past.revoked = h.Boot()
		b.checkPowerOff(Event{What: Commit, At: cmd.Entry.At.Sub(b.c.begun), By: cmd.Entry.By}, h)
	}
}
