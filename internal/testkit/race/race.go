// Package race is for tests that the race detector makes ten times as slow.
package race

import (
	"runtime"
	"testing"
)

// Skip leaves a test out under the race detector. It is for long ones in which nothing could
// race, or nothing that shorter ones do not show. The Makefile runs every package that calls
// it without the detector, too.
func Skip(t *testing.T) {
	t.Helper()
	if Enabled {
		t.Skip("it runs without the race detector")
	}
}

// Bubbles runs the tests of a package with large synctest bubbles, and returns the exit code.
// Under the detector they get one processor: in Go 1.26 all timers of a bubble share one context
// of it, which is used without a lock when goroutines look at timer channels at the same moment.
// With hundreds of goroutines it crashes now and then (SIGSEGV below runtime.(*timer).maybeRunChan).
func Bubbles(m *testing.M) int {
	if Enabled {
		runtime.GOMAXPROCS(1)
	}
	return m.Run()
}
