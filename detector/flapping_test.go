package detector

import (
	"slices"
	"testing"
	"time"
)

func TestLatestDropoutSeries(t *testing.T) {
	for name, tt := range map[string]struct {
		gaps []time.Duration
		want time.Duration
	}{
		"one dropout":                  {nil, 0},
		"three in quick succession":    {[]time.Duration{11 * time.Second, 13 * time.Second}, 24 * time.Second},
		"a new series after a pause":   {[]time.Duration{time.Second, 121 * time.Second, 5 * time.Second}, 5 * time.Second},
		"crashes minutes apart":        {[]time.Duration{3 * time.Minute, 3 * time.Minute}, 0},
		"more than the detector keeps": {slices.Repeat([]time.Duration{time.Second}, 40), (maxFlapCount - 1) * time.Second},
	} {
		st, now := hostState{dropoutCount: 1}, time.Duration(0)
		for _, gap := range tt.gaps {
			now += gap
			st.dropouts[st.dropoutCount%maxFlapCount] = now
			st.dropoutCount++
		}
		if got := st.latestDropoutSeries(); got != tt.want {
			t.Errorf("%s: latestDropoutSeries() = %s, want %s", name, got, tt.want)
		}
	}
}
