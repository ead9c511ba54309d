package sim

import (
	"testing"
	"time"
)

func TestPowerOnIsAllowedOnlyUntilTheAgentStarts(t *testing.T) {
	const decided = 10 * time.Second
	off := Event{What: BMCOff, At: 2 * time.Second}
	up := func(seconds time.Duration) Event { return Event{What: AgentUp, At: seconds * time.Second} }
	for name, tt := range map[string]struct {
		events []Event
		want   bool
	}{
		"no power-off":                         {nil, false},
		"no power-off, and a later start":      {[]Event{up(20)}, false},
		"a power-off":                          {[]Event{up(1), off}, true},
		"a start after the decision":           {[]Event{off, up(20)}, true},
		"a start before the decision":          {[]Event{off, up(5)}, false},
		"starts before and after the decision": {[]Event{off, up(5), up(20)}, false},
	} {
		var o sentOff
		for _, e := range tt.events {
			o.see(e)
		}
		if got := o.allowsPowerOn(decided); got != tt.want {
			t.Errorf("%s: allowed is %t, want %t", name, got, tt.want)
		}
	}
}
