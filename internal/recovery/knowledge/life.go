package knowledge

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// AliveAfter answers whether the evaluated boot was alive after t. "No" is no proof of death: it means that nothing
// has shown activity, and that another host has probed the agent and the TCP port in vain. It does not need the
// verdict "failed", which the start-up grace delays. A BMC that reports "on" is no activity.
func (h *Host) AliveAfter(t time.Time) Answer { return h.activeAfter(t, false) }

// AgentAliveAfter is AliveAfter without the signs of life that say nothing about which VMs the host has: the answers
// of its kernel and its helper, and changes to its disks.
func (h *Host) AgentAliveAfter(t time.Time) Answer { return h.activeAfter(t, true) }

// Inactive reports whether the host is known to have shown no activity for the time Liveness.
func (h *Host) Inactive() bool { return h.AliveAfter(h.At.Add(-h.Liveness)).Is == haven.No }

func (h *Host) activeAfter(t time.Time, agentOnly bool) Answer {
	switch {
	case h.Connected:
		return Answer{haven.Yes, ByReport}
	case h.ReportsRejected():
		return Answer{haven.Unknown, RejectedReport}
	case h.Observed.VerdictOutdated:
		return Answer{haven.Unknown, OutdatedVerdict}
	case h.verdictShowsLife(agentOnly):
		return Answer{haven.Yes, ByDetector}
	}
	doubted := false
	for _, e := range h.Evidence {
		if e.Value != haven.Yes || (agentOnly && ofMachineOnly(e.Kind)) {
			continue
		}
		if (isSignOfLife(e.Kind) || e.Kind == haven.EvidenceReport) && !h.timeOf(e).Before(t) {
			return Answer{haven.Yes, ByDetector}
		}
		doubted = doubted || h.mayLagBehind(e.Kind)
	}
	if doubted || !h.probedInVain(t, agentOnly) {
		return Answer{haven.Unknown, NotObserved}
	}
	return Answer{haven.No, ByDetector}
}

func (h *Host) verdictShowsLife(agentOnly bool) bool {
	switch h.Verdict {
	case haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned:
		return true
	case haven.VerdictAgentDown, haven.VerdictUnreachable:
		return !agentOnly
	case haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictStopped, haven.VerdictShutdown, haven.VerdictFailed, haven.VerdictDead:
	}
	return false
}

// mayLagBehind reports whether a "yes" of this kind may still be true, however old it is. Gossip, heartbeats and
// disks need seconds to turn to "no". The verdicts "failed" and "dead" have allowed for that.
func (h *Host) mayLagBehind(kind haven.EvidenceKind) bool {
	if h.Verdict == haven.VerdictFailed || h.Verdict == haven.VerdictDead {
		return false
	}
	return kind == haven.EvidenceGossip || kind == haven.EvidenceDisk || isHeartbeat(kind)
}

// probedInVain reports whether one observer has probed both the agent and the TCP port after t, and got no answer.
// With agentOnly, the TCP port may have answered. The master's own probes count only in a cluster of two hosts.
func (h *Host) probedInVain(t time.Time, agentOnly bool) bool {
	var master haven.HostID
	var agent, tcp []haven.HostID // the observers that got no answer
	for _, e := range h.Evidence {
		switch {
		case e.Kind == haven.EvidenceGossip: // Only the master observes gossip.
			master = e.Observer
		case h.timeOf(e).Before(t):
		case e.Kind == haven.EvidenceProbeAgent && e.Value == haven.No:
			agent = append(agent, e.Observer)
		case e.Kind == haven.EvidenceProbeTCP && (e.Value == haven.No || agentOnly):
			tcp = append(tcp, e.Observer)
		}
	}
	return slices.ContainsFunc(agent, func(observer haven.HostID) bool {
		counts := observer != master || h.InTwoHostCluster
		return counts && observer != h.ID && slices.Contains(tcp, observer)
	})
}

// SignOfLife returns the newest answered probe, advancing heartbeat or changing disk that was observed at or after t.
// If kinds are given, only those count. To find none does not show that the host is silent; see AliveAfter.
func (h *Host) SignOfLife(t time.Time, kinds ...haven.EvidenceKind) (newest haven.Evidence, found bool) {
	for _, e := range h.Evidence {
		switch {
		case e.Value != haven.Yes || !isSignOfLife(e.Kind) || h.timeOf(e).Before(t):
		case len(kinds) > 0 && !slices.Contains(kinds, e.Kind):
		case !found || e.Age < newest.Age:
			newest, found = e, true
		}
	}
	return newest, found
}

// RecentSignOfLife is SignOfLife for the last period of Liveness.
func (h *Host) RecentSignOfLife(kinds ...haven.EvidenceKind) (haven.Evidence, bool) {
	return h.SignOfLife(h.At.Add(-h.Liveness), kinds...)
}

// OutlivedProof answers whether a host that is confirmed off has been active since.
func (h *Host) OutlivedProof() Answer {
	switch {
	case h.Boot != h.Ledger.Boot:
		return Answer{haven.Unknown, OutdatedVerdict}
	case h.Hold.Reason == haven.HoldContradiction:
		return Answer{haven.Yes, ByDetector}
	case h.Observed.LateHeartbeat:
		return Answer{haven.Unknown, LateHeartbeat}
	case h.Observed.VerdictOutdated:
		return Answer{haven.Unknown, OutdatedVerdict}
	case h.ReportsRejected():
		return Answer{haven.Unknown, RejectedReport}
	}
	return Answer{haven.No, ByDetector}
}

// RunsUnregistered answers whether the host writes heartbeats now, in a boot that has not registered.
func (h *Host) RunsUnregistered() Answer {
	return h.wroteUnregistered(func(b *Heartbeat) bool { return b.Advancing })
}

// RanUnregisteredAfter answers whether a heartbeat of a boot that has not registered appeared after t.
func (h *Host) RanUnregisteredAfter(t time.Time) Answer {
	return h.wroteUnregistered(func(b *Heartbeat) bool { return b.Listed.Latest.After(t) })
}

// wroteUnregistered looks for a heartbeat of an unregistered boot that may be new enough. It is unknown if that
// heartbeat has no date.
func (h *Host) wroteUnregistered(mayBeNew func(*Heartbeat) bool) Answer {
	answer := Answer{haven.No, ByHeartbeat}
	for i := range h.Observed.Heartbeats {
		switch b := &h.Observed.Heartbeats[i]; {
		case !mayBeNew(b) || !h.unregistered(b.Boot):
		case b.AppearedAt.IsZero():
			answer = Answer{haven.Unknown, LateHeartbeat}
		default:
			return Answer{haven.Yes, ByHeartbeat}
		}
	}
	return answer
}

// SilentSinceCrash reports whether the host has shown no sign of life since its crash kernel sent a message at
// crashed, nor within the last window. A crash kernel refuses TCP connections, which the detector takes for a
// running host without an agent. So those refusals do not count, and the verdict agent-down is accepted.
func (h *Host) SilentSinceCrash(crashed time.Time, window time.Duration) bool {
	if h.Verdict != haven.VerdictFailed && h.Verdict != haven.VerdictAgentDown {
		return false
	}
	for _, e := range h.Evidence {
		if isHeartbeat(e.Kind) && e.Value == haven.No && !h.timeOf(e).Before(crashed) {
			return false // It has stopped, but only after the message.
		}
	}
	since := h.At.Add(-max(window, h.At.Sub(crashed)))
	_, alive := h.SignOfLife(since,
		haven.EvidenceAgentHeartbeat, haven.EvidenceHelperHeartbeat, haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceDisk)
	return !alive
}

// timeOf returns when evidence was observed. For a heartbeat or a disk, that is when it was last seen to change.
func (h *Host) timeOf(e haven.Evidence) time.Time { return h.At.Add(-e.Age) }

func isHeartbeat(kind haven.EvidenceKind) bool {
	return kind == haven.EvidenceAgentHeartbeat || kind == haven.EvidenceHelperHeartbeat
}

func isSignOfLife(kind haven.EvidenceKind) bool {
	return kind == haven.EvidenceProbeAgent || isHeartbeat(kind) || ofMachineOnly(kind)
}

// ofMachineOnly reports whether a sign of life of this kind says nothing about the agent or the host's VM list.
func ofMachineOnly(kind haven.EvidenceKind) bool {
	return kind == haven.EvidenceProbeTCP || kind == haven.EvidenceProbeHelper || kind == haven.EvidenceDisk
}
