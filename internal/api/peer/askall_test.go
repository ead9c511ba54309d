package peer

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAskAllLimitsCallsAndPassesASlowHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		delays := []time.Duration{time.Minute, time.Second, time.Second, time.Second}
		answered := make([]time.Duration, len(delays))
		AskAll(delays, 2, func(i int, delay time.Duration) {
			<-time.After(delay)
			answered[i] = time.Since(start)
		})
		if want := []time.Duration{time.Minute, time.Second, 2 * time.Second, 3 * time.Second}; !slices.Equal(answered, want) {
			t.Errorf("the hosts answered after %v, want %v", answered, want)
		}
	})
}
