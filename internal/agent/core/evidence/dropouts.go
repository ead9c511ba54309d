package evidence

import (
	"time"

	"github.com/haven-ha/haven"
)

// The detector needs a heartbeat store that works without interruption. If a store has failed on a host
// maxDropouts times, each within DropoutWindow of the previous failure, predictions treat it as broken on
// that host even while it works.
const (
	maxDropouts   = 3
	DropoutWindow = 30 * time.Second
)

// dropoutRun counts the recent failures of one store on one host.
type dropoutRun struct {
	count  int
	down   bool
	failed time.Time // when it last stopped working
}

// countDropouts continues the counts of the host's previous report, which may be nil. Every report must count: a
// reader that looks only now and then can miss every failure of a store that fails at regular intervals.
func (r *HostReport) countDropouts(old *HostReport) {
	for _, s := range r.Observer.Stores {
		var run dropoutRun
		if old != nil && r.At.Sub(old.dropouts[s.Store].failed) <= DropoutWindow {
			run = old.dropouts[s.Store]
		}
		down := s.Hung || s.OwnReadBack != haven.Yes
		if down && !run.down {
			run.count, run.failed = run.count+1, r.At
		}
		if run.down = down; run.count == 0 {
			continue
		}
		if r.dropouts == nil {
			r.dropouts = map[string]dropoutRun{}
		}
		r.dropouts[s.Store] = run
	}
}

// KeepsDroppingOut reports whether a store has failed on the host again and again, up to this report.
func (r *HostReport) KeepsDroppingOut(store string) bool {
	return r.dropouts[store].count >= maxDropouts
}
