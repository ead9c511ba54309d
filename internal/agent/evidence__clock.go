package agent

import (
	"time"
)

// clock converts between wall time and the detector's time, which counts from the agent's start.
type clock struct{ origin time.Time }

// newClock returns a clock that starts now.
func newClock() clock { return clock{time.Now()} }

// at returns t in the detector's time.
func (c clock) at(t time.Time) time.Duration { return t.Sub(c.origin) }

// timeOf is the inverse of at.
func (c clock) timeOf(at time.Duration) time.Time { return c.origin.Add(at) }
