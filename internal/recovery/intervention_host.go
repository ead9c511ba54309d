package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// devicePatience is how long after the first suspicion a host's fence devices may stay silent
// before an operator is called. Fencing goes on trying meanwhile.
const devicePatience = 8 * time.Second

// hostIntervention returns an intervention and true if the host of an incident has failed, or may have, and
// recovery cannot continue without an operator.
func (al *alerter) hostIntervention(s *ledger.State, in *ledger.Incident) (Intervention, bool) {
	h := s.Hosts[in.Host]
	sameBoot := h != nil && h.Boot == in.Boot
	if in.Proof != nil || !sameBoot || h.Role == haven.RoleWitness {
		return Intervention{}, false
	}
	view := al.in.Hosts[h.ID]
	if view.Boot != h.Boot {
		view = HostView{}
	}
	iv := Intervention{Host: h.ID, Incident: in.ID, Since: in.SuspectedAt, Advice: holds.ConfirmOff().For(h.ID, "")}
	if iv.Since.IsZero() {
		iv.Since = in.OpenedAt
	}
	if sign := al.stalledByLease(h, in, view); sign != "" {
		iv.Reason = haven.HoldLeaseExpired
		iv.Down = true
		iv.Advice = plain.HoldAdvice(haven.HoldLeaseExpired, h.ID, "")
		iv.Why = fmt.Sprintf("%s runs, but %s. Its storage lease has expired, so its VMs are stalled.", h.ID, sign)
		return iv, true
	}
	cause := ""
	switch {
	case view.Connected:
	case in.Hold.Reason == haven.HoldNeedsOperator && inconclusive(view.Verdict):
		iv.Reason, cause = haven.HoldNeedsOperator, "without a store or disk activity, a failure cannot be told from a network outage"
	case !hasFailed(s, in, view):
	case s.BlockedByDisarm(in.ID):
		iv.Reason = haven.HoldDisarmed
		iv.Down = true
		iv.Why = fmt.Sprintf("%s has failed, and %s disarmed recovery.", h.ID, s.Disarm.By)
		iv.Advice = plain.HoldAdvice(iv.Reason, h.ID, "")
		return iv, true
	case view.WatchdogArmed(h) && (!view.WatchdogStuck || al.now.Sub(iv.Since) < h.Watchdog.Bound):
		// No operator is needed: the host's watchdog will reset it, which counts as a proof.
	case al.cutSuffices(s, h) && (h.Cut.InForce(h.Boot) || in.Hold.Reason == ""):
		// No operator is needed: cutting the host off from its storage will let its VMs restart.
	case al.leaseSuffices(s, h, in, view):
		iv.Down = true
		iv.Reason, cause = al.limitObstacle(s, h, in) // Otherwise the host's storage lease will give a proof.
	default:
		iv.Down = true
		iv.Reason, cause = al.fenceObstacle(s, h, in, view, iv.Since)
		if cause != "" {
			cause = al.andLease(cause, s, h, in, view)
		}
	}
	iv.Why = fmt.Sprintf("%s does not respond, and Haven cannot confirm that it is off: %s.", h.ID, cause)
	return iv, cause != ""
}

// inconclusive reports whether a verdict shows neither activity nor failure.
func inconclusive(v haven.Verdict) bool {
	return v == "" || v == haven.VerdictUnknown || v == haven.VerdictSuspect
}

// hasFailed reports whether a host has failed. Until a new master has a verdict of its own, the
// last conclusive one in the ledger counts.
func hasFailed(s *ledger.State, in *ledger.Incident, view HostView) bool {
	if !inconclusive(view.Verdict) {
		return view.Verdict == haven.VerdictFailed
	}
	if _, pending := in.PendingAttempt(); pending || in.Verdict == haven.VerdictFailed {
		return true
	}
	for _, d := range slices.Backward(s.Decisions) {
		if d.Host == in.Host && d.Boot == in.Boot && !inconclusive(d.To) {
			return d.To == haven.VerdictFailed
		}
	}
	return false
}

// keepsHold reports whether an incident should keep its hold although the host's current verdict is inconclusive,
// as a new master's verdicts are at first. That applies to the holds that block fencing, because their causes,
// such as a missing fence device, do not end with a change of master.
func keepsHold(s *ledger.State, in *ledger.Incident, view HostView) bool {
	lasting := []string{haven.HoldMassFailure, haven.HoldCap, haven.HoldFenceBlocked, haven.HoldNoDevice, haven.HoldActionNone, haven.HoldIdentity}
	if view.Hold.Reason != "" || view.Connected {
		return false // This master knows better than the recorded hold.
	}
	return slices.Contains(lasting, in.Hold.Reason) && hasFailed(s, in, view)
}

// fenceObstacle returns the hold reason and the cause that keep a failed host from being
// fenced, or nothing while fencing can be expected to succeed.
func (al *alerter) fenceObstacle(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView, since time.Time) (reason, cause string) {
	if _, pending := in.PendingAttempt(); !pending {
		reason, cause = al.limitObstacle(s, h, in)
		byOperator := reason == haven.HoldMaintenance || reason == haven.HoldActionNone
		switch {
		case byOperator:
		case h.Power.WhyBlocked() != "":
			return haven.HoldIdentity, "its fence device is not trusted (" + h.Power.WhyBlocked() + ")"
		case !al.cfg.Hosts[h.ID].HasFenceDevice:
			return haven.HoldNoDevice, "it has no fence device"
		}
		if reason != "" {
			return reason, cause
		}
	}
	_, failed := lastFailure(in)
	switch {
	case !view.DevicesAnswer && (failed || al.now.Sub(since) >= devicePatience):
		return haven.HoldFenceBlocked, "its BMC or other fence device does not answer, or refuses access"
	case failed:
		return haven.HoldFenceBlocked, "fencing failed, and is being retried"
	}
	return "", ""
}

// limitObstacle returns the hold reason and the cause that forbid fencing a host in any way, if only an operator
// can end them soon.
func (al *alerter) limitObstacle(s *ledger.State, h *ledger.Host, in *ledger.Incident) (reason, cause string) {
	switch action := al.cfg.action(h.ID); {
	case s.OutOfService(h):
		return haven.HoldMaintenance, "a host in maintenance is not fenced"
	case action != haven.ActionOff && action != haven.ActionReboot:
		return haven.HoldActionNone, fmt.Sprintf("its fencing.action is %s", action)
	case in.Hold.Reason == haven.HoldMassFailure:
		return haven.HoldMassFailure, "fencing is paused because too many hosts failed at once"
	case in.Hold.Reason == haven.HoldCap:
		return haven.HoldCap, "the power-off limit (fencing.limit) is reached"
	}
	return "", ""
}

// lastFailure returns an incident's latest finished fence attempt, and whether that attempt failed to confirm the
// host off. An attempt that began before the host's BMC came back from an outage does not count as failed.
func lastFailure(in *ledger.Incident) (ledger.FenceAttempt, bool) {
	for _, a := range slices.Backward(in.Attempts) {
		if !a.EndedAt.IsZero() {
			return a, !a.Proved && !a.BegunAt.Before(in.BMCBackAt)
		}
	}
	return ledger.FenceAttempt{}, false
}

// IncidentHold returns the hold to show for an incident. The ledger clears the hold whenever a fence attempt
// begins. During the retry of a failed attempt, however, recovery is still blocked, so the hold is rebuilt from
// the last failure.
func IncidentHold(in *ledger.Incident) haven.Hold {
	attempt, pending := in.PendingAttempt()
	last, failed := lastFailure(in)
	retrying := pending && failed
	if in.Hold.Reason != "" || in.Proof != nil || !retrying {
		return in.Hold
	}
	return haven.Hold{Reason: haven.HoldFenceBlocked, Since: last.EndedAt, Detail: fmt.Sprintf("%s; attempt %d is running", last.Detail, attempt.N)}
}

// AwaitingProof lists the protected VMs that are still assigned to the host of an open incident, and cannot
// restart until that host is confirmed off.
func AwaitingProof(s *ledger.State, in *ledger.Incident) []*ledger.VM {
	h := s.Hosts[in.Host]
	if !needsProof(in) || h == nil || h.Boot != in.Boot {
		return nil
	}
	return slices.DeleteFunc(vmsOn(s, h), func(vm *ledger.VM) bool { return vm.Unprotected })
}
