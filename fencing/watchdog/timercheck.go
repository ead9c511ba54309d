package watchdog

import (
	"fmt"
	"time"
)

// A timer counts as stuck after stuckReadings equal readings in a row, which span 2 s. Drivers report
// whole seconds. The device is not petted meanwhile, so one with a short timeout is not checked.
const (
	readingPause      = 250 * time.Millisecond
	stuckReadings     = 9
	minCheckedTimeout = 4 * time.Second
)

// timerCheck is the state of the check that the device's timer moves, which precedes the first declaration.
type timerCheck struct {
	due           bool
	timeLeft      time.Duration // the last reading
	readAt        time.Duration
	equalReadings int // readings with that value since the last pet
}

func (k *Keeper) checksTimer() bool {
	return k.timer.due && !k.disarming && k.record.Timeout >= minCheckedTimeout
}

// nextReading requests a reading. After a delay it pets instead, which starts the check again.
func (k *Keeper) nextReading(now time.Duration, out *Output) {
	const longestWithoutPet = (stuckReadings + 1) * readingPause
	switch {
	case now-k.lastPet > longestWithoutPet:
		out.Do = Pet
	case k.timer.equalReadings == 0 || now-k.timer.readAt >= readingPause:
		out.Do = ReadTimer
	default:
		out.Next = k.timer.readAt + readingPause
	}
}

// finishReading takes the result of ReadTimer.
func (k *Keeper) finishReading(now time.Duration, d Done) {
	t := &k.timer
	if d.Left == 0 || (t.equalReadings > 0 && d.Left != t.timeLeft) {
		t.due = false
		return
	}
	t.timeLeft, t.readAt, t.equalReadings = d.Left, now, t.equalReadings+1
	if t.equalReadings >= stuckReadings {
		k.unusableReason = fmt.Sprintf("the timer of %s stays at %s, so it would never reset the host; enable it in the firmware or choose another device, and restart the agent",
			k.record.Device, d.Left)
	}
}
