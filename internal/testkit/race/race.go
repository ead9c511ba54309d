// Package race is for tests that the race detector makes ten times as slow.
package race

import "testing"

// Skip leaves a test out under the race detector. It is for long ones in which nothing could
// race, or nothing that shorter ones do not show. The Makefile runs every package that calls
// it without the detector, too.
func Skip(t *testing.T) {
	t.Helper()
	if Enabled {
		t.Skip("it runs without the race detector")
	}
}
