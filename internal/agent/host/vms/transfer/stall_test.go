package transfer

import (
	"testing"
	"time"
)

func TestOnlyAStoppedGuestWithoutProgressStalls(t *testing.T) {
	for _, tt := range []struct {
		name     string
		progress Progress
		sends    uint64 // between two reports
		every    time.Duration
		reports  int
		want     time.Duration // when it is cancelled; 0 is never
	}{
		{"stopped, and nothing moves", Progress{Remaining: 1, GuestStopped: true}, 0, time.Second, 60, stallTime},
		{"paused, on a slow link", Progress{Remaining: 1, GuestStopped: true}, 1, time.Second, 60, 0},
		{"the guest runs", Progress{Remaining: 1}, 0, time.Second, 60, 0},
		{"the target is slow to take over", Progress{Sent: 1, GuestStopped: true}, 0, time.Second, 60, 0},
		{"before and after a long flush", Progress{Remaining: 1, GuestStopped: true}, 0, time.Minute, 2, 0},
	} {
		var stall Stall
		var got time.Duration
		for i := 0; i < tt.reports && got == 0; i++ {
			elapsed := time.Duration(i) * tt.every
			if stall.Observe(tt.progress, time.Unix(0, 0).Add(elapsed)) != nil {
				got = elapsed
			}
			tt.progress.Sent += tt.sends
		}
		if got != tt.want {
			t.Errorf("%s: cancelled after %v, want %v", tt.name, got, tt.want)
		}
	}
}
