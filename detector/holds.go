package detector

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// massFailure is the state of the mass-failure limit. It trips as soon as too many hypervisors are in
// trouble, even if none is due to be fenced, and resets only after MassFailureCalm within the limit.
// Otherwise hosts that flap around the limit would leave gaps in which one is fenced.
type massFailure struct {
	tripped     bool
	blocked     bool   // it has blocked fencing since it tripped
	withinLimit moment // since when the count has been within the limit
}

// update applies the count of one Step. An untrusted observer can trip the limit, but not reset it.
func (b *massFailure) update(now time.Duration, over, trusted bool, calm time.Duration) {
	switch {
	case over:
		b.tripped, b.withinLimit = true, moment{}
	case !b.tripped:
	case !trusted:
		b.withinLimit = moment{}
	case !b.withinLimit.ok:
		b.withinLimit = moment{true, now}
	}
	if b.withinLimit.ok && now-b.withinLimit.at >= calm {
		*b = massFailure{}
	}
}

// MassFailureEnds returns when the mass-failure hold ends if no further host gets into trouble.
// It returns false if there is no such hold, or too many hosts are still in trouble.
func (m *Machine) MassFailureEnds() (time.Duration, bool) {
	return m.mass.withinLimit.at + m.cfg.MassFailureCalm, m.mass.blocked && m.mass.withinLimit.ok
}

// troubled reports whether a host counts against the mass-failure limit. Hosts with a proof count too, so
// that a slow cascade trips it.
func troubled(h *Host, j *HostResult) bool {
	switch j.Verdict {
	case haven.VerdictSuspect, haven.VerdictIsolated, haven.VerdictPartitioned,
		haven.VerdictUnreachable, haven.VerdictFailed, haven.VerdictDead:
		return true
	case haven.VerdictUnknown:
		return j.Suspected || h.Proved
	case haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictStopped,
		haven.VerdictShutdown, haven.VerdictAgentDown:
	}
	return false
}

// Troubled reports whether the verdict counts against the mass-failure limit.
func (j *HostResult) Troubled() bool { return troubled(&Host{}, j) }

// countsForMassFailure reports whether the mass-failure limit applies to the host.
func countsForMassFailure(h *Host) bool {
	return h.Configured && h.Role != haven.RoleWitness && !h.Maintenance
}

// applyLimits adds the holds that depend on all hosts, and then decides which hosts may be fenced.
func (m *Machine) applyLimits(v *clusterView, in *Input, out *Output) {
	for i := range in.Hosts {
		if countsForMassFailure(&in.Hosts[i]) {
			out.Counted++
			if troubled(&in.Hosts[i], &out.Hosts[i]) {
				out.Bad++
			}
		}
	}
	out.Allowed = m.cfg.MassFailureAllowed(out.Counted)
	m.mass.update(m.now, out.Bad > out.Allowed, v.trusted, m.cfg.MassFailureCalm)
	var mass Hold
	if m.mass.tripped {
		mass = m.massHold(out)
	}
	for i := range in.Hosts {
		h, j := &in.Hosts[i], &out.Hosts[i]
		if j.Verdict == haven.VerdictFailed && !j.Hold.Held() {
			switch {
			case h.Role == haven.RoleWitness:
				j.Hold = newHold(haven.HoldActionNone, "a witness runs no VMs, so it is not fenced", "", "it answers again")
			case h.Maintenance:
				j.Hold = newHold(haven.HoldActionNone, "the host is in maintenance, so it is not fenced", "", "the maintenance ends")
			case mass.Held():
				j.Hold, m.mass.blocked = mass, true
			case h.Awaited:
				j.Hold = newHold(haven.HoldAfterOutage, "the outage also hit the master, so the host may still be booting, or its switch port may be late",
					"", "it answers again, or the time for its return is over")
			}
		}
		m.decideFencing(in, j)
	}
	if !m.mass.blocked {
		mass = Hold{} // A limit that has blocked nothing is not reported as a hold.
	}
	m.clusterHolds(out, v.grace, mass, v.observerHold, v.outage)
}

// massHold returns the hold of the tripped mass-failure limit.
func (m *Machine) massHold(out *Output) Hold {
	is := fmt.Sprintf("%d of %d hypervisors failed at once", out.Bad, out.Counted)
	if m.mass.withinLimit.ok {
		is = fmt.Sprintf("%d of %d hypervisors are down, and too many were until %s ago", out.Bad, out.Counted, plain.Duration(m.now-m.mass.withinLimit.at))
	}
	limit, calm := fmt.Sprintf("the limit is %d", out.Allowed), plain.Duration(m.cfg.MassFailureCalm)
	return newHold(haven.HoldMassFailure, is, limit, "the number of failed hosts has been within the limit for "+calm).
		withDetail(" (" + limit + "). Failover resumes after " + calm + " within the limit; hosts in maintenance do not count")
}

// decideFencing permits a power command, or records why not. The verdict failed outlasts a gap in the
// evidence, but the permission does not.
func (m *Machine) decideFencing(in *Input, j *HostResult) {
	switch {
	case j.Verdict != haven.VerdictFailed:
		j.NoFence = "it has not failed"
	case j.Hold.Held():
		j.NoFence = j.Hold.Detail
	case len(j.Missing) > 0:
		j.NoFence = "the failure is not confirmed; waiting for " + strings.Join(j.Missing, ", ")
	case !in.Self.Master:
		j.NoFence = "this agent is not the master"
	default:
		j.FenceAllowed = true
	}
}

// clusterHolds reports the current cluster-wide holds in a fixed order, and those that have ended.
func (m *Machine) clusterHolds(out *Output, now ...Hold) {
	for _, was := range m.holds {
		var h Hold
		for _, n := range now {
			if n.Reason == was.Reason {
				h = n
			}
		}
		if !h.Held() {
			m.endHold(out, "", was, whyClusterHoldEnded(was.Reason, out.Trusted))
		}
	}
	var reported []Hold
	for _, h := range now {
		if !h.Held() {
			continue
		}
		var was Hold
		for _, w := range m.holds {
			if w.Reason == h.Reason {
				was = w
			}
		}
		m.setAge(was, &h)
		reported = append(reported, h)
	}
	m.holds = reported
	out.Holds = append(out.Holds, reported...)
}

// newHold returns a hold. The texts is, may and release describe its cause, the limit that
// applies, and what ends it.
func newHold(reason, is, may, release string) Hold {
	return Hold{Reason: reason, Is: is, May: may, Release: release, Detail: is}
}

// withDetail returns h with text appended to its Detail.
func (h Hold) withDetail(text string) Hold {
	h.Detail += text
	return h
}

// orHold returns h, or other if h is empty.
func orHold(h, other Hold) Hold {
	if h.Held() {
		return h
	}
	return other
}

// trackHold replaces a host's previous hold with its current one. It carries the start time over, or
// reports that the previous one ended. The observer hold is on all hosts at once, so its end is reported
// only for the cluster.
func (m *Machine) trackHold(out *Output, host haven.HostID, was, is *Hold, why func() string) {
	if was.Held() && was.Reason != is.Reason && was.Reason != haven.HoldObserver {
		m.endHold(out, host, *was, why())
	}
	m.setAge(*was, is)
	*was = *is
}

func (m *Machine) endHold(out *Output, host haven.HostID, was Hold, why string) {
	out.Ended = append(out.Ended, EndedHold{Host: host, Hold: was, At: m.now, Why: why})
}

// setAge sets a hold's Since, Age and Alarm, given the hold of the previous Step.
func (m *Machine) setAge(was Hold, is *Hold) {
	if !is.Held() {
		*is = Hold{}
		return
	}
	is.Since = m.now
	if was.Reason == is.Reason {
		is.Since = was.Since
	}
	is.Age = m.now - is.Since
	limit := m.cfg.HoldAlarm
	switch is.Reason {
	case haven.HoldActionNone:
		return // An operator asked for it.
	case haven.HoldGrace, haven.HoldAfterOutage:
		limit = max(limit, m.cfg.StartupGrace)
	case haven.HoldFlapping:
		limit += m.cfg.FlapCalm
	}
	is.Alarm = is.Age >= limit
}

// whyEnded explains the end of a host's hold.
func whyEnded(reason string, j *HostResult) string {
	switch {
	case j.Hold.Held():
		return "replaced by another hold: " + j.Hold.Reason
	case j.Changed:
		return fmt.Sprintf("the host is now %s: %s", plain.Verdict(j.Verdict), j.Why)
	case reason == haven.HoldMassFailure:
		return "the number of failed hosts is within the limit again"
	case reason == haven.HoldGrace:
		return "the start-up grace period is over"
	}
	return fmt.Sprintf("the host is %s: %s", plain.Verdict(j.Verdict), j.Why)
}

// whyClusterHoldEnded explains the end of a cluster-wide hold.
func whyClusterHoldEnded(reason string, trusted bool) string {
	switch {
	case reason == haven.HoldGrace:
		return "the start-up grace period is over"
	case reason == haven.HoldMassFailure:
		return "the number of failed hosts is within the limit again"
	case reason == haven.HoldStorageOutage && trusted:
		return "shared storage works again"
	case reason == haven.HoldStorageOutage:
		return "this agent fails its self-check, so it cannot check the storage"
	}
	return "this agent passes its self-check again"
}

// latchFailed keeps the verdict failed through Steps with incomplete evidence. It ends with a newly
// reported sign of life (even an old one), a proof, an announced stop, a new boot or a failed self-check.
// The permission to fence is not latched: see decideFencing.
func (s *hostView) latchFailed(j *HostResult, newActivity bool) {
	st := s.st
	switch {
	case s.failedNow:
		st.failed = true
	case st.failed && !newActivity && s.onlyLacksEvidence(j.Verdict):
		j.Verdict, j.Why = haven.VerdictFailed, "no activity since it failed; now: "+j.Why
		if len(j.Missing) == 0 {
			j.Missing = []string{"a new check of all heartbeats"}
		}
	default:
		st.failed = false
	}
	if j.Verdict == haven.VerdictUnreachable {
		st.wasUnreachable = true
	}
	j.MayWrite = s.mayStillWrite()
}

// onlyLacksEvidence reports whether this Step's verdict differs from failed only because evidence is missing.
func (s *hostView) onlyLacksEvidence(verdict haven.Verdict) bool {
	switch {
	case verdict != haven.VerdictSuspect && verdict != haven.VerdictUnknown: // Evidence gave another verdict.
		return false
	case !s.trusted: // This agent may have missed a sign of life.
		return false
	case !s.st.suspected, !s.h.Configured, s.h.Proved: // There is nothing left to fence.
		return false
	default: // No path may be up.
		return s.agentHeartbeat != haven.Yes && s.helperState() != haven.Yes && s.disksActive != haven.Yes
	}
}

// quarantine marks a host that dropped out too often, so that VMs avoid it until it has been healthy for
// FlapCalm.
func (m *Machine) quarantine(st *hostState, out *Output, j *HostResult, droppedOut bool) {
	cfg, now := &m.cfg, m.now
	if droppedOut {
		st.dropouts[st.dropoutCount%maxFlapCount] = now
		st.dropoutCount++
	}
	if j.Verdict != haven.VerdictHealthy {
		st.healthySince = moment{}
	} else if !st.healthySince.ok {
		st.healthySince = moment{true, now}
	}
	in := st.quarantine.Held()
	if n := cfg.FlapCount; droppedOut && st.dropoutCount >= n && now-st.dropouts[(st.dropoutCount-n)%maxFlapCount] < cfg.FlapWindow {
		in = true
	}
	if !in {
		return
	}
	until := now + cfg.FlapCalm
	if st.healthySince.ok {
		until = st.healthySince.at + cfg.FlapCalm
	}
	var h Hold
	stable := "stable for " + plain.Duration(cfg.FlapCalm)
	if !st.healthySince.ok || now < until {
		is := fmt.Sprintf("unstable (%s in %s)", plain.Count(st.recentDropouts(now, cfg.FlapWindow), "dropout"), plain.Duration(cfg.FlapWindow))
		h = newHold(haven.HoldFlapping, is, fmt.Sprintf("the limit is %d", cfg.FlapCount-1), "it has been "+stable).withDetail(": the last choice for VMs until " + stable)
		j.Flapping = true
		j.QuarantineUntil = until
		j.FlappedFor = st.latestDropoutSeries()
	}
	m.trackHold(out, j.Host, &st.quarantine, &h, func() string { return "it has been " + stable })
	j.Quarantine = h
}

// recentDropouts counts the recorded dropouts within the window.
func (st *hostState) recentDropouts(now, window time.Duration) (n int) {
	for i := range min(st.dropoutCount, maxFlapCount) {
		if now-st.dropouts[i] < window {
			n++
		}
	}
	return n
}

// dropoutSeriesGap is the longest time between two dropouts of one series.
const dropoutSeriesGap = 2 * time.Minute

// latestDropoutSeries returns the time from the first to the last recorded dropout of the latest series.
func (st *hostState) latestDropoutSeries() (length time.Duration) {
	oldest := max(0, st.dropoutCount-maxFlapCount)
	for n := st.dropoutCount - 1; n > oldest; n-- {
		gap := st.dropouts[n%maxFlapCount] - st.dropouts[(n-1)%maxFlapCount]
		if gap > dropoutSeriesGap {
			break
		}
		length += gap
	}
	return length
}

// forget drops the hosts that are no longer in the input, and ends their holds.
func (m *Machine) forget(out *Output) {
	var gone []haven.HostID
	for id, st := range m.hosts {
		if st.seenAt != m.steps {
			gone = append(gone, id)
		}
	}
	slices.Sort(gone)
	for _, id := range gone {
		for _, was := range [...]Hold{m.hosts[id].hold, m.hosts[id].quarantine} {
			if was.Held() {
				m.endHold(out, id, was, "the host is no longer monitored")
			}
		}
		delete(m.hosts, id)
	}
}
