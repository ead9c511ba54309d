package fencing_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// The last answer is at 1 s, so the count ends at 1 s + 10 s + 5 s + 0.26 s for the clocks.
func TestLeaseCountdown(t *testing.T) {
	lease := haven.Lease{Serial: 1, Term: 10 * time.Second, Stores: []string{"s1"}}
	leased := func(read float64) fencing.HeartbeatObservation {
		return but(seen("s1", -1, read), func(s *fencing.HeartbeatObservation) { s.Lease = true })
	}
	for _, tt := range []struct {
		name  string
		lease haven.Lease
		sight fencing.HeartbeatObservation
		want  fencing.TimeState
		why   string
	}{
		{"read after the margin", lease, leased(16.3), fencing.TimeProved, "has expired: no heartbeat on name-of-s1 for 16 s, and the lease lasts 10 s"},
		{"read within the margin", lease, leased(16.2), fencing.TimeWaiting, "waiting for its storage lease, which expires within 10 s"},
		{"without a watchdog", lease, but(leased(16.3), func(s *fencing.HeartbeatObservation) { s.Watchdog = 0 }), fencing.TimeProved, ""},
		{"the helper wrote later", lease, but(leased(16.3), func(s *fencing.HeartbeatObservation) { s.HelperWrote = at(2) }), fencing.TimeWaiting, ""},
		{"withdrawn, with an armed watchdog", lease, seen("s1", -1, 16.3), fencing.TimeUnarmed, "reports the storage lease withdrawn"},
		{"no lease", haven.Lease{}, leased(16.3), fencing.TimeUnarmed, "no storage lease"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := new(fencing.ByTime).StepLease(tt.lease, fencing.TimeInput{
				Now: at(17), Boot: boot1, Promised: promised("s1"), Acked: at(1), ReadTimeout: time.Second, Sights: []fencing.HeartbeatObservation{tt.sight},
			})
			if got.State != tt.want || !strings.Contains(got.Why, tt.why) || strings.Contains(got.Why, "watchdog") {
				t.Errorf("got %+v, want %s with %q", got, tt.want, tt.why)
			}
		})
	}
}
