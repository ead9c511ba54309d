package fence

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
)

// A host that has announced a shutdown may be the only one that sees a fenced host's heartbeat.
func TestLockReleaseSeesReportedHeartbeats(t *testing.T) {
	for _, leaving := range []haven.LeaveReason{haven.LeaveNone, haven.LeaveShutdown} {
		m, now := newFenceFixture(t).master, time.Now()
		m.fence.d.Heartbeats = heartbeat.New(heartbeat.Deps{})
		report := peer.Report{
			Leaving: leaving, Heartbeats: []peer.HeartbeatView{{Host: "a", Boot: "a2", Moving: haven.Yes}},
			Host: "b",
		}
		m.ev.AddReport(&report, now)
		if seen := m.fence.observeDead(now, "a", "a1"); !seen.Heartbeat || !slices.Contains(seen.Boots, "a2") {
			t.Errorf("reporter leaving %v: the heartbeat is missing from %+v", leaving, seen)
		}
	}
}
