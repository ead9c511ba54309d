package detect

import (
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
)

// followConfig passes a changed configuration to the detector. Only Run's goroutine calls it.
func (lp *Loop) followConfig() {
	cfg := lp.d.Config.Current()
	if cfg == lp.config {
		return
	}
	lp.config = cfg
	if err := lp.detector.SetConfig(detectorcfg.Of(cfg)); err != nil {
		lp.d.Log.Error("the detector keeps its previous timing", "error", err)
	}
	// The age bound for VM lists never shrinks, because a heartbeat that was written under a longer interval may
	// still be on a store.
	lp.lists.maxListAge = max(lp.lists.maxListAge, inventory.MaxAge, 2*cfg.Heartbeat.Interval)
	lp.diskProbe.Reads.configure(cfg.Detection.DiskIdle, cfg.Detection.DiskRepeats)
}
