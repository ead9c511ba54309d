package sim

import "time"

// Chip is how a watchdog device behaves when its time is over.
type Chip int

// The chips. All but the first have the driver iTCO_wdt, which reports the time left.
const (
	FiresOnTime Chip = iota
	FiresLate        // after twice its timeout
	NeverFires       // it counts, and the board's no-reboot strap blocks the reset
	NeverCounts
)

// ReplaceChip gives the host another watchdog device.
func (h *Host) ReplaceChip(c Chip) { h.watchdog.replaced.Store(&c) }

func (d *watchdog) chip() Chip {
	if c := d.replaced.Load(); c != nil {
		return *c
	}
	if chips := d.h.c.s.Chips; len(chips) > 0 {
		return chips[d.h.n%len(chips)]
	}
	return FiresOnTime
}

// countdown returns the time from a pet to the reset. The lock is held.
func (d *watchdog) countdown() time.Duration {
	switch d.chip() {
	case FiresOnTime:
		return d.timeout
	case FiresLate:
		return 2 * d.timeout
	default:
		return 365 * 24 * time.Hour
	}
}

// untilReset returns the time until a running device resets the machine. The lock is held.
func (d *watchdog) untilReset() time.Duration { return d.countdown() - time.Since(d.fedAt) }

func (o openWatchdog) CountsTwice() bool { return o.d.chip() != FiresOnTime }

func (o openWatchdog) Left() (left time.Duration, err error) {
	err = o.d.do(o.l, true, func() {
		switch o.d.chip() {
		case FiresOnTime:
		case NeverCounts:
			left = o.d.timeout
		default:
			left = max(0, o.d.timeout-time.Since(o.d.fedAt)).Truncate(time.Second)
		}
	})
	return left, err
}
