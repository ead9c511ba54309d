package detector

import (
	"time"

	"github.com/haven-ha/haven"
)

// requestEvidence requests the probes and BMC readings that are due. They are cheap and harmless, so they
// start with the first suspicion, at a limited rate.
func (s *hostView) requestEvidence(j *HostResult) {
	h, st := s.h, s.st
	if !s.needsEvidence() {
		// The timers are cleared so that the next requests, such as those of a new master, are made at once.
		st.probed = moment{}
		st.powerRead = moment{}
		st.probedAlone = false
		return
	}
	every, slowly := s.cfg.Round, j.MayWriteHeartbeats
	switch j.Verdict {
	case haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown,
		haven.VerdictUnreachable, haven.VerdictStopped, haven.VerdictShutdown:
		slowly = true
	case haven.VerdictUnknown, haven.VerdictHealthy, haven.VerdictSuspect,
		haven.VerdictStorageLost, haven.VerdictFailed, haven.VerdictDead:
	}
	if slowly {
		// These verdicts wait for no round, but the answers that support them must stay fresh.
		every = max(s.cfg.Round, min(s.cfg.Silence/4, s.cfg.ProbeFresh*3/4))
	}
	// A proof needs probes that began after the first "off", so request them at once.
	after := s.power.count > 0 && s.power.first != st.offAt
	// A new master probes before any host has reported to it, and again as soon as one has.
	neighbours := s.hasNeighbours()
	if !st.probed.within(s.now, every) || after || (st.probedAlone && neighbours) {
		st.probed, st.probedAlone = moment{true, s.now}, !neighbours
		st.offAt = s.power.first
		j.WantProbes = []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}
		j.WantNeighbours = s.cfg.ProbeCount
	}
	if h.Role != haven.RoleWitness && !st.powerRead.within(s.now, s.powerEvery()) {
		st.powerRead = moment{true, s.now}
		j.WantPower = true
	}
}

// needsEvidence reports whether this agent should probe the host and read its BMC.
func (s *hostView) needsEvidence() bool {
	switch {
	case !s.in.Self.Master: // Only the master makes requests.
		return false
	case !s.h.Configured, s.h.ID == s.in.Self.Host:
		return false
	case s.h.Proved && !s.unregisteredBootStopped(): // Nothing is left to prove.
		return false
	default:
		return s.st.suspected || s.watchAfterLeave()
	}
}

// unregisteredBootStopped reports whether the helper's heartbeat has stopped in a boot that never
// registered. No proof covers that boot, and VMs may have been started in it by hand.
func (s *hostView) unregisteredBootStopped() bool {
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		stopped := !b.Absent && b.Changed && b.Moving == haven.No
		unregistered := b.Boot != "" && b.Boot != s.h.Boot
		if b.Writer == WriterHelper && stopped && unregistered {
			return true
		}
	}
	return false
}

// hasNeighbours reports whether there is a reliable observer besides this agent and the host.
func (s *hostView) hasNeighbours() bool {
	for id := range s.m.reliable {
		if id != s.in.Self.Host && id != s.h.ID {
			return true
		}
	}
	return false
}

// watchAfterLeave reports whether to keep probing a host whose agent announced a stop. Its VMs may still
// run, and the host can still fail.
func (s *hostView) watchAfterLeave() bool {
	return s.st.left == haven.LeaveStopped || s.st.left == haven.LeaveShutdown
}

// powerEvery returns the time between BMC readings. A series of "off" readings waits only for OffGap;
// otherwise the interval grows with the age of the suspicion, and is reset when all activity stops.
func (s *hostView) powerEvery() time.Duration {
	since := s.st.suspectedSince
	if !s.st.suspected {
		since = s.st.leftAt
	}
	if last := s.st.lastActive; s.cfg.ReadAfterSilence && last.ok && !last.within(s.now, s.cfg.StaleAfter) {
		since = max(since, last.at)
	}
	offNotCounted := s.power.state == haven.PowerOff && s.power.count == 0 && !s.power.contradicted
	switch age := s.now - since; {
	case s.power.count > 0 && !s.power.complete:
		if s.now-s.power.first.at >= s.cfg.OffGap && s.st.powerRead.at < s.power.first.at+s.cfg.OffGap {
			return 0
		}
		return s.cfg.PowerEvery
	case offNotCounted && s.st.suspected && age <= 30*time.Second:
		// The "off" came before the last sign of life, which may only have been seen late. Retry soon.
		return max(s.cfg.OffGap, s.cfg.PowerEvery/4)
	case age > 5*time.Minute:
		return max(s.cfg.PowerEvery, 30*time.Second)
	case age > 30*time.Second || !s.st.suspected:
		return max(s.cfg.PowerEvery, 5*time.Second)
	}
	return s.cfg.PowerEvery
}
