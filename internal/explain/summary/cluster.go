package summary

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// RecentWindow is how long a closed incident stays in the status after its host has returned.
const RecentWindow = time.Hour

// OfCluster summarises what is wrong now and what ended recently, the most urgent first.
// incidents are the open ones and each host's newest, newest first. hosts are those that are not
// simply healthy.
func (f Facts) OfCluster(st client.Status, incidents []client.Incident, hosts []haven.HostID) []client.Summary {
	if f.Stale { // Without a master, the known incidents may be long over, and this agent cannot act on them.
		return slices.Concat([]client.Summary{f.withoutMaster(st)}, f.ofClosedGate(st), f.unmountedSummaries())
	}
	all := f.withOutageMerged(f.ofHosts(incidents, hosts), incidents)
	for _, h := range st.Held {
		if h.Of != "vm" || len(h.VMs) == 0 {
			continue
		}
		shownElsewhere := f.holdIsExplained(incidents, h.Hold.Reason) || f.waitForMounts(h) || f.followsFromCrashLoops(h)
		if !shownElsewhere {
			all = append(all, f.ofHeldVMs(h))
		}
	}
	all = slices.Concat(f.unmountedSummaries(), f.ofClusterHolds(st, all), all, ofLostNetworks(st.Readiness), f.ofPlannedWork(st, hosts))
	all = slices.DeleteFunc(all, func(s client.Summary) bool {
		return s.Severity == client.SeverityOK && lacksAddress(st.Readiness, s.Host)
	})
	st.Summaries = all
	all = append(all, ofReadiness(st)...)
	all = append(all, f.ofHardware(all)...)
	for _, v := range f.FailingGuests {
		if s, ok := f.ofGuest(v); ok {
			all = append(all, s)
		}
	}
	for _, v := range f.TroubledVMs {
		if s, ok := f.ofTrouble(v); ok && !slices.ContainsFunc(all, func(loop client.Summary) bool { return isAboutStops(loop, s) }) {
			all = append(all, s)
		}
	}
	slices.SortStableFunc(all, func(a, b client.Summary) int { return f.urgency(b) - f.urgency(a) })
	return all
}

// isAboutStops reports whether two summaries are about the crashes of the same VM.
func isAboutStops(a, b client.Summary) bool {
	return b.Subject.Topic == client.TopicVMStops && a.Subject == b.Subject
}

// lacksAddress reports whether a host has lost its address. Its incident closes, but it has not recovered.
func lacksAddress(r *client.Readiness, host haven.HostID) bool {
	return r != nil && slices.ContainsFunc(r.Problems, func(p client.ReadinessProblem) bool {
		return p.Cause == client.CauseAddressMissing && slices.Contains(p.Hosts, host)
	})
}

// urgency ranks a summary: what needs an operator, why VMs are down, other problems, planned work,
// and last what is resolved.
func (f Facts) urgency(s client.Summary) int {
	switch critical := s.Severity == client.SeverityCritical; {
	case s.Severity == client.SeverityOK:
		return 0
	case critical:
		return 5
	case f.explainsOutage(s):
		return 4
	case s.Of == OfPlanned:
		return 1
	case s.Severity == client.SeverityWorking:
		return 3
	}
	return 2
}

// ofHosts summarises incidents, actions and hosts in trouble, and names no host twice.
func (f Facts) ofHosts(incidents []client.Incident, hosts []haven.HostID) (all []client.Summary) {
	// A cluster-wide hold also explains hosts that only appear to have a problem.
	outage, vague := f.hasClusterHold(haven.HoldStorageOutage), len(f.Holds) > 0
	listed := map[haven.HostID]bool{}
	for _, in := range incidents {
		h := f.host(in.Host)
		closed := in.Step == haven.StepClosed
		if closed && (listed[in.Host] || !f.stillMatters(in, h, hosts)) {
			continue
		}
		if !closed && len(f.Outages) > 0 && f.rebootedInOutage(in) && h.Connected { // The outage's summary has its VMs.
			continue
		}
		if f.explainedByMaintenance(h) && (closed || len(in.VMs) == 0 || f.Work.Shutdown != nil) {
			continue
		}
		listed[in.Host] = true
		if !outage || in.Proof != nil || (!closed && currentVerdict(in, h) != haven.VerdictStorageLost) {
			all = append(all, f.OfIncident(in))
		}
	}
	for _, a := range f.Actions {
		if f.inCrashLoop(func(v client.VM) bool { return isGivenUp(a, v) }) {
			continue
		}
		if !slices.ContainsFunc(all, func(s client.Summary) bool { return f.includesAdviceFor(s, a) }) {
			all, listed[a.Host] = append(all, f.ofAction(a)), true
		}
	}
	for _, id := range hosts {
		h := f.host(id)
		explainedByHold := (vague && h.Verdict == haven.VerdictUnknown) || (outage && h.Verdict == haven.VerdictStorageLost)
		if !listed[id] && !f.explainedByMaintenance(h) && !explainedByHold {
			all = append(all, f.OfHost(h, nil))
		}
	}
	return all
}

// stillMatters reports whether a closed incident is worth a summary.
func (f Facts) stillMatters(in client.Incident, h client.Host, inTrouble []haven.HostID) bool {
	switch {
	case stillDown(in, h):
		return true
	case f.Now.Sub(in.ClosedAt) > RecentWindow, f.onlyLateAfterOutage(in): // The outage has its own summary.
		return false
	default: // A host's present trouble takes the place of its last incident.
		return !slices.Contains(inTrouble, in.Host)
	}
}

// includesAdviceFor reports whether a summary of an incident already gives the advice for an action.
func (f Facts) includesAdviceFor(s client.Summary, a client.ActionRequired) bool {
	want := f.forAction(a)
	return s.Of == "incident" && s.Next == want.next && s.Command == want.command
}

// holdIsExplained reports whether an action or an open incident is about VMs with this hold.
func (f Facts) holdIsExplained(incidents []client.Incident, reason string) bool {
	return reason == haven.HoldMaintenance || slices.ContainsFunc(f.Actions, func(a client.ActionRequired) bool { return a.Reason == reason }) ||
		slices.ContainsFunc(incidents, func(in client.Incident) bool {
			return in.Step != haven.StepClosed && slices.ContainsFunc(in.VMs, func(v client.IncidentVM) bool { return v.Hold.Reason == reason })
		})
}

// ofReadiness reports the worst obstacle to a failover, unless something else is wrong already.
func ofReadiness(st client.Status) []client.Summary {
	r, others := st.Readiness, st.Summaries
	wrong := func(s client.Summary) bool { return s.Severity != client.SeverityOK && s.Of != OfPlanned }
	if r == nil || r.State != client.ReadinessNotReady || len(r.Problems) == 0 || slices.ContainsFunc(others, wrong) {
		return nil
	}
	p, happened := r.Problems[0], r.Summary
	if slices.ContainsFunc(others, func(s client.Summary) bool { return s.Of == OfPlanned }) {
		var found bool
		p, found = AbsenceIn(st).Unexplained(r)
		if !found {
			return nil
		}
		happened = problemSentence(p)
	}
	return []client.Summary{ofProblem(p, happened)}
}

// clusterTrouble holds the texts for a cluster-wide hold. In happened, %s is how long ago it began.
type clusterTrouble struct {
	title, happened, affected string
	advice
}

// storagePause is how long storage that runs on the hosts may need to go on without one. Ceph needs 20 to 50 s.
const storagePause = time.Minute

func (f Facts) hostJustFailed() bool { return f.Now.Sub(f.HostFailedAt) < storagePause }

// storageMayResume reports whether one host may have caused the storage outage, so that it may still end by itself.
func (f Facts) storageMayResume() bool {
	return (f.hostJustFailed() || f.CephOnHosts) && slices.ContainsFunc(f.Holds, func(h haven.Hold) bool {
		return h.Reason == haven.HoldStorageOutage && f.Now.Sub(h.Since) < storagePause
	})
}

func (f Facts) clusterHold(reason string) clusterTrouble {
	const unfenced = "Haven stops no VM, and powers off no host while this lasts."
	switch reason {
	case haven.HoldStorageOutage:
		if f.storageMayResume() {
			happened := "The heartbeat stores stopped answering%s, perhaps because one host has lost its storage network."
			if f.hostJustFailed() {
				happened = "The heartbeat stores stopped answering%s, at about the time that a host failed."
			}
			return clusterTrouble{
				"Shared storage has paused", happened,
				"VMs with disks on that storage may hang or pause. " + unfenced,
				waitFor("storage that runs on the hosts, such as Ceph, needs up to a minute to go on without one."),
			}
		}
		return clusterTrouble{
			"Shared storage is down", "The hosts lost access to every heartbeat store%s, so failover is paused.",
			"VMs with disks on that storage may hang or pause. " + unfenced,
			forHold(client.SeverityCritical, reason, "", ""),
		}
	case haven.HoldMassFailure:
		return clusterTrouble{
			"Many hosts are in trouble at once", "Too many hosts got into trouble together%s, so fencing is paused.", unfenced,
			forHold(client.SeverityCritical, reason, "", ""),
		}
	case haven.HoldObserver:
		return clusterTrouble{
			"The master cannot check the hosts", "The master lost sight of the other hosts or the stores, or became overloaded%s.", unfenced,
			forHold(client.SeverityWarning, reason, "", ""),
		}
	case haven.HoldGrace:
		return clusterTrouble{
			"The cluster has just started", "The master's agent started%s with the cluster, and gives the other hosts time to come up.", unfenced,
			forHold(client.SeverityWorking, reason, "", ""),
		}
	}
	return clusterTrouble{}
}

// ofClusterHolds summarises what stops recovery in the whole cluster, unless other summaries do.
func (f Facts) ofClusterHolds(st client.Status, others []client.Summary) (all []client.Summary) {
	if !st.Armed && !slices.ContainsFunc(others, func(s client.Summary) bool { return s.Step == "arm" }) {
		all = append(all, forHold(client.SeverityWarning, haven.HoldDisarmed, "", "").applyTo(client.Summary{
			Of: "cluster", Title: "Recovery is disarmed", Happened: fmt.Sprintf("%s disarmed recovery%s%s.", st.DisarmedBy, f.ago(st.DisarmedAt), inBrackets(st.DisarmReason)),
			Affected: "Running VMs are not touched, but those of a host that fails now are not restarted.", Subject: client.TopicDisarmed.Of(""),
		}))
	}
	for _, h := range f.Holds {
		// The start of the cluster is part of the outage or the shutdown that came before it.
		if h.Reason == haven.HoldGrace && (f.Work.Shutdown != nil || slices.ContainsFunc(others, func(s client.Summary) bool { return s.Severity != client.SeverityOK })) {
			continue
		}
		if h.Reason == haven.HoldStorageOutage && slices.ContainsFunc(f.Unmounted, f.pausesFailover) {
			continue // A repair of the server may not be enough, and the mount has its own summary.
		}
		if t := f.clusterHold(h.Reason); t.title != "" {
			all = append(all, t.applyTo(client.Summary{
				Of: "cluster", Subject: client.TopicPause.Of(h.Reason), Title: t.title, Happened: fmt.Sprintf(t.happened, f.ago(h.Since)), Affected: t.affected,
			}))
		}
	}
	return all
}
