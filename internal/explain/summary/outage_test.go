package summary

import (
	"testing"
	"time"
)

func TestDowntimeIsOneFigureOnlyIfItsBeginningsAreClose(t *testing.T) {
	const s = time.Second
	for d, want := range map[Downtime]string{
		{Shortest: 0, Longest: 0}:                        "1 s",
		{Shortest: 10 * s, Longest: 15 * s}:              "15 s",
		{Shortest: 2 * s, Longest: 100 * s}:              "2 s to 1 min 40 s",
		{Shortest: 3570 * s, Longest: 3600 * s}:          "1 h",
		{Shortest: 2 * s, Longest: 2 * s, AtLeast: true}: "at least 2 s",
		{AtLeast: true}:                                  "an unknown time",
	} {
		if got := d.String(); got != want {
			t.Errorf("%s to %s: got %q, want %q", d.Shortest, d.Longest, got, want)
		}
	}
}
