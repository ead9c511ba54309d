package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// probeAfterOff bounds the probes of a host whose BMC said off. They only have to
// find a live host that the BMC is wrong about, and such a host answers at once;
// one that does not is looked at again before anything follows.
const probeAfterOff = 300 * time.Millisecond

// inquire asks for the evidence that judgements want.
func (pr *detectProber) inquire(ctx context.Context, now time.Time, hosts []detector.Judgement) {
	var probed []haven.HostID
	for i := range hosts {
		h := &hosts[i]
		open := pr.inquiries.admit(now, h)
		if open && len(h.WantProbes) > 0 {
			limit := pr.d.Config.Detection.ProbeTimeout
			if pr.d.Power.power.saysOff(h.Host) {
				limit = min(limit, probeAfterOff)
			}
			pr.probeAround(ctx, h.Host, h.WantProbes, h.WantNeighbours, limit)
			if h.Suspected {
				probed = append(probed, h.Host)
			}
		}
		if open && h.WantPower || pr.d.Power.power.unread(h.Host) {
			pr.d.Power.readPower(ctx, h.Host)
		}
	}
	pr.toDiskProbe.askDisks(ctx, probed)
}

// inquiriesPerSecond is at how many further hosts a master begins to look in a second: a rack.
// One that was late for a moment suspects hundreds that are well. A dozen connections about
// each would keep it late for good (P8).
const inquiriesPerSecond = 48

// inquiries are the hosts that are looked at. A suspect that is not among them yet stays one:
// nothing is concluded without probes, and it counts for the brake (P5, P6).
type inquiries struct {
	open   map[haven.HostID]bool
	second time.Time // when the present one began
	opened int       // in it
}

// admit says whether a host is looked at. Once it is, it is until its trouble ends.
func (q *inquiries) admit(now time.Time, h *detector.Judgement) bool {
	if len(h.WantProbes) == 0 && !h.WantPower {
		if !h.Suspected && h.Left == haven.LeaveNone {
			delete(q.open, h.Host)
		}
		return false
	}
	if now.Sub(q.second) >= time.Second {
		q.second, q.opened = now, 0
	}
	if !q.open[h.Host] && q.opened < inquiriesPerSecond {
		q.open[h.Host] = true
		q.opened++
	}
	return q.open[h.Host]
}
