package heartbeat

import "time"

// pauseFor limits a pause that no master renews.
const pauseFor = 10 * time.Second

// Pause stops or resumes this agent's heartbeats. While another machine may be the real owner of this
// host's name, they would overwrite that machine's.
func (hb *Stores) Pause(pause bool) {
	if pause {
		hb.pausedUntil.Store(int64(hb.d.Boottime() + pauseFor))
	} else if hb.pausedUntil.Swap(0) != 0 {
		for _, m := range hb.Monitors() {
			m.BeatNow()
		}
	}
}

func (hb *Stores) paused() bool { return hb.d.Boottime() < time.Duration(hb.pausedUntil.Load()) }
