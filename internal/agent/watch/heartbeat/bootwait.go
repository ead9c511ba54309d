package heartbeat

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
)

// longestReboot bounds the time from the agent's end to the next kernel's start. If a reboot took
// longer, the power may have failed meanwhile.
const longestReboot = 5 * time.Minute

// BootWait returns how much longer a host may be booting after a site-wide power cut, or 0.
func (hb *Stores) BootWait() time.Duration {
	start, _ := hb.d.Startup.State(time.Now())
	left := evidence.BootTime - max(hb.d.Boottime(), start.Age.Duration())
	if start.Complete || left <= 0 || hb.RebootedAlone() {
		return 0
	}
	return left
}

// CountsAsStopped reports whether an overdue heartbeat that this reader never saw change counts as
// stopped. It does not while its host may still be booting.
func (hb *Stores) CountsAsStopped(still bool) bool { return still && hb.BootWait() == 0 }

// NoteRebooted records when this host's previous boot ended in an orderly reboot, in a running cluster.
func (hb *Stores) NoteRebooted(at time.Time) {
	took := time.Since(at) - hb.d.Boottime()
	// After a quick reboot, a small error of the clock makes the time negative.
	hb.rebooted.Store(took > -10*time.Second && took <= longestReboot)
}

// RebootedAlone reports whether this one of two hosts has only rebooted, and the other announced no
// stop. No third host can have seen the other's heartbeat end, but there was no power cut to wait out.
func (hb *Stores) RebootedAlone() bool {
	if !hb.rebooted.Load() || !hb.d.Consensus.IsPair() {
		return false
	}
	snaps, done := hb.BorrowSnapshots()
	defer done()
	for i := range snaps {
		for k := range snaps[i].Hosts {
			if h := &snaps[i].Hosts[k]; h.Host != hb.d.Host && h.Agent.Beat.Left != haven.LeaveNone {
				return false
			}
		}
	}
	return true
}
