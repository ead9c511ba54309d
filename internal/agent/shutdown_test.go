package agent

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// P4: while the host shuts down, the agent announces it in its report, its heartbeat and gossip. Cancelling the
// shutdown clears all three.
func TestShutdownIsAnnouncedAndWithdrawn(t *testing.T) {
	d := newDepsWithHosts(t, 73, 1)
	a := run(t, d)
	for range 3000 {
		if a.consensus.IsMaster() {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, reason := range []haven.LeaveReason{haven.LeaveShutdown, haven.LeaveNone, haven.LeaveShutdown} {
		if err := a.report.Announce(t.Context(), reason); err != nil {
			t.Fatal(err)
		}
		rep := a.ev.ReportOf(d.Host)
		if rep == nil || rep.Leaving != reason || a.buildHeartbeat().Left != reason || a.Leaving() != reason {
			t.Fatalf("report %+v, heartbeat %q, want %q", rep, a.buildHeartbeat().Left, reason)
		}
	}
	if err := a.Leave(t.Context(), haven.LeaveShutdown); err != nil {
		t.Error(err)
	}
	if err := a.report.Announce(t.Context(), haven.LeaveNone); err == nil {
		t.Error("an agent that has left can withdraw its announcement")
	}
}
