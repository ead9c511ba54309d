package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// powerOffHeadStart is how long a first power-off may take before a watchdog's proof overtakes it. After an ordinary
// failure it has about that long anyway, even with the fast timing.
const powerOffHeadStart = 15 * time.Second

// powerOffGoesFirst reports whether the proof by a host's watchdog waits for a power-off. A chip that does not fire
// makes that proof false for a hung kernel, so a power device that works is the better evidence (P2). It is normally
// tried long before the deadline, but not if a stall of the storage has delayed the verdict.
func (fc *fencer) powerOffGoesFirst(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) bool {
	attempt, pending := in.PendingAttempt()
	switch {
	case view.Verdict != haven.VerdictFailed, !view.DevicesAnswer:
		return false
	case !view.BMC.On && !pending: // During an attempt, "off" is about to be confirmed.
		return false
	case len(in.Attempts) > 1, len(in.Attempts) == 1 && !pending: // The device has had its try.
		return false
	case fc.powerOffHold(s, h, in, view).Reason != "": // No limit and no wait delays a proof (P6).
		return false
	}
	if fc.watchdogWaits[in.ID].IsZero() {
		fc.watchdogWaits[in.ID] = fc.now
	}
	waited := fc.now.Sub(fc.watchdogWaits[in.ID])
	if pending {
		waited = max(waited, fc.now.Sub(attempt.BegunAt))
	}
	if waited >= powerOffHeadStart {
		return false
	}
	fc.wake(powerOffHeadStart - waited)
	return true
}
