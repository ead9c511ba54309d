package agent

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// TestInquiries: of many new suspects few are looked at at once (P8), all in the end, and
// none is dropped while its trouble lasts (P7).
func TestInquiries(t *testing.T) {
	const hosts, few = 3*inquiriesPerSecond - 1, inquiriesPerSecond
	q, now := inquiries{open: map[haven.HostID]bool{}}, time.Now()
	wants, waits := detector.Judgement{Suspected: true, WantPower: true}, detector.Judgement{Suspected: true}
	for n, turn := range []struct {
		all  detector.Judgement
		want int
	}{{wants, few}, {wants, few}, {wants, 2 * few}, {waits, 0}, {wants, hosts}, {detector.Judgement{}, 0}, {wants, few}} {
		got := 0
		for i := range hosts {
			if turn.all.Host = haven.HostID(fmt.Sprint(i)); q.admit(now, &turn.all) {
				got++
			}
		}
		if got != turn.want {
			t.Errorf("turn %d: %d hosts are looked at, want %d", n, got, turn.want)
		}
		now = now.Add(time.Second / 2)
	}
}
