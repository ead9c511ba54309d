package evidence

import (
	"time"
)

// Clock converts between wall time and the detector's time, which counts from the agent's start.
type Clock struct{ origin time.Time }

// NewClock returns a clock that starts now.
func NewClock() Clock { return Clock{time.Now()} }

// At returns t in the detector's time.
func (c Clock) At(t time.Time) time.Duration { return t.Sub(c.origin) }

// TimeOf is the inverse of At.
func (c Clock) TimeOf(at time.Duration) time.Time { return c.origin.Add(at) }
