package detect

import (
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
)

// An isolated master of two hosts keeps its majority through the store, but may reach no BMC and no
// operator. So it lets the other host take over, unless that is isolated too. If the other host cannot
// lead, this one goes on, and tries again much later.
const (
	handOverAfter = 10 * time.Second
	handOverTakes = 10 // Raft heartbeat timeouts
	handOverEvery = 5 * time.Minute
)

type handOver struct{ due time.Time }

// Step reports whether to stand aside now.
func (h *handOver) Step(now time.Time, onlySelfIsolated, leads bool) bool {
	switch {
	case !onlySelfIsolated:
		h.due = time.Time{}
	case h.due.IsZero():
		h.due = now.Add(handOverAfter)
	case leads && !now.Before(h.due):
		h.due = now.Add(handOverEvery)
		return true
	}
	return false
}

func (w *SelfWatch) handOverIfIsolated(now time.Time, state isolation.State) {
	d, onlySelf := w.Check.d, false
	if state == isolation.Isolated && d.Consensus.IsPair() {
		other, alive := d.Consensus.OtherHeartbeat(d.Consensus.Election.Store().Name)
		onlySelf = alive && !other.Isolated
	}
	if w.handOver.Step(now, onlySelf, d.Consensus.IsMaster()) {
		d.Log.Warn("this master is isolated, and lets the other host take over")
		d.Consensus.Election.StandAside(handOverTakes * d.Config.Current().Raft.Heartbeat)
	}
}
