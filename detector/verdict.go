package detector

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// decide applies the verdict table from the top. The order matters where rows overlap. An agent that fails
// its self-check decides nothing. An announced stop explains the silence. Any activity counts at once. A
// BMC proof does not wait for probe rounds. All remaining verdicts need the network path to be down.
func (s *hostView) decide(j *HostResult) {
	h, st := s.h, s.st
	j.PowerOff = s.power.proved
	j.MayOutlive = h.Proved && s.wroteAfterProof() != haven.No
	if s.power.contradicted {
		j.Distrust = s.power.sameBoot
		j.Hold = newHold(haven.HoldContradiction, "the BMC reports power off, but the host is still active", "", "the two agree, or the BMC is no longer trusted")
	}
	switch {
	case !h.Configured:
		j.Verdict, j.Why = haven.VerdictUnknown, "not a configured host"
	case !s.trusted:
		j.Verdict, j.Why = haven.VerdictUnknown, "cannot be evaluated, because "+s.observerHold.Is
		if !j.Hold.Held() {
			j.Hold = s.observerHold
		}
	case h.Proved && s.applyLedgerProof(j):
	case st.left == haven.LeaveShutdown:
		j.Verdict, j.Why = haven.VerdictShutdown, "its agent announced a shutdown"
	case s.power.proved:
		j.Verdict = haven.VerdictDead
		j.Why = "its BMC reports power off, and nothing answers"
		j.Hold = Hold{}
	case st.left != haven.LeaveNone:
		j.Verdict, j.Why = haven.VerdictStopped, "its agent was stopped on purpose"
		if st.left == haven.LeaveUninstall {
			j.Why = "its agent was uninstalled"
		}
	case s.connected:
		s.decideConnected(j)
	case !st.suspected && s.reportsExpected:
		j.Verdict, j.Why = haven.VerdictUnknown, "no heartbeat received yet"
		if st.verdict == haven.VerdictHealthy || st.verdict == haven.VerdictStorageLost {
			j.Verdict, j.Why = st.verdict, "heartbeat is late, but within the limit"
		}
	case !st.suspected:
		j.Verdict, j.Why = haven.VerdictUnknown, "this host has no information about it"
	case !s.networkDown():
		j.Verdict, j.Why = haven.VerdictSuspect, s.silentWhy()
		s.listMissingNetwork(j)
	default:
		s.decideDisconnected(j)
	}
	if st.suspected && s.power.missing != "" && !j.Verdict.Actionable() {
		j.Missing = append(j.Missing, "to confirm the power-off: "+s.power.missing)
		if !s.cfg.ProveInGrace {
			j.Hold = orHold(j.Hold, s.grace)
		}
	}
}

// applyLedgerProof gives the verdict dead to a host whose newest boot has a proof in the ledger. If that
// boot was active after the proof, it sets a hold instead and returns false. Activity of another,
// unregistered boot does not affect the proof.
func (s *hostView) applyLedgerProof(j *HostResult) bool {
	h := s.h
	bootReports := s.reportFresh && h.Report.Heard && h.Report.Boot == h.Boot
	if (bootReports && s.reportAt() > s.proofSettles()) || s.wroteAfterProof() == haven.Yes {
		j.Hold = newHold(haven.HoldContradiction, "it was confirmed off, but is still active", "", "it stops or reboots").
			withDetail(". Haven waits until it stops or reboots")
		return false
	}
	j.Verdict, j.Why = haven.VerdictDead, "fenced; has not rejoined"
	j.Hold = Hold{}
	return true
}

// wroteAfterProof answers whether an advancing heartbeat of the proved boot was written after the proof in
// the ledger. The proof is valid without heartbeats, so those that no read has returned do not count.
func (s *hostView) wroteAfterProof() haven.Tri {
	wrote := haven.No
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if !s.advancesInBoot(b) {
			continue
		}
		switch s.writtenAfter(b, s.proofSettles()) {
		case haven.Yes:
			return haven.Yes
		case haven.Unknown:
			wrote = haven.Unknown
		case haven.No:
		}
	}
	return wrote
}

// proofSettles returns when all messages have arrived that were in flight at the time of the proof.
func (s *hostView) proofSettles() time.Duration { return s.st.provedAt.at + 2*s.cfg.HeartbeatInterval }

// decideConnected decides about a host whose agent is up on the network.
func (s *hostView) decideConnected(j *HostResult) {
	// A host that has just returned gets time to write, unless it has reported since that it cannot.
	justBack := s.st.connectedSince.within(s.now, s.cfg.StaleAfter) && s.st.verdict != haven.VerdictStorageLost
	switch {
	case s.storeless:
		j.Verdict, j.Why = haven.VerdictHealthy, "network heartbeat is OK; it has no heartbeat store"
	case s.agentHeartbeat == haven.Yes:
		j.Verdict, j.Why = haven.VerdictHealthy, "network and storage heartbeats are OK"
	case s.agentHeartbeat == haven.No && justBack:
		j.Verdict, j.Why = haven.VerdictHealthy, "back on the network; waiting for its storage heartbeat"
	case s.agentHeartbeat == haven.No:
		j.Verdict, j.Why = haven.VerdictStorageLost, "network heartbeat is OK, but the storage heartbeat has stopped"
	case s.reportsStorageLost():
		j.Verdict, j.Why = haven.VerdictStorageLost, "network heartbeat is OK, but it reports that it cannot write to any store"
	case s.st.verdict == haven.VerdictStorageLost:
		j.Verdict, j.Why = haven.VerdictStorageLost, "network heartbeat is OK; the storage heartbeat had stopped and cannot be read now"
	default:
		j.Verdict, j.Why = haven.VerdictHealthy, "network heartbeat is OK; the storage heartbeat cannot be checked"
	}
}

// reportsStorageLost reports whether the host itself cannot read its heartbeat back from any store.
func (s *hostView) reportsStorageLost() bool {
	for i := range s.in.Observers {
		o := &s.in.Observers[i]
		if o.Host != s.h.ID || !s.recent(o.At) || len(o.Stores) == 0 {
			continue
		}
		return o.LostAllStores()
	}
	return false
}

// helperDetail returns a clause with the helper's last report on the agent's systemd unit, or "".
func (s *hostView) helperDetail() string {
	var last *Probe
	for i := range s.h.Probes {
		p := &s.h.Probes[i]
		if p.Kind != haven.EvidenceProbeHelper || !p.answeredBy(s.now) || p.Detail == "" {
			continue
		}
		if last == nil || p.Finished > last.Finished {
			last = p
		}
	}
	if last == nil {
		return ""
	}
	return "; its helper reports: " + last.Detail
}

// decideDisconnected decides about a host whose network path is down.
func (s *hostView) decideDisconnected(j *HostResult) {
	helper, st := s.helperState(), s.st
	switch {
	case s.agentHeartbeat == haven.Yes && !s.heartbeatKnownRecent(WriterAgent):
		s.decideUndated(j)
	case s.agentHeartbeat == haven.Yes:
		isolated, seesOthers := s.isolationFlags()
		if isolated == haven.Yes {
			j.Verdict, j.Why = haven.VerdictIsolated, "no network heartbeat, but its storage heartbeat is OK and reports that it is isolated"
			return
		}
		j.Verdict, j.Why = haven.VerdictPartitioned, "no network heartbeat, but its storage heartbeat is OK"
		if seesOthers == haven.Yes {
			j.Why += " and reports that it reaches other hosts"
		}
	case !s.storeless && s.agentHeartbeat == haven.Unknown:
		s.decideUnreadable(j)
	case helper == haven.Yes && !s.answersWithoutAgent() && !s.heartbeatKnownRecent(WriterHelper):
		s.decideUndated(j)
	case helper == haven.Yes:
		j.Verdict, j.Why = haven.VerdictAgentDown, "its agent does not respond, but the host is still running"+s.helperDetail()
	case s.disksActive == haven.Yes:
		j.Verdict, j.Why = haven.VerdictUnreachable, "no network or storage heartbeat, but its VMs still write to disk"
	case s.mayStillWrite():
		j.Verdict, j.Why = haven.VerdictUnreachable, "no network or storage heartbeat, but its VMs wrote to disk long after both stopped and may still be running"
		j.Missing = append(j.Missing, "evidence that its disks are idle")
	case helper == haven.Unknown && st.lastHelper.within(s.now, s.cfg.Silence):
		j.Verdict, j.Why = haven.VerdictSuspect, s.silentWhy()
		j.Missing = append(j.Missing, s.silenceNeeded("no answer from its helper or kernel", s.now-st.lastHelper.at))
	case helper == haven.Unknown && s.h.Role == haven.RoleWitness:
		j.Verdict, j.Why = haven.VerdictUnknown, "this witness does not respond; only its vote is missing"
	case helper == haven.Unknown:
		j.Verdict, j.Why = haven.VerdictUnknown, "its agent does not respond, and its helper cannot be checked"
		j.Missing = append(j.Missing, "evidence that its helper is down too")
	case s.storeless && !s.disksAllowFailure():
		j.Verdict, j.Why = haven.VerdictUnknown, "no network heartbeat, and no store or disk activity to check"
		j.Hold = orHold(j.Hold, newHold(haven.HoldNeedsOperator, "without a store or disk activity, Haven cannot tell a failure from a network outage",
			"its disks must be known to be idle", "its disks can be checked, its BMC or an operator confirms that it is off, or fence_without_store is set"))
		j.Missing = append(j.Missing, "evidence that its disks are idle")
	default:
		s.decideAllDown(j)
	}
}

// decideUndated decides about a disconnected host whose last heartbeat may be recent or long past.
func (s *hostView) decideUndated(j *HostResult) {
	j.Verdict, j.Why = haven.VerdictUnknown, "no network heartbeat; its storage heartbeat changed while the store was unreadable"
	j.MayWriteHeartbeats, j.Missing = true, append(j.Missing, "another reading of its storage heartbeat")
	if s.mayStillWrite() {
		j.Verdict, j.Why = haven.VerdictUnreachable, j.Why+"; its VMs wrote to disk and may still be running"
	}
}

// decideUnreadable decides about a disconnected host whose heartbeat no observer can read reliably.
func (s *hostView) decideUnreadable(j *HostResult) {
	j.Verdict, j.Why = haven.VerdictUnknown, "no network heartbeat, and its storage heartbeat cannot be checked"
	j.Missing = append(j.Missing, "a reliable reading of its storage heartbeat")
	if s.outage.Held() {
		j.Why = "no network heartbeat, and shared storage is down"
		j.Hold = orHold(j.Hold, s.outage)
	}
}

// decideAllDown decides about a host whose paths are all down. It is failed once nothing is missing; this
// is the only way to a power command.
func (s *hostView) decideAllDown(j *HostResult) {
	st, cfg := s.st, s.cfg
	silent := s.now - s.allSilentSince()
	late := cfg.WaitForGossip && s.h.Gossip.State == GossipAlive
	j.Verdict, j.Why = haven.VerdictSuspect, "no network or storage heartbeat for "+plain.Duration(silent)
	if st.rounds < cfg.Rounds {
		j.Missing = append(j.Missing, fmt.Sprintf("%s (%d so far)", plain.Count(cfg.Rounds, "failed check"), st.rounds))
	}
	if silent < cfg.Silence {
		j.Missing = append(j.Missing, s.silenceNeeded("no heartbeat", silent))
	}
	if late {
		j.Missing = append(j.Missing, "confirmation by gossip")
	}
	if s.h.Boot == "" {
		j.Missing = append(j.Missing, "a registration (it never joined the cluster)")
	}
	if len(j.Missing) > 0 {
		return
	}
	if s.grace.Held() {
		j.Missing = append(j.Missing, "the end of the start-up grace")
		j.Hold = orHold(j.Hold, s.grace)
		return
	}
	j.Verdict, s.failedNow = haven.VerdictFailed, true
	j.SilentFor, j.Why = silent, WhyFailed(silent, s.power.state)
}

// WhyFailed explains the verdict failed, given [HostResult.SilentFor] and the host's power state.
func WhyFailed(silent time.Duration, power haven.PowerState) string {
	why := "no heartbeat for " + plain.Duration(silent)
	switch power {
	case haven.PowerOn:
		return why + ", but its power is still on"
	case haven.PowerOff:
		return why + ". Its BMC reports power off, which is not confirmed yet"
	case haven.PowerUnknown:
	}
	return why + ". Cannot confirm that it is off: BMC unreachable or not configured"
}

// silenceNeeded describes a silence that has not yet lasted for Config.Silence.
func (s *hostView) silenceNeeded(what string, soFar time.Duration) string {
	return fmt.Sprintf("%s for %s (%s so far)", what, plain.Duration(s.cfg.Silence), plain.Duration(soFar))
}

func (s *hostView) listMissingNetwork(j *HostResult) {
	if d := s.now - s.silentSince(s.st.lastNetwork); d < s.cfg.Silence {
		j.Missing = append(j.Missing, s.silenceNeeded("no network heartbeat", d))
	}
	if s.probeResult(haven.EvidenceProbeAgent, s.now-s.cfg.Silence, never) != haven.No {
		j.Missing = append(j.Missing, "failed probes from other hosts")
	}
}

func (s *hostView) silentWhy() string {
	silent := s.now - s.silentSince(s.st.lastNetwork)
	if silent <= 0 { // The observer has only just begun to count.
		return "no answer from its agent"
	}
	return "no answer from its agent for " + plain.Duration(silent)
}
