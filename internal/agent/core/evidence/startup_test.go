package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// A witness that survives a power cut must not tell the booting hosts that the cluster has been running (P6).
func TestStartupSurvivesAnElectionButNoOutage(t *testing.T) {
	var s Startup
	now := time.Unix(1e9, 0)
	s.Merge(now, peer.Startup{Age: client.MillisOf(time.Hour), Complete: true})
	now = now.Add(5 * time.Second)
	s.Merge(now, peer.Startup{})
	if got, _ := s.State(now); got.Age.Duration() != time.Hour+5*time.Second || !got.Complete {
		t.Errorf("after an election: %+v", got)
	}
	now = now.Add(time.Minute)
	if got, ok := s.State(now); ok {
		t.Errorf("without a master: %+v", got)
	}
	s.Merge(now, peer.Startup{})
	if got, ok := s.State(now); !ok || got != (peer.Startup{}) {
		t.Errorf("after an outage: %+v, %t", got, ok)
	}
}
