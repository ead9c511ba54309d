package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// bmcWait is how long a power-off is postponed if a BMC stopped answering together with its host, and now reports
// "on" again. The cause may be a network switch that restarted. The host would then be healthy, and its switch
// port only slower to come back than the BMC's (P12).
const bmcWait = time.Minute

// BMCState is what one master has seen of a failed host's power devices.
type BMCState struct {
	// Lost is set if the devices stopped answering together with the host. It stays set when they answer again.
	Lost bool
	// On is set while one of them reports "on".
	On bool
}

// BMCWaitLeft returns how much longer the power commands of an incident must wait, or 0.
func BMCWaitLeft(now time.Time, in *ledger.Incident, seen BMCState) time.Duration {
	wasLost := in.BMCLost || seen.Lost
	switch since := now.Sub(in.BMCBackAt); {
	case in.BMCBackAt.IsZero() && wasLost && seen.On:
		return bmcWait // The BMC has just come back, and the ledger does not have that time yet.
	case since.Abs() < bmcWait: // An earlier master's clock may have been ahead.
		return bmcWait - since
	}
	return 0
}

// recordBMCOutage keeps the loss and the first return of a failed host's BMC in the ledger, so that a
// new master neither skips the wait nor repeats it.
func (fc *fencer) recordBMCOutage(s *ledger.State, in *ledger.Incident, view HostView) {
	if !hasFailed(s, in, view) {
		fc.forgetOutlivedBMCOutage(s, in, view)
		return
	}
	if view.BMC.Lost && !in.BMCLost {
		fc.propose(ledger.NoteIncident{ID: in.ID, BMCLost: true, Entry: fc.entry(nil, "its BMC stopped responding too")})
	}
	if in.BMCBackAt.IsZero() && BMCWaitLeft(fc.now, in, view.BMC) > 0 {
		fc.propose(ledger.NoteIncident{ID: in.ID, BMCBack: true, Entry: fc.entry(nil, `its BMC responds again, and reports "on"`)})
	}
}

// forgetOutlivedBMCOutage removes a BMC's outage from the incident of a host that is alive, as one without its agent
// is. A later failure is another event, and its power-off need not wait.
func (fc *fencer) forgetOutlivedBMCOutage(s *ledger.State, in *ledger.Incident, view HostView) {
	waitIsOwed := in.BMCLost && in.BMCBackAt.IsZero()
	outlived := !inconclusive(view.Verdict) && view.Verdict != haven.VerdictDead && !view.BMC.Lost
	if waitIsOwed && outlived && s.Level >= ledger.BMCOutageEndLevel {
		fc.propose(ledger.NoteIncident{ID: in.ID, BMCOutageOver: true})
	}
}

// bmcHold returns a hold that postpones the power-off while the host may be about to come back, as its BMC has.
func (fc *fencer) bmcHold(in *ledger.Incident, view HostView) haven.Hold {
	left := BMCWaitLeft(fc.now, in, view.BMC)
	if left <= 0 {
		return haven.Hold{}
	}
	delete(fc.fenceBackoff, in.ID) // The outage explains the failed attempts.
	fc.addTimer(Timer{Kind: TimerAfterOutage, Host: in.Host}, left)
	return haven.Hold{Reason: haven.HoldAfterOutage, Detail: "its BMC stopped responding with it and is back, so the host gets a minute to follow"}
}
