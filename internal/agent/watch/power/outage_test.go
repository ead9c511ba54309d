package power

import (
	"testing"
	"time"
)

func TestOnlyAnOutageWithTheHostCounts(t *testing.T) {
	suspected := time.Now()
	at := func(seconds int) time.Time { return suspected.Add(time.Duration(seconds) * time.Second) }
	const never = 1000
	for name, c := range map[string]struct {
		usual           time.Duration
		asked, answered int // seconds after the suspicion
		want            bool
	}{
		"it is still silent":          {0, 0, never, true},
		"it is back":                  {0, 0, 40, true},
		"a test noticed it first":     {0, -5, 40, true},
		"it fell silent later":        {0, 20, 40, true},
		"a packet was lost":           {0, 0, 2, false},
		"it is always slow":           {9 * time.Second, 0, 17, false},
		"it failed long before":       {0, -300, 40, false},
		"it was back before the host": {0, -25, -5, false},
		"only its last test failed":   {0, -25, 1, false},
	} {
		var g gaps
		g.answered(at(-never), c.usual)
		g.asked(at(c.asked))
		if c.answered != never {
			g.answered(at(c.answered), c.usual)
		}
		if got := g.fellSilent(at(60), suspected, suspected); got != c.want {
			t.Errorf("%s: fell silent with its host: %t, want %t", name, got, c.want)
		}
	}
}

func TestOutageThatTheHostOutlivedDoesNotCount(t *testing.T) {
	suspected := time.Now()
	back := suspected.Add(20 * time.Second)
	var g gaps
	g.asked(suspected)
	g.answered(back, 0)
	for aliveFor, want := range map[time.Duration]bool{2 * time.Second: true, time.Minute: false} {
		if got := g.fellSilent(back.Add(2*time.Minute), suspected, back.Add(aliveFor)); got != want {
			t.Errorf("the host was alive %s after its device was back: the outage counts: %t, want %t", aliveFor, got, want)
		}
	}
}
