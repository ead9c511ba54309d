package heartbeat

import "time"

// pauseFor is how long a pause lasts unless the master requests it again.
const pauseFor = 10 * time.Second

// Pause stops or resumes this agent's heartbeats. The master requests a pause when two machines use this
// host's name, so that this agent does not overwrite the heartbeats of the real host.
func (hb *Stores) Pause(pause bool) {
	if pause {
		hb.pausedUntil.Store(int64(hb.d.Boottime() + pauseFor))
	} else if hb.pausedUntil.Swap(0) != 0 {
		for _, m := range hb.Monitors() {
			m.WriteNow()
		}
	}
}

func (hb *Stores) paused() bool { return hb.d.Boottime() < time.Duration(hb.pausedUntil.Load()) }
