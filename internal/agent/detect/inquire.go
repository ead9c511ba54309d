package detect

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// ProbeAfterOff bounds the probes of a host whose BMC said off. They only have to
// find a live host that the BMC is wrong about, and such a host answers at once;
// one that does not is looked at again before anything follows.
const ProbeAfterOff = 300 * time.Millisecond

// inquire asks for the evidence that judgements want.
func (pr *Prober) inquire(ctx context.Context, now time.Time, hosts []detector.Judgement) {
	var probed []haven.HostID
	for i := range hosts {
		h := &hosts[i]
		open := pr.inquiries.Admit(now, h)
		if open && len(h.WantProbes) > 0 {
			limit := pr.d.Config.Detection.ProbeTimeout
			if pr.d.Power.Readings.SaysOff(h.Host) {
				limit = min(limit, ProbeAfterOff)
			}
			pr.probeAround(ctx, h.Host, h.WantProbes, h.WantNeighbours, limit)
			if h.Suspected {
				probed = append(probed, h.Host)
			}
		}
		if open && h.WantPower || pr.d.Power.Readings.Unread(h.Host) {
			pr.d.Power.ReadPower(ctx, h.Host)
		}
	}
	pr.diskProbe.askDisks(ctx, probed)
}

// InquiriesPerSecond is at how many further hosts a master begins to look in a second: a rack.
// One that was late for a moment suspects hundreds that are well. A dozen connections about
// each would keep it late for good (P8).
const InquiriesPerSecond = 48

// Inquiries are the hosts that are looked at. A suspect that is not among them yet stays one:
// nothing is concluded without probes, and it counts for the brake (P5, P6).
type Inquiries struct {
	Open   map[haven.HostID]bool
	second time.Time // when the present one began
	opened int       // in it
}

// Admit says whether a host is looked at. Once it is, it is until its trouble ends.
func (q *Inquiries) Admit(now time.Time, h *detector.Judgement) bool {
	if len(h.WantProbes) == 0 && !h.WantPower {
		if !h.Suspected && h.Left == haven.LeaveNone {
			delete(q.Open, h.Host)
		}
		return false
	}
	if now.Sub(q.second) >= time.Second {
		q.second, q.opened = now, 0
	}
	if !q.Open[h.Host] && q.opened < InquiriesPerSecond {
		q.Open[h.Host] = true
		q.opened++
	}
	return q.Open[h.Host]
}
