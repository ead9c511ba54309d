package detect

import (
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
)

// In a two-host cluster, the shared store casts the third vote, so a master that has lost its network stays
// master. But it may reach no BMC and no operator. After handOverAfter it therefore steps down for the other
// host, unless that host is isolated too. If the other host does not take over, this host remains the master
// and tries again after handOverEvery.
const (
	handOverAfter = 10 * time.Second
	handOverTakes = 10 // how long the master stands aside, in Raft heartbeat timeouts
	handOverEvery = 5 * time.Minute
)

type handOver struct{ due time.Time }

// Step reports whether this master should step down now.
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
