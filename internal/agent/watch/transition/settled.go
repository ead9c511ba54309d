package transition

import "context"

// Settle ends this host's transition to new timing and stores. It is called when the master confirms that
// all live hosts use the settings identified by paceID.
func (t *Tracker) Settle(paceID string) {
	if paceID == "" {
		return
	}
	t.d.Config.EndTransition(paceID)
	if cfg := t.d.Config.Current(); cfg.Transition() == nil && cfg.TimingID() == paceID {
		select {
		case t.settled <- cfg.SettledMark():
		default: // Run is busy. The master's next answer calls Settle again.
		}
	}
}

// Run saves the marks that Settle queues, until ctx ends. A mark tells the helper process that it can drop
// the previous settings too. Saving has its own goroutine so that a slow disk cannot delay reports.
func (t *Tracker) Run(ctx context.Context) error {
	var saved, failed string
	for {
		select {
		case <-ctx.Done():
			return nil
		case mark := <-t.settled:
			if mark == saved || t.d.SaveSettled == nil {
				continue
			}
			if err := t.d.SaveSettled(mark); err == nil {
				saved = mark
			} else if mark != failed {
				failed = mark
				t.d.Log.Warn("the helper keeps its previous timing and stores until the data directory is writable", "error", err)
			}
		}
	}
}
