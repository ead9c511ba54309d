package power

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// suspectedWithin is how long before a host becomes suspected its fence device may have stopped answering,
// for both to count as one outage.
const suspectedWithin = 30 * time.Second

// aliveAfter is how long after a device's outage its host must have been alive, for a later failure to be another event.
const aliveAfter = 30 * time.Second

// gap is a period in which a device was asked, and did not answer.
type gap struct {
	from, until time.Time
	// usualLatency is the duration of the device's last reading before the gap.
	usualLatency time.Duration
}

// isOutage reports whether the gap is too long for a lost packet or a slow device. A fence interrupts
// a reading and begins its own, so a working device can take twice its usual time.
func (g gap) isOutage() bool {
	return !g.from.IsZero() && g.until.Sub(g.from) >= answerTimeout+2*g.usualLatency
}

// coincidesWith reports whether the gap is an outage that began at about the time when the host became
// suspected, or later.
func (g gap) coincidesWith(suspected time.Time) bool {
	if g.from.Before(suspected.Add(-suspectedWithin)) {
		return false
	}
	g.from = latest(g.from, suspected)
	return g.isOutage()
}

// gaps follows the answers of one device.
type gaps struct {
	open gap // from is zero while no request is unanswered
	last gap // the latest outage that has ended
}

func (g *gaps) asked(at time.Time) {
	if g.open.from.IsZero() {
		g.open.from = at
	}
}

func (g *gaps) answered(at time.Time, took time.Duration) {
	if g.open.until = at; g.open.isOutage() {
		g.last = g.open
	}
	g.open = gap{usualLatency: took}
}

// fellSilent reports whether the device has had an outage together with a host that is suspected. A host can
// outlive the outage and stay suspected, as when its agent is down.
func (g gaps) fellSilent(now, suspected, lastAlive time.Time) bool {
	g.open.until = now
	outlived := lastAlive.After(g.last.until.Add(aliveAfter))
	return g.open.coincidesWith(suspected) || (g.last.coincidesWith(suspected) && !outlived)
}

// Outage describes the power devices of a host that has been suspected since the given time. lost means
// that all of them fell silent with it, even if they are back. on means that one of them now reports "on".
func (p *Readings) Outage(host haven.HostID, now, suspected time.Time) (lost, on bool) {
	devices := slices.DeleteFunc(slices.Concat(p.layout.Load().levels[host]...), func(d Device) bool { return !d.reportsPower() })
	lost = len(devices) > 0
	for _, d := range devices {
		c := p.Contacts.get(d.Key)
		lost = lost && c.gaps.fellSilent(now, suspected, p.LastAlive(host))
		on = on || (c.State == haven.PowerOn && c.At.After(suspected) && !c.overdue())
	}
	return lost, on
}
