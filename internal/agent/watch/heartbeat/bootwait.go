package heartbeat

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// longestReboot bounds the time from the agent's end to the next kernel's start. If a reboot took
// longer, the power may have failed meanwhile.
const longestReboot = 5 * time.Minute

// BootWait returns how much longer a host may be booting after a site-wide power cut, or 0.
func (hb *Stores) BootWait() time.Duration {
	start, _ := hb.d.Startup.State(time.Now())
	left := haven.MaxBootDuration - max(hb.d.Boottime(), start.Age.Duration())
	if start.Complete || left <= 0 || hb.OnlyThisHostRebooted() {
		return 0
	}
	return left
}

// CountsAsStopped reports whether v, one of the heartbeats of host, counts as stopped although this reader never saw
// it change. It does not while the host may still be booting. That is ruled out once the host's other heartbeat has
// changed in the same boot.
func (hb *Stores) CountsAsStopped(host *storagebeat.HostView, v *storagebeat.View) bool {
	changed := func(other *storagebeat.View) bool {
		return other.Moving != haven.Unknown && other.Heartbeat.Boot == v.Heartbeat.Boot
	}
	return v.Still && (changed(&host.Agent) || changed(&host.Helper) || hb.BootWait() == 0)
}

// NoteRebooted is called if this host's previous boot ended with an orderly reboot while the cluster was
// running. at is when that reboot began. It records whether the host came back quickly enough to rule out a
// power cut.
func (hb *Stores) NoteRebooted(at time.Time) {
	took := time.Since(at) - hb.d.Boottime()
	// After a quick reboot, a small error of the clock makes the time negative.
	hb.rebooted.Store(took > -10*time.Second && took <= longestReboot)
}

// OnlyThisHostRebooted reports whether this host belongs to a two-host cluster and came back from an orderly
// reboot, while the other host announced no stop of its own. There was no power cut then, so there is no
// need to wait for the other host to boot. Only two-host clusters need this rule: in larger ones, a third
// host sees a heartbeat stop.
func (hb *Stores) OnlyThisHostRebooted() bool {
	if !hb.rebooted.Load() || !hb.d.Consensus.IsPair() {
		return false
	}
	snaps, done := hb.BorrowSnapshots()
	defer done()
	for i := range snaps {
		for k := range snaps[i].Hosts {
			if h := &snaps[i].Hosts[k]; h.Host != hb.d.Host && h.Agent.Heartbeat.Left != haven.LeaveNone {
				return false
			}
		}
	}
	return true
}
