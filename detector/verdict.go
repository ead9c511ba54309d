package detector

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// conclude goes through the verdict table from the top. The order matters where
// rows overlap: an observer that cannot be trusted concludes nothing, a leave
// on purpose explains silence, life needs no window, a proof needs no rounds,
// and all that remains rests on a network that is dead.
func (s *sight) conclude(j *Judgement) {
	h, st := s.h, s.st
	j.PowerOff = s.off.proved
	j.MayOutlive = h.Proved && slices.ContainsFunc(h.Beats, func(b Beat) bool { return s.movesInBoot(&b) && b.ChangedAt > s.proofSettles() })
	if s.off.against {
		j.Distrust = s.off.doubt
		j.Hold = newHold(haven.HoldContradiction, "the BMC reports power off, but the host is still active", "", "the two agree, or the BMC is no longer trusted")
	}
	switch {
	case !h.Configured:
		j.Verdict, j.Why = haven.VerdictUnknown, "not a configured host"
	case !s.trusted:
		j.Verdict, j.Why = haven.VerdictUnknown, "cannot be evaluated, because "+s.distrust.Is
		if !j.Hold.Held() {
			j.Hold = s.distrust
		}
	case h.Proved && s.provedStands(j):
	case st.left == haven.LeaveShutdown:
		j.Verdict, j.Why = haven.VerdictShutdown, "its agent announced a shutdown"
	case s.off.proved:
		j.Verdict = haven.VerdictDead
		j.Why = "its BMC reports power off, and nothing answers"
		j.Hold = Hold{}
	case st.left != haven.LeaveNone:
		j.Verdict, j.Why = haven.VerdictStopped, "its agent was stopped on purpose"
		if st.left == haven.LeaveUninstall {
			j.Why = "its agent was uninstalled"
		}
	case s.agentFresh:
		s.concludeAlive(j)
	case !st.suspected && s.expected:
		j.Verdict, j.Why = haven.VerdictUnknown, "no heartbeat received yet"
		if st.verdict == haven.VerdictHealthy || st.verdict == haven.VerdictStorageLost {
			j.Verdict, j.Why = st.verdict, "heartbeat is late, but within the limit"
		}
	case !st.suspected:
		j.Verdict, j.Why = haven.VerdictUnknown, "this host has no information about it"
	case !s.networkDead():
		j.Verdict, j.Why = haven.VerdictSuspect, s.silentWhy()
		s.lackNetwork(j)
	default:
		s.concludeSilent(j)
	}
	if st.suspected && s.off.lacks != "" && !j.Verdict.Actionable() {
		j.Missing = append(j.Missing, "to confirm the power-off: "+s.off.lacks)
		if !s.cfg.ProveInGrace {
			j.Hold = orHold(j.Hold, s.grace)
		}
	}
}

// provedStands deals with a host whose newest boot the ledger holds for over.
// Signs of life of a boot that has not registered do not touch that proof;
// those of the same boot contradict it, if they are younger than the proof.
func (s *sight) provedStands(j *Judgement) bool {
	h, over := s.h, s.proofSettles()
	same := s.reportFresh && h.Report.Heard && h.Report.Boot == h.Boot && s.reportAt() > over
	for i := range h.Beats {
		b := &h.Beats[i]
		same = same || s.movesInBoot(b) && b.changedAfter(over)
	}
	if same {
		j.Hold = newHold(haven.HoldContradiction, "it was confirmed down, but is still active", "", "it stops or reboots").
			withDetail(". Haven waits until it stops or reboots")
		return false
	}
	j.Verdict, j.Why = haven.VerdictDead, "confirmed down; has not rejoined"
	j.Hold = Hold{}
	return true
}

// proofSettles is when all has arrived that was on its way when the proof was made.
func (s *sight) proofSettles() time.Duration { return s.st.provedAt.at + 2*s.cfg.BeatInterval }

// movesInBoot says whether a beat of the host's registered boot moves, as it does for a while after
// the last write, too.
func (s *sight) movesInBoot(b *Beat) bool {
	return !b.Absent && b.Moving == haven.Yes && s.recent(b.ReadAt) && b.Boot != "" && b.Boot == s.h.Boot
}

// concludeAlive judges a host whose agent lives on the network.
func (s *sight) concludeAlive(j *Judgement) {
	switch {
	case s.storeless:
		j.Verdict, j.Why = haven.VerdictHealthy, "network heartbeat is OK; it has no heartbeat store"
	case s.agentBeat == haven.Yes:
		j.Verdict, j.Why = haven.VerdictHealthy, "network and storage heartbeats are OK"
	case s.agentBeat == haven.No && s.st.alive.within(s.now, s.cfg.StaleAfter):
		j.Verdict, j.Why = haven.VerdictHealthy, "back on the network; waiting for its storage heartbeat"
	case s.agentBeat == haven.No:
		j.Verdict, j.Why = haven.VerdictStorageLost, "network heartbeat is OK, but the storage heartbeat has stopped"
	case s.saysStorageLost():
		j.Verdict, j.Why = haven.VerdictStorageLost, "network heartbeat is OK, but it reports that it cannot write to any store"
	case s.st.verdict == haven.VerdictStorageLost:
		j.Verdict, j.Why = haven.VerdictStorageLost, "network heartbeat is OK; the storage heartbeat had stopped and cannot be read now"
	default:
		j.Verdict, j.Why = haven.VerdictHealthy, "network heartbeat is OK; the storage heartbeat cannot be checked"
	}
}

// saysStorageLost says whether the host's own agent finds none of its beats.
func (s *sight) saysStorageLost() bool {
	for i := range s.in.Observers {
		o := &s.in.Observers[i]
		if o.Host != s.h.ID || !s.recent(o.At) || len(o.Stores) == 0 {
			continue
		}
		for k := range o.Stores {
			if o.Stores[k].OwnBack != haven.No && !o.Stores[k].Hung {
				return false
			}
		}
		return true
	}
	return false
}

// unitWords is what the host's helper told last of the agent's unit, if anything.
func (s *sight) unitWords() string {
	var last *Probe
	for i := range s.h.Probes {
		p := &s.h.Probes[i]
		if p.Kind == haven.EvidenceProbeHelper && p.Result == haven.Yes && p.Detail != "" && p.Finished <= s.now &&
			(last == nil || p.Finished > last.Finished) {
			last = p
		}
	}
	if last == nil {
		return ""
	}
	return "; its helper reports: " + last.Detail
}

// concludeSilent judges a host whose network is dead.
func (s *sight) concludeSilent(j *Judgement) {
	helper, st := s.helperState(), s.st
	switch {
	case s.agentBeat == haven.Yes && !s.beatDated():
		s.concludeUndated(j)
	case s.agentBeat == haven.Yes:
		s.flags()
		if s.isolated == haven.Yes {
			j.Verdict, j.Why = haven.VerdictIsolated, "no network heartbeat, but its storage heartbeat is OK and reports that it is isolated"
			return
		}
		j.Verdict, j.Why = haven.VerdictPartitioned, "no network heartbeat, but its storage heartbeat is OK"
		if s.seesOthers == haven.Yes {
			j.Why += " and reports that it reaches other hosts"
		}
	case !s.storeless && s.agentBeat == haven.Unknown:
		s.concludeBlind(j)
	case helper == haven.Yes:
		j.Verdict, j.Why = haven.VerdictAgentDown, "its agent does not respond, but the host is still running"+s.unitWords()
	case s.disk == haven.Yes:
		j.Verdict, j.Why = haven.VerdictUnreachable, "no network or storage heartbeat, but its VMs still write to disk"
	case s.wrote():
		j.Verdict, j.Why = haven.VerdictUnreachable, "no network or storage heartbeat, but its VMs wrote to disk long after both stopped and may still be running"
		j.Missing = append(j.Missing, "evidence that its disks are idle")
	case helper == haven.Unknown && st.helper.within(s.now, s.cfg.Silence):
		j.Verdict, j.Why = haven.VerdictSuspect, s.silentWhy()
		j.Missing = append(j.Missing, s.silenceNeeded("no answer from its helper or kernel", s.now-st.helper.at))
	case helper == haven.Unknown && s.h.Role == haven.RoleWitness:
		j.Verdict, j.Why = haven.VerdictUnknown, "this witness does not respond; only its vote is missing"
	case helper == haven.Unknown:
		j.Verdict, j.Why = haven.VerdictUnknown, "its agent does not respond, and its helper cannot be checked"
		j.Missing = append(j.Missing, "evidence that its helper is down too")
	case s.storeless && !s.disksDead():
		j.Verdict, j.Why = haven.VerdictUnknown, "no network heartbeat, and no store or disk activity to check"
		j.Hold = orHold(j.Hold, newHold(haven.HoldNeedsOperator, "without a store or disk activity, Haven cannot tell a failure from a network outage",
			"its disks must be known to be idle", "its disks can be checked, its BMC or an operator confirms that it is off, or fence_without_store is set"))
		j.Missing = append(j.Missing, "evidence that its disks are idle")
	default:
		s.concludeRounds(j)
	}
}

// concludeUndated judges a host with a dead network whose beat may move, or may have
// stopped long ago.
func (s *sight) concludeUndated(j *Judgement) {
	j.Verdict, j.Why = haven.VerdictUnknown, "no network heartbeat; its storage heartbeat changed while the store was unreadable"
	j.MayBeat, j.Missing = true, append(j.Missing, "another reading of its storage heartbeat")
	if s.wrote() {
		j.Verdict, j.Why = haven.VerdictUnreachable, j.Why+"; its VMs wrote to disk and may still be running"
	}
}

// concludeBlind judges a host with a dead network and beats nobody can tell of.
func (s *sight) concludeBlind(j *Judgement) {
	j.Verdict, j.Why = haven.VerdictUnknown, "no network heartbeat, and its storage heartbeat cannot be checked"
	j.Missing = append(j.Missing, "a reliable reading of its storage heartbeat")
	if s.outage.Held() {
		j.Why = "no network heartbeat, and shared storage is down"
		j.Hold = orHold(j.Hold, s.outage)
	}
}

// concludeRounds judges a host that is dead on every path at this moment.
func (s *sight) concludeRounds(j *Judgement) {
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
	j.Verdict, s.fresh = haven.VerdictFailed, true
	j.SilentFor, j.Why = silent, WhyFailed(silent, s.off.state)
}

// WhyFailed explains the verdict failed, given [Judgement.SilentFor] and the host's power state.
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
func (s *sight) silenceNeeded(what string, soFar time.Duration) string {
	return fmt.Sprintf("%s for %s (%s so far)", what, plain.Duration(s.cfg.Silence), plain.Duration(soFar))
}

func (s *sight) lackNetwork(j *Judgement) {
	if d := s.now - s.silentSince(s.st.net); d < s.cfg.Silence {
		j.Missing = append(j.Missing, s.silenceNeeded("no network heartbeat", d))
	}
	if s.probes(haven.EvidenceProbeAgent, s.now-s.cfg.Silence, never) != haven.No {
		j.Missing = append(j.Missing, "failed probes from other hosts")
	}
}

func (s *sight) silentWhy() string {
	return "no answer from its agent for " + plain.Duration(s.now-s.silentSince(s.st.net))
}
