package transition

import "context"

// Settle takes the master's answer that all live hosts run the timing and stores with this ID.
func (t *Tracker) Settle(paceID string) {
	if paceID == "" {
		return
	}
	t.d.Config.Settle(paceID)
	if cfg := t.d.Config.Current(); cfg.Transition() == nil && cfg.PaceID() == paceID {
		select {
		case t.settled <- cfg.SettledMark():
		default: // The next answer repeats it.
		}
	}
}

// Run tells the helper which settings are settled, until ctx ends. Reports must not wait for the disk.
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
