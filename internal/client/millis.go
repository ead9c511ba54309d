package client

import "time"

// Millis is a duration in whole milliseconds on the wire.
type Millis int64

// MillisOf converts d, rounding up so that an age is never understated.
func MillisOf(d time.Duration) Millis {
	return Millis((d + time.Millisecond - 1) / time.Millisecond)
}

// Duration is the reverse of MillisOf.
func (m Millis) Duration() time.Duration { return time.Duration(m) * time.Millisecond }
