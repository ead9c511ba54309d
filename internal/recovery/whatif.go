package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// FenceHolds returns, for each host that would not be powered off if it failed now, the hold
// that its incident would get. It leaves out what holds the whole cluster.
func FenceHolds(s *ledger.State, cfg Config, now time.Time) map[haven.HostID]haven.Hold {
	m, armed := New(cfg), *s
	m.now, armed.Disarm = now, nil
	holds := map[haven.HostID]haven.Hold{}
	for id, h := range s.Hosts {
		if hold := m.fencing.fenceHold(&armed, h, &ledger.Incident{Host: id}, HostView{}); hold.Reason != "" {
			holds[id] = hold
		}
	}
	return holds
}

// ListsVMs reports whether a host could confirm that it does not run a VM: through its agent,
// its heartbeat, or the final heartbeat of an orderly shutdown.
func ListsVMs(view HostView, boot haven.BootID) bool {
	beats := view.Beat.Complete && (view.Beat.Boot == boot || view.Rebooted) && !view.Beat.Since.IsZero()
	return view.Connected || beats && (reportsByHeartbeat(view.Verdict) || view.Verdict == haven.VerdictStopped) || shutDownCleanly(view, boot)
}
