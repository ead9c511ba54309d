package summary

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// OfIncident summarises an incident, open or closed.
func (f Facts) OfIncident(in client.Incident) client.Summary {
	s := f.describeIncident(in)
	s.Happened += f.quorumSentence(in)
	s.Guests = describeGuests(in)
	return s
}

func (f Facts) describeIncident(in client.Incident) client.Summary {
	if len(in.Hosts) > 0 {
		return f.ofClusterOutage(in)
	}
	s := client.Summary{Of: "incident", Host: in.Host, Incident: in.ID, Subject: client.TopicHost.Of(string(in.Host)), VMsDown: f.keepsVMsDown(in)}
	h := f.host(in.Host)
	if h.Impostor != "" && !f.Stale && in.Proof == nil && in.Step != haven.StepClosed {
		return f.ofImpostor(s, h)
	}
	verdict := currentVerdict(in, h)
	t := f.currentVerdictText(in.Host, verdict)
	if verdict == haven.VerdictFailed && in.Hold.Reason == haven.HoldAfterOutage {
		t = verdictTextOf(haven.VerdictSuspect) // It is probably healthy.
	}
	if f.stalledByLease(in) || backWithRevokedLease(h) {
		t = t.withStalledVMs()
	}
	s.Affected = f.describeAffectedVMs(in, t)
	current := in.Step != haven.StepClosed || stillDown(in, h)
	if current && backWithRevokedLease(h) && !f.awaitsOtherAction(in) {
		return describeReturn(s, h)
	}
	var a advice
	switch {
	case f.onlyLateAfterOutage(in) && !stillDown(in, h):
		s.Title, s.Happened = describeLateReturn(in)
		a = advise(client.SeverityOK, "Nothing: %s has rejoined.", in.Host)
	case in.Proof != nil:
		s.Title, s.Happened = f.describeConfirmedOff(in)
		s.Happened += whyStillOff(in, h)
		s.InFailover = in.Step != haven.StepClosed
		a = f.afterProof(in, h)
	case in.Step == haven.StepClosed:
		s.Title, s.Happened, a = f.describeClosedWithoutProof(in)
	case verdict == haven.VerdictUnknown && h.Connected:
		s.Title, s.Happened, a = unknownHost(in.Host)
		s.Affected = f.describeAffectedVMs(in, verdictTextOf(haven.VerdictHealthy))
	default:
		s.Title, s.Happened = fmt.Sprintf(t.title, in.Host), f.describeUnconfirmed(in, h, verdict)
		a = f.adviceFor(h, verdict, in.Hold)
		if verdict == haven.VerdictFailed && in.Hold.Reason == "" && in.PartialProof != nil {
			a = cmp.Or(f.afterCut(in), a)
		}
		if in.Response != "" && verdictShowsLife(verdict) {
			t.singular, t.plural = "is still there, and restarts elsewhere if its policy says so", "are still there, and restart elsewhere if their policies say so"
			s.Affected = f.describeAffectedVMs(in, t)
		}
	}
	if stillDown(in, h) && proofContradicted(h) { // This is more urgent than any VM that waits.
		s.Title = fmt.Sprintf("%s was confirmed off, but is running", in.Host)
		return f.forDeadHost(h, in.Proof.Kind).applyTo(s)
	}
	if in.Step == haven.StepClosed {
		return a.applyTo(s)
	}
	if i := slices.IndexFunc(f.Actions, func(r client.ActionRequired) bool { return incidentAwaitsAction(r, in) }); i >= 0 {
		a = f.forAction(f.Actions[i])
		if r := f.Actions[i]; r.Incident != in.ID || r.Step == holds.StepRetry {
			s.Affected += " " + holdSentence(r.Reason, cmp.Or(r.Why, r.Summary))
		}
	}
	if f.Stale {
		a = restoreMaster()
	}
	return a.applyTo(s)
}

// awaitsOtherAction reports whether an incident needs an operator for more than the reset of its host.
func (f Facts) awaitsOtherAction(in client.Incident) bool {
	return slices.ContainsFunc(f.Actions, func(a client.ActionRequired) bool {
		return a.Reason != haven.HoldLeaseRevoked && incidentAwaitsAction(a, in)
	})
}

// afterCut returns the advice for a failed host whose VMs a storage cut has freed, unless some of them still wait.
func (f Facts) afterCut(in client.Incident) advice {
	groups := byFate(in)
	switch starting := groups[fateStarting]; {
	case len(starting)+len(groups[fateRestarted]) < len(in.VMs):
		return advice{}
	case len(starting) > 0:
		return f.forVMHold(starting[0].Hold, in.Host, starting[0].Name)
	}
	return advise(client.SeverityWarning, "Check the power and console of %s. Haven restores its storage access when it is back.", in.Host)
}

// incidentAwaitsAction reports whether an incident, or a VM that it has freed, waits for an action.
func incidentAwaitsAction(a client.ActionRequired, in client.Incident) bool {
	return a.Incident == in.ID || slices.ContainsFunc(in.VMs, func(v client.IncidentVM) bool {
		return fateOf(in, v) == fateWaiting && slices.ContainsFunc(a.VMs, func(w client.NamedVM) bool { return w.VM == v.VM })
	})
}

// currentVerdict prefers the detector's verdict to the ledger's, which is not updated while a host
// is healthy or being fenced. A new master's first verdicts conclude nothing.
func currentVerdict(in client.Incident, h client.Host) haven.Verdict {
	inconclusive := func(v haven.Verdict) bool { return v == "" || v == haven.VerdictUnknown || v == haven.VerdictSuspect }
	switch {
	case in.Step != haven.StepClosed && h.Boot == in.Boot && !inconclusive(h.Verdict):
		return h.Verdict
	case inconclusive(in.Verdict) && (in.Step == haven.StepConfirmed || in.Step == haven.StepFencing):
		return haven.VerdictFailed
	}
	return in.Verdict
}

// describeUnconfirmed describes what happened to a host that is not confirmed off.
func (f Facts) describeUnconfirmed(in client.Incident, h client.Host, verdict haven.Verdict) string {
	t, ago := f.currentVerdictText(in.Host, verdict), f.ago(failedAt(in))
	began := fmt.Sprintf(t.began, in.Host, ago)
	if !verdictShowsLife(verdict) && f.outageOf(in) == DownInOutage {
		began = fmt.Sprintf("%s has not come back since the outage", in.Host)
	}
	reason := in.Hold.Reason
	for _, a := range f.Actions {
		if a.Incident == in.ID && a.Host == in.Host {
			reason = a.Reason
		}
	}
	switch {
	case reason == haven.HoldContradiction:
		return began + "; its fence device reports \"off\", but the host shows signs of life."
	case reason == haven.HoldDump:
		return fmt.Sprintf("%s crashed%s, and is writing a crash dump.", in.Host, ago)
	case reason == haven.HoldLeaseExpired:
		return began + "; the host still runs, but its storage lease has expired."
	case in.PartialProof != nil:
		return began + "; Haven cut it off from its storage, but it may still be running."
	case verdictShowsLife(verdict) || t.next != "":
		return t.happened(in.Host, ago)
	case reason == haven.HoldAfterOutage && in.BMCLost && h.Power.State == string(haven.PowerOn):
		return fmt.Sprintf("%s and its BMC stopped responding%s. The BMC is back, and reports that the host is on.", in.Host, ago)
	case reason != "":
		return fmt.Sprintf("%s, and Haven cannot confirm that it is off: %s.", began, fencingObstacle(reason, h))
	case awaitsLease(h):
		return began + "; " + leaseProgress(h.Lease) + "."
	case in.Step == haven.StepFencing:
		return began + ", and Haven is trying to power it off."
	}
	return began + "."
}

// fencingObstacle says why a silent host is not fenced.
func fencingObstacle(reason string, h client.Host) string {
	device := "fence device"
	if len(h.Devices) == 1 && h.Devices[0].Device == "bmc" {
		device = "BMC"
	}
	refuses := func(d client.DeviceStatus) bool { return d.Failed == "auth" || d.Failed == "privilege" }
	switch {
	case reason == haven.HoldNeedsOperator:
		return "without a store or disk activity, a failure looks like a network outage"
	case reason != haven.HoldFenceBlocked:
		return plain.HoldTitle(reason)
	case slices.ContainsFunc(h.Devices, refuses):
		return "its " + device + " refuses Haven's login"
	case h.Power.State == string(haven.PowerUnknown):
		return "its " + device + " does not answer either"
	}
	return "fencing has failed so far"
}

// describeConfirmedOff describes what happened to a host that is confirmed off.
func (f Facts) describeConfirmedOff(in client.Incident) (title, happened string) {
	id := in.Host
	p := in.Proof
	ago := f.ago(failedAt(in))
	began := fmt.Sprintf("%s stopped responding%s", id, ago)
	if verdictShowsLife(in.Verdict) || in.Verdict == haven.VerdictShutdown || in.Verdict == haven.VerdictStopped {
		began = fmt.Sprintf(verdictTextOf(in.Verdict).began, id, ago)
	}
	title = fmt.Sprintf("%s failed", id)
	fenced := slices.ContainsFunc(in.Attempts, func(a client.FenceAttempt) bool { return !a.NothingSent })
	switch {
	case p.Kind == haven.ProofOperator:
		return title, fmt.Sprintf("%s, and %s confirmed that it was off.", began, p.By)
	case p.Kind == haven.ProofWatchdog:
		return title, began + ", for so long that its watchdog must have reset it."
	case p.Kind == haven.ProofLease:
		return title + " and was cut off", began + "; its storage lease expired, and Haven ended its NFS sessions."
	case p.Kind == haven.ProofKdump:
		return fmt.Sprintf("%s crashed", id), fmt.Sprintf("%s crashed%s, and its crash kernel reported a dump.", id, ago)
	case leftAfterStoppingGuests(in):
		return fmt.Sprintf("%s was shut down", id), began + ", and stopped its guests. It did not return in time, and was not fenced."
	case p.Kind == haven.ProofReboot && in.BMCLost:
		return fmt.Sprintf("%s rebooted", id), fmt.Sprintf("%s and its BMC stopped responding%s, as in a loss of power, and the host came back from a reboot.", id, ago)
	case p.Kind == haven.ProofReboot:
		return fmt.Sprintf("%s rebooted", id), began + ", and came back from a reboot."
	case p.Kind == haven.ProofDevice:
		return title + " and was fenced", began + ", and a fence device cut it off from its storage."
	case p.Kind != haven.ProofPowerOff:
		return title + " and was fenced", began + ", and a fence device confirmed that it was fenced."
	case in.PoweredOffBy != "":
		return fmt.Sprintf("%s was powered off", id), fmt.Sprintf("%s powered %s off%s.", in.PoweredOffBy, id, f.ago(p.At))
	case fenced && in.BMCLost:
		return title + " and was fenced", fmt.Sprintf("%s and its BMC stopped responding%s. Only the BMC came back, so Haven fenced the host and confirmed that it was off.", id, ago)
	case fenced:
		return title + " and was fenced", began + ", so Haven fenced it and confirmed that it was off."
	case in.Verdict == haven.VerdictShutdown:
		return fmt.Sprintf("%s was shut down", id), began + ", and its BMC confirmed that it was off."
	}
	return fmt.Sprintf("%s lost power", id), fmt.Sprintf("%s lost power or was switched off%s; its BMC confirmed that it was off.", id, ago)
}

// leftAfterStoppingGuests reports whether an incident is made up for VMs that restart on their host's last heartbeat.
func leftAfterStoppingGuests(in client.Incident) bool {
	return in.ID == "" && in.Verdict == haven.VerdictShutdown
}

// afterProof returns the advice for an incident that has its proof.
func (f Facts) afterProof(in client.Incident, h client.Host) advice {
	groups := byFate(in)
	waiting, open := groups[fateWaiting], in.Step != haven.StepClosed
	cycle, returns := f.forPowerCycle(in, h)
	needsHost := func(v client.IncidentVM) bool {
		return v.Hold.Reason == haven.HoldNoHost || v.Hold.Reason == haven.HoldCapacity
	}
	switch {
	case returns && slices.ContainsFunc(waiting, needsHost):
		return cycle
	case open && len(waiting) > 0:
		v := waiting[max(0, slices.IndexFunc(waiting, func(v client.IncidentVM) bool { return v.Hold.Reason != "" }))]
		return f.forVMHold(cmp.Or(v.Hold, in.Hold), in.Host, v.Name)
	case open && len(groups[fateStarting]) > 0:
		return f.forVMHold(cmp.Or(groups[fateStarting][0].Hold, in.Hold), in.Host, groups[fateStarting][0].Name)
	case open && in.Hold.Reason != "":
		return advise(client.SeverityWarning, "Haven is waiting: %s. For details, run:", plain.HoldTitle(in.Hold.Reason)).withCommand("haven explain %s --verbose", in.ID)
	case len(groups[fateNotRestarted]) > 0:
		return advise(client.SeverityWarning, "To see why not every VM was restarted, run:").withCommand("haven explain %s --verbose", in.ID)
	case returns:
		return cycle
	case leftAfterStoppingGuests(in) && !h.Connected:
		return advise(client.SeverityWarning, "Unless %s is updating its firmware, look at its console. It rejoins by itself when it boots.", in.Host)
	case stillDown(in, h) && in.PoweredOffBy != "" && f.readsOff(in.Host):
		return advise(client.SeverityWarning, "To power it on and let it rejoin, run:").withCommand("haven fence on %s", in.Host)
	case stillDown(in, h):
		return f.forDeadHost(h, in.Proof.Kind)
	case h.Fenced != nil && h.Fenced.Incident == in.ID:
		return forHold(client.SeverityWarning, haven.HoldRelease, in.Host, "")
	case h.Boot != "" && h.Boot != in.Boot:
		if in.PoweredOffBy != "" {
			return advise(client.SeverityOK, "Nothing: %s has rejoined.", in.Host)
		}
		return advise(client.SeverityOK, "Nothing: %s has rejoined. Its logs may show why it went down.", in.Host)
	}
	return advise(client.SeverityOK, "Nothing: no VM is waiting.")
}

// describeClosedWithoutProof describes an incident that was closed without a proof.
func (f Facts) describeClosedWithoutProof(in client.Incident) (title, happened string, a advice) {
	verdict := cmp.Or(in.Cause, in.Verdict)
	if verdict == haven.VerdictHealthy {
		verdict = haven.VerdictSuspect
	}
	began := fmt.Sprintf(verdictTextOf(verdict).began, in.Host, f.ago(IncidentStart(in)))
	took := plain.Duration(in.ClosedAt.Sub(IncidentStart(in)))
	if !hostRecovered(in) {
		return fmt.Sprintf("%s had a problem", in.Host), fmt.Sprintf("%s; the incident ended after %s: %s.", began, took, in.Outcome),
			advise(client.SeverityOK, "Nothing: the incident is closed.")
	}
	return fmt.Sprintf("%s is healthy again after %s", in.Host, troubleOf(verdict)), fmt.Sprintf("%s, and was healthy again within %s.", began, took),
		advise(client.SeverityOK, "Nothing. If it happens again, read the logs of %s.", in.Host)
}

// troubleOf names the problem that a verdict stands for, so that it can follow "after".
func troubleOf(v haven.Verdict) string {
	return cmp.Or(map[haven.Verdict]string{
		haven.VerdictIsolated:    "a network failure",
		haven.VerdictPartitioned: "a network failure",
		haven.VerdictAgentDown:   "a failure of its agent",
		haven.VerdictStopped:     "a stop of its agent",
		haven.VerdictStorageLost: "a loss of its storage",
		haven.VerdictShutdown:    "announcing a shutdown",
	}[v], "not responding")
}

// hostRecovered reports whether an incident ended because its host recovered. The only other end without
// a proof is a restore of the ledger, whose entry in the time line names no master.
func hostRecovered(in client.Incident) bool {
	end := slices.IndexFunc(in.Timeline, func(e client.TimelineEntry) bool { return e.Step == haven.StepClosed })
	return in.Proof == nil && end >= 0 && in.Timeline[end].By != ""
}

// Response describes the configured action that was begun on an incident's host.
func Response(response string) string {
	switch response {
	case "isolation":
		return "The isolated host stops its VMs, so that they can restart elsewhere"
	case "storage-lost":
		return "Haven stops the VMs on the host that lost its storage, so that they can restart elsewhere"
	}
	return response
}
