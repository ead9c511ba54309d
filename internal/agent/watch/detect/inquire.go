package detect

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// ProbeAfterOff is the timeout for probing a host whose BMC reports that it is off. It is short because the
// probe only has to catch a BMC that is wrong, and a running host answers at once. A host that does not
// answer is checked again before any action is taken.
const ProbeAfterOff = 300 * time.Millisecond

// requestEvidence requests the evidence that the detector asks for.
func (pr *Prober) requestEvidence(ctx context.Context, now time.Time, hosts []detector.HostResult) {
	var probed []haven.HostID
	for i := range hosts {
		h := &hosts[i]
		open := pr.inquiries.Admit(now, h)
		if open && len(h.WantProbes) > 0 {
			limit := pr.d.Config.Current().Detection.ProbeTimeout
			if pr.d.Power.Readings.ReportsOff(h.Host) {
				limit = min(limit, ProbeAfterOff)
			}
			pr.probeWithNeighbours(ctx, pr.d.Tasks, h.Host, h.WantProbes, h.WantNeighbours, limit)
			if h.Suspected || pr.mayRunUnseen(h) {
				probed = append(probed, h.Host)
			}
		}
		if (open && h.WantPower) || pr.d.Power.Readings.TakeNewBoot(h.Host) {
			pr.d.Power.ReadPower(ctx, h.Host)
		}
	}
	pr.diskProbe.startDiskChecks(ctx, probed)
}

// mayRunUnseen reports whether a host has shut down, writes no heartbeats and may have power. Its VMs can restart
// elsewhere without a proof, and only their disks would show that somebody has started them there again (P1).
func (pr *Prober) mayRunUnseen(h *detector.HostResult) bool {
	if h.Verdict != haven.VerdictShutdown || h.PowerOff {
		return false
	}
	return pr.diskProbe.loop.Known(h.Host, nil).HeartbeatsStopped()
}

// inquiriesPerSecond is how many new suspects a master starts to investigate per second: about one
// rack. A master that stalled briefly suspects hundreds of healthy hosts, and a dozen connections for
// each would keep it overloaded (P8).
const inquiriesPerSecond = 48

// inquiries tracks the hosts under investigation. A suspect that is still waiting stays a suspect:
// nothing is concluded without probes, and it counts towards the safety limit (P5, P6).
type inquiries struct {
	Open   map[haven.HostID]bool
	second time.Time // start of the current one-second window
	opened int       // hosts admitted in that window
}

// Admit reports whether to collect evidence about a host now. Once admitted, a host stays so until it
// is neither suspected nor leaving.
func (q *inquiries) Admit(now time.Time, h *detector.HostResult) bool {
	if len(h.WantProbes) == 0 && !h.WantPower {
		if !h.Suspected && h.Left == haven.LeaveNone {
			delete(q.Open, h.Host)
		}
		return false
	}
	if now.Sub(q.second) >= time.Second {
		q.second, q.opened = now, 0
	}
	if !q.Open[h.Host] && q.opened < inquiriesPerSecond {
		q.Open[h.Host] = true
		q.opened++
	}
	return q.Open[h.Host]
}
