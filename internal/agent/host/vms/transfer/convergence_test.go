package transfer

import (
	"errors"
	"testing"
	"time"
)

func TestOnlyEndlessMigrationsAreGivenUp(t *testing.T) {
	const perSecond = 100 << 20
	for _, tt := range []struct {
		name     string
		throttle int
		shrink   float64 // of each pass against the one before
		wantPass int     // in which it is given up; 0 is never
	}{
		{"no progress at the full throttle", 99, 1, 5},
		{"slow progress at the full throttle", 99, 0.7, 0},
		{"the throttle can still rise", 90, 1, 0},
	} {
		var c Convergence
		now, size, gaveUp := time.Now(), float64(60*perSecond), 0
		for p := (Progress{Pass: 1, Throttle: tt.throttle}); p.Pass < 20 && gaveUp == 0; p.Pass++ {
			for p.Remaining = uint64(size); p.Remaining >= perSecond; p.Remaining -= perSecond {
				if errors.Is(c.Observe(p, now), ErrNotConverging) {
					gaveUp = p.Pass
				}
				p.Sent += perSecond
				now = now.Add(time.Second)
			}
			size *= tt.shrink
		}
		if gaveUp != tt.wantPass {
			t.Errorf("%s: given up in pass %d, want %d", tt.name, gaveUp, tt.wantPass)
		}
	}
}
