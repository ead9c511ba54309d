package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// minOffTime is the shortest time for which a host stays off. A previous master may have sent a request to release
	// the host's storage locks, which must be over before the host can take new locks.
	minOffTime = 5 * time.Second
	// maxPowerOnDelayForPlacement is how long the power-on is delayed while VMs have no new host. It is bounded because they may need this
	// very host.
	maxPowerOnDelayForPlacement = time.Minute
	// maxPowerOnDelayForLocks is the longest time for which a host stays off while the release of its storage locks is
	// unfinished. It is long enough for all attempts of a lock_release step. The decision to power the host on cancels
	// the release (P11).
	maxPowerOnDelayForLocks = 5 * time.Minute
	// A host that Haven switches off twice within refenceWindow stays off.
	refenceWindow = 24 * time.Hour
)

// PowerSigns are the signs that a fenced host is off because somebody wants it off.
type PowerSigns struct {
	// AnnouncedOff is set if the fenced boot had announced a power-off.
	AnnouncedOff bool
	// BootedSince is set if the host has run again since the proof, in a boot that has not registered.
	BootedSince bool
}

// rebootApplies reports whether Haven has switched off the host of an incident under the action reboot,
// and the host has not rejoined. A host that was found off is left alone: somebody may be working on it.
func rebootApplies(s *ledger.State, in *ledger.Incident, action haven.FenceAction) bool {
	h := s.Hosts[in.Host]
	stillOff := h != nil && h.Boot == in.Boot && h.HasProof()
	return action == haven.ActionReboot && stillOff && s.PoweredOffByHaven(in)
}

// PowersOn reports whether Haven is going to power on the host of an incident, or has done so and waits
// for it to rejoin.
func PowersOn(s *ledger.State, in *ledger.Incident, action haven.FenceAction) bool {
	if !rebootApplies(s, in, action) {
		return false
	}
	if in.PowerOn != nil {
		return !in.PowerOn.Failed
	}
	return in.Open() && in.StaysOff == ""
}

// powerOnDelay returns how long after the proof the power-on is due. waiting is the number of VMs that
// have no host yet.
func (fc *fencer) powerOnDelay(in *ledger.Incident, waiting int) time.Duration {
	switch {
	case fc.in.LockReleasePending[in.ID]:
		return maxPowerOnDelayForLocks
	case waiting > 0:
		return maxPowerOnDelayForPlacement
	case in.Proof.Kind != haven.ProofPowerOff: // The BMC may not have switched the host off yet.
		return ledger.OffTakesEffect
	}
	return minOffTime
}

// whyStaysOff returns why a host must not be powered on, or "".
func (fc *fencer) whyStaysOff(s *ledger.State, h *ledger.Host, in *ledger.Incident) string {
	switch {
	case s.Disarm != nil:
		return "recovery is disarmed by " + s.Disarm.By
	case h != nil && h.Maintenance != nil:
		return "it was put into maintenance by " + h.Maintenance.By
	}
	if by := poweredOffBy(s, in); by != "" {
		return "it was powered off by " + by
	}
	if fc.in.PowerSigns[in.ID].AnnouncedOff {
		return "it hung during a power-off that it had announced"
	}
	if in.Proof != nil && fencedTwice(s, in) {
		return "it was fenced twice within a day"
	}
	if h != nil && managerMayRecover(h, in) {
		return "its cloud manager may still be recovering its guests"
	}
	if fc.in.PowerSigns[in.ID].BootedSince {
		return "it has been on again since it was fenced, and has not rejoined"
	}
	return fc.atHostLimit(s, in)
}

// operatorPowerOffWindow is how long before an incident an operator's power-off may have been
// its cause.
const operatorPowerOffWindow = 10 * time.Minute

// poweredOffBy returns the operator who powered a host off during or shortly before an incident, or "" if there is
// none or an operator has powered it on since. The operator's request counts even if Haven has fenced the host
// too.
func poweredOffBy(s *ledger.State, in *ledger.Incident) (by string) {
	for _, act := range s.AuditLog {
		if act.Host != in.Host || act.At.Before(in.OpenedAt.Add(-operatorPowerOffWindow)) {
			continue
		}
		switch act.Action {
		case haven.ActionOff:
			by = act.By
		case haven.ActionOn:
			by = ""
		case haven.ActionNone, haven.ActionReboot, haven.ActionBlink, haven.ActionStatus, haven.ActionTest:
		}
	}
	return by
}

// atHostLimit returns a reason to leave a host off if it has reached its own power-off limit, and otherwise "". If
// such a host were powered on and failed again, Haven could not fence it.
func (fc *fencer) atHostLimit(s *ledger.State, in *ledger.Incident) string {
	limit := fc.cfg.powerOffLimitOf(in.Host)
	if limit.Count <= 0 {
		return ""
	}
	if may := limit.Allow(fc.now, fc.history(s, in.Host), "", in.Host); !may.Allowed {
		return "it reached its own power-off limit: " + may.Why
	}
	return ""
}

// fencedTwice reports whether Haven had already switched off the host of an incident in the day before.
// A host that hangs after every boot would otherwise use up the power-off limit of the whole cluster.
func fencedTwice(s *ledger.State, in *ledger.Incident) bool {
	for _, earlier := range s.Incidents {
		if earlier.Host != in.Host || earlier.Boot == in.Boot {
			continue
		}
		if s.PoweredOffByHaven(earlier) && in.Proof.At.Sub(earlier.Proof.At) < refenceWindow {
			return true
		}
	}
	return false
}

// managerMayRecover reports whether a cloud manager may still be moving a host's guests, without Haven being able
// to see when that ends. Either Haven has stopped following the recovery of a guest, or it has no access to the
// manager.
func managerMayRecover(h *ledger.Host, in *ledger.Incident) bool {
	t := h.Takeover()
	if t == nil || t.Incident != in.ID {
		return len(h.Guests) > 0 && in.TakeoverOutcome == ""
	}
	return slices.ContainsFunc(t.Guests, func(g ledger.ManagedGuest) bool {
		return g.Result == ledger.GuestAbandoned && g.Call.InEffect()
	})
}
