package watchdog

import (
	"fmt"
	"time"
)

// holding is what a Keeper knows about the holder. The holder is a separate process
// (haven-watchdog.service) that keeps the watchdog device open while no agent runs. The action
// Hold passes the device to it, and Release makes it close the device.
type holding struct {
	// mayBeHeld is set while the holder may have the device: a request that failed may still have
	// arrived. The device cannot be stopped then, because only the last close stops it.
	mayBeHeld bool
	// ended is set when the holder gave the device up or lost it. The disarm is then completed,
	// even if it is no longer wanted.
	ended bool

	holdAt, releaseAt time.Duration // the earliest next tries
	trouble           string
}

// retryRelease is the pause after a failed Release. The device is petted in between.
const retryRelease = 500 * time.Millisecond

func (k *Keeper) wantsHolder(now time.Duration) bool {
	return !k.disarming && (k.want.KeepOpen || k.want.Shared) && !k.record.Held && now >= k.holding.holdAt
}

// markHeld records that the holder has the device.
func (k *Keeper) markHeld() {
	if !k.record.Held {
		k.record.HeldForHelper = k.want == nil || !k.want.KeepOpen
	}
	k.holding, k.record.Held = holding{mayBeHeld: true}, true
	k.markRecordChanged()
}

// followKeepOpen lets the deadline rely on a holder that had the device before KeepOpen was set.
func (k *Keeper) followKeepOpen() {
	if k.record.HeldForHelper && k.want != nil && k.want.KeepOpen {
		k.record.HeldForHelper = false
		k.markRecordChanged()
	}
}

// finishHolding takes the result of Hold or Release.
func (k *Keeper) finishHolding(now time.Duration, d Done) {
	h := &k.holding
	switch {
	case d.Action == Hold && d.Err == nil:
		k.markHeld()
	case d.Action == Hold:
		h.mayBeHeld, h.holdAt = true, now+retryOpen
		h.trouble = fmt.Sprintf("the helper cannot feed it, so the host is reset if its agent fails: %v", d.Err)
		if k.want.KeepOpen {
			h.trouble = fmt.Sprintf("keep_open has no effect, so recovery takes %s longer, and the host is reset if its agent fails: %v", k.record.countdown(), d.Err)
		}
	default:
		// Even a failed request may have taken effect.
		*h = holding{ended: true, mayBeHeld: d.Err != nil, releaseAt: now + retryRelease}
		if d.Err != nil {
			h.trouble = fmt.Sprintf("it cannot be disarmed while it is kept open: %v", d.Err)
		}
	}
}
