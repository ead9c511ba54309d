package summary

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// verdictText holds the texts that describe a verdict. In them, %[1]s is the host and %[2]s how long
// ago the problem began.
type verdictText struct {
	title, began, means string
	// singular and many are the singular and plural predicate for the host's VMs. next is the advice, or empty
	// if that depends on more than the verdict.
	singular, plural, next, command string
	// hostRuns is set if the host is still up. The texts one and many then apply only to VMs that are seen
	// running.
	hostRuns bool
}

// currentVerdictText is like verdictTextOf, but does not blame the host if the master may be at fault.
// A master that reaches no other host cannot tell whose network has failed, and one that uses a
// different store cannot tell whose mount is wrong.
func (f Facts) currentVerdictText(id haven.HostID, v haven.Verdict) verdictText {
	t := verdictTextOf(v)
	if v == haven.VerdictStorageLost && f.mismatchedStore(id) != "" {
		t = verdictTextOf(haven.VerdictHealthy)
		t.title, t.began = "%s and the master use different heartbeat stores", "The master stopped seeing the storage heartbeat of %[1]s%[2]s"
		t.means = "that host writes it to a store with the same name and another ID"
		t.next = "Leave %s on, and mount the same storage on all hosts. To compare the IDs, run on each host:"
		t.command = "haven store check " + plain.ShellQuote(f.mismatchedStore(id))
	}
	if v == haven.VerdictUnreachable && !slices.ContainsFunc(f.host(id).Evidence, showsWrites) {
		t = verdictTextOf(haven.VerdictUnknown)
		t.title, t.began = "%s is unreachable, and may still be running", "%[1]s stopped responding%[2]s"
		t.means = "its VMs wrote to their disks after that, and Haven cannot see whether they have stopped"
		t.next = "Do not treat %s as off. Check its console, its network and havend there. If it hangs, power it off."
	}
	if f.IsolatedMaster != "" && (v == haven.VerdictIsolated || v == haven.VerdictPartitioned) {
		t.title, t.began = "%s and "+string(f.IsolatedMaster)+" cannot reach each other", "%[1]s lost contact with "+string(f.IsolatedMaster)+"%[2]s"
		t.next, t.command = "Leave both on, and check the management network of %s and of "+string(f.IsolatedMaster)+": cable, switch port, bond and firewall.", ""
	}
	return t
}

func verdictTextOf(v haven.Verdict) verdictText {
	const runs, run = "is left running there", "are left running there"
	t := verdictText{singular: runs, plural: run, hostRuns: verdictShowsLife(v) || v == haven.VerdictStopped}
	switch v {
	case haven.VerdictAgentDown:
		t.title = "The agent on %s is down"
		t.began = "The agent on %[1]s stopped responding%[2]s"
		t.means = "the host itself is up"
		t.next, t.command = "Leave %s on. Read 'journalctl -u havend' there, then start the agent there:", startAgent
	case haven.VerdictStopped:
		t.title, t.began = "The agent on %s is stopped", "The agent on %[1]s was stopped%[2]s"
		t.next, t.command = "When the work on %s is done, start the agent there:", startAgent
	case haven.VerdictIsolated:
		t.title = "%s is cut off from the network"
		t.began = "%[1]s lost its network%[2]s"
		t.means = "it is still up and writes its storage heartbeat"
		t.next = "Leave %s on, and repair its management network: cable, switch port or bond."
	case haven.VerdictPartitioned:
		t.title, t.began = "%s is cut off from the master", "%[1]s lost contact with the master%[2]s"
		t.means = "it is still up and writes its storage heartbeat"
		t.next, t.command = "Leave %s on, and repair the network or firewall between the hosts. To test the ports, run:", "haven doctor"
	case haven.VerdictStorageLost:
		t.title = "%s lost its storage"
		t.began = "%[1]s stopped writing its storage heartbeat%[2]s"
		t.means = "it still answers on the network"
		t.singular, t.plural = "is still there, and may hang on disk I/O", "are still there, and may hang on disk I/O"
		t.next, t.command = "Leave %s on, and repair its mounts or storage network. To test them, run there:", "haven doctor"
	case haven.VerdictUnreachable:
		t.title = "%s is unreachable, but not down"
		t.began = "%[1]s stopped responding%[2]s"
		t.means = "its VMs still write to their disks"
		t.next = "Do not treat %s as off. Check its console, its network and havend there."
	case haven.VerdictShutdown:
		t.title = "%s was shut down"
		t.began = "%[1]s announced a shutdown%[2]s"
		t.singular = "is still assigned to it"
		t.plural = "are still assigned to it"
		t.next = "Boot %s when it is ready; it rejoins by itself."
	case haven.VerdictFailed, haven.VerdictDead:
		t.title, t.began = "%s has failed", "%[1]s stopped responding%[2]s"
		t.singular, t.plural = "is presumed down, and restarts only once the host is confirmed off", "are presumed down, and restart only once the host is confirmed off"
	case haven.VerdictHealthy:
		t.title, t.began = "%s responds again", "%[1]s had a problem%[2]s, and responds again"
	case haven.VerdictSuspect, haven.VerdictUnknown:
		fallthrough
	default:
		t.title, t.began = "%s does not respond", "%[1]s stopped reporting%[2]s"
		t.singular, t.plural = "may or may not be running, and is not restarted yet", "may or may not be running, and are not restarted yet"
	}
	return t
}

func (t verdictText) happened(id haven.HostID, ago string) string {
	text := fmt.Sprintf(t.began, id, ago)
	if t.means != "" {
		text += ", but " + t.means
	}
	return text + "."
}

func showsWrites(e haven.Evidence) bool { return e.Kind == haven.EvidenceDisk && e.Value == haven.Yes }

func gossips(e haven.Evidence) bool { return e.Kind == haven.EvidenceGossip && e.Value == haven.Yes }

// adviceFor returns the advice for a host that is not confirmed off.
func (f Facts) adviceFor(h client.Host, verdict haven.Verdict, hold haven.Hold) advice {
	if u, found := f.unmountedStore(h.Host); found && verdict == haven.VerdictStorageLost {
		return f.unmountedAdvice(u)
	}
	t := f.currentVerdictText(h.Host, verdict)
	switch {
	case verdict == haven.VerdictHealthy && h.StorageCut != nil:
		return waitFor("Haven stops any stale copies of VMs on %s, and then restores its storage access.", h.Host)
	case verdict == haven.VerdictHealthy:
		return waitFor("the incident closes if %s stays healthy.", h.Host)
	case verdict == haven.VerdictAgentDown && slices.ContainsFunc(h.Evidence, gossips):
		return advise(client.SeverityWarning, "Leave %s on. Its agent is stuck: check its system disk and 'journalctl -u havend' there, then run there:", h.Host).
			withCommand("systemctl restart havend")
	case verdict == haven.VerdictStorageLost && f.hasClusterHold(haven.HoldStorageOutage):
		return f.clusterHold(haven.HoldStorageOutage).advice
	case verdict == haven.VerdictStorageLost && f.SharesStall != nil && f.SharesStall(h.Host):
		return waitFor("the storage may have paused for all hosts, and they do not notice that at the same moment.")
	case t.next == "" || slices.Contains([]string{haven.HoldContradiction, haven.HoldDump, haven.HoldStorageOutage}, hold.Reason):
		return f.forSilentHost(h, verdict, hold)
	}
	return advice{severity: client.SeverityWarning, next: fmt.Sprintf(t.next, h.Host), command: t.command}
}

// OfHost summarises a host. latest is its newest incident, if it has had one.
func (f Facts) OfHost(h client.Host, latest *client.Incident) client.Summary {
	if h.Impostor != "" && !f.Stale {
		return f.ofImpostor(client.Summary{Of: "host", Host: h.Host}, h)
	}
	if latest != nil && (latest.Step != haven.StepClosed || stillDown(*latest, h)) {
		return f.OfIncident(*latest)
	}
	for _, a := range f.Actions {
		if a.Host == h.Host && (h.Verdict != haven.VerdictHealthy || a.Step == holds.StepInspect) {
			return f.ofAction(a)
		}
	}
	if s, found := f.plannedWorkSummary(h); found && f.explainedByMaintenance(h) && !f.Stale {
		return s
	}
	s := client.Summary{Of: "host", Host: h.Host, Subject: client.TopicHost.Of(string(h.Host)), Affected: "It runs no protected VMs."}
	t, ago := f.currentVerdictText(h.Host, h.Verdict), ""
	if h.VerdictAge > 0 {
		ago = f.ago(f.Now.Add(-h.VerdictAge.Duration()))
	}
	if h.Verdict == haven.VerdictHealthy {
		t.singular = "is on it"
		t.plural = "are on it"
		t.hostRuns = false
	} else if h.Proof != nil {
		t.singular = "went down with it"
		t.plural = "went down with it"
		t.hostRuns = false
	}
	if names, _ := f.vmsOn(h.Host); len(names) > 0 {
		s.Affected = f.describeVMsOnHost(h.Host, names, t) + "."
	} else if h.VMs > 0 {
		s.Affected = fmt.Sprintf("%s %s.", plain.Count(h.VMs, "VM"), plain.SingularOrPlural(h.VMs, t.singular, t.plural))
	}
	a := f.adviceFor(h, h.Verdict, h.Hold)
	s.Title, s.Happened = fmt.Sprintf(t.title, h.Host), t.happened(h.Host, ago)
	switch {
	case !h.Registered:
		s.Title, s.Happened = fmt.Sprintf("%s has not joined", h.Host), fmt.Sprintf("%s is configured, but its agent has never reported.", h.Host)
		a = advise(client.SeverityWarning, "Start the agent on %s:", h.Host).withCommand(startAgent)
	case backWithRevokedLease(h):
		s = describeReturn(s, h)
		a = adviceOf(s)
	case cutOffByLease(h):
		s.Title, s.Happened = fmt.Sprintf("%s is cut off from its storage", h.Host), fmt.Sprintf("%s lost its storage lease%s, and has not rejoined.", h.Host, f.ago(h.Proof.At))
		a = f.forDeadHost(h, h.Proof.Kind)
	case MayStillRun(h):
		s.Title, s.Happened = fmt.Sprintf("%s may still be running", h.Host), fmt.Sprintf("%s was fenced%s, and has not rebooted.", h.Host, f.ago(h.Proof.At))
		a = f.forDeadHost(h, h.Proof.Kind)
	case OnAgain(h):
		s.Title, s.Happened = fmt.Sprintf("%s has not rejoined", h.Host), fmt.Sprintf("%s went down%s. It is on again, but its agent does not report.", h.Host, f.ago(h.Proof.At))
		a = f.forDeadHost(h, h.Proof.Kind)
	case h.Proof != nil:
		s.Title, s.Happened = fmt.Sprintf("%s is down", h.Host), fmt.Sprintf("%s was confirmed off%s, and has not rejoined.", h.Host, f.ago(h.Proof.At))
		a = f.forDeadHost(h, h.Proof.Kind)
	case h.Verdict == haven.VerdictUnknown:
		s.Title, s.Happened, a = unknownHost(h.Host)
		s.Affected = "No VM is restarted because of that."
	case h.Verdict == haven.VerdictHealthy:
		s.Title, s.Happened, a = f.healthyHost(h)
	}
	if f.Stale {
		a = restoreMaster()
	}
	return f.withHardware(withLostNetwork(a.applyTo(s), h), h)
}

// unknownHost describes a host that the master cannot evaluate.
func unknownHost(id haven.HostID) (title, happened string, a advice) {
	return fmt.Sprintf("The state of %s is unknown", id), fmt.Sprintf("Haven lacks the evidence to say whether %s is healthy.", id),
		advise(client.SeverityWarning, "To see what is missing, run:").withCommand("haven explain %s --verbose", id)
}

// healthyHost describes a host that responds, and what keeps new VMs from it.
func (f Facts) healthyHost(h client.Host) (title, happened string, a advice) {
	id := h.Host
	switch {
	case h.StorageCut != nil:
		return fmt.Sprintf("%s is cut off from its storage", id), fmt.Sprintf("%s responds, but Haven has cut it off from its storage.", id),
			f.adviceFor(h, h.Verdict, h.Hold)
	case h.Fenced != nil:
		return fmt.Sprintf("%s waits for its release", id), fmt.Sprintf("%s was fenced%s, and has rejoined.", id, f.ago(h.Fenced.At)),
			forHold(client.SeverityWarning, haven.HoldRelease, id, "")
	case h.WrongDevice != "":
		return fmt.Sprintf("%s cannot be fenced", id), fmt.Sprintf("%s is healthy, but its fence device may belong to another host.", id),
			forHold(client.SeverityWarning, haven.HoldIdentity, id, "")
	case h.Quarantine != "" && f.Failures != nil && f.Failures(id) > 1:
		return fmt.Sprintf("%s is unstable", id), fmt.Sprintf("%s is healthy now, but went down %d times in the last hour, so Haven avoids it for new VMs.", id, f.Failures(id)),
			advise(client.SeverityWarning, "Check the power supply of %s, and look for the cause in its BMC's event log and its kernel log.", id)
	case h.Quarantine != "":
		return fmt.Sprintf("%s is unstable", id), fmt.Sprintf("%s is healthy now, but has dropped out repeatedly, so Haven avoids it for new VMs.", id),
			forHold(client.SeverityWarning, haven.HoldFlapping, id, "")
	case h.Maintenance != nil:
		s, _ := f.plannedWorkSummary(h)
		return s.Title, s.Happened, adviceOf(s)
	}
	return fmt.Sprintf("%s is healthy", id), fmt.Sprintf("%s responds normally.", id), advise(client.SeverityOK, "Nothing.")
}

// proofContradicted reports whether a host that is confirmed off shows signs of life in the same boot. That
// is normal for a host that was only cut off from its storage.
func proofContradicted(h client.Host) bool {
	if h.Proof == nil || h.Proof.Kind == haven.ProofDevice || h.Proof.Kind == haven.ProofLease {
		return false
	}
	return h.Hold.Reason == haven.HoldContradiction
}

// MayStillRun reports whether a host has a proof that must not be shown as "off": one that is
// contradicted, or one that only says that the host cannot reach its storage.
func MayStillRun(h client.Host) bool {
	cutOffByDevice := h.Proof != nil && h.Proof.Kind == haven.ProofDevice && h.Power.State != string(haven.PowerOff)
	return proofContradicted(h) || cutOffByDevice || cutOffByLease(h)
}

// stillDown reports whether an incident's host is confirmed off and has not rejoined.
func stillDown(in client.Incident, h client.Host) bool {
	return in.Proof != nil && h.Proof != nil && h.Boot == in.Boot
}

// OnAgain reports whether a host with a proof has booted or has power, and so must not be shown as "off".
func OnAgain(h client.Host) bool {
	if h.Proof == nil || MayStillRun(h) || h.Power.State == string(haven.PowerOff) {
		return false
	}
	return h.Power.State == string(haven.PowerOn) || h.Helper.State == "alive" || h.Proof.Kind == haven.ProofReboot || h.Proof.Kind == haven.ProofKdump
}

// Explanation returns the reason for a host's verdict. It refines the detector's text, which is the
// same for every kind of proof.
func Explanation(h client.Host) string {
	switch {
	case awaitsLease(h):
		return h.Explanation + "; " + leaseProgress(h.Lease)
	case resetIsOverdue(h):
		return "back with a revoked storage lease; has not reset itself"
	case backWithRevokedLease(h):
		return "back with a revoked storage lease; resets itself"
	case cutOffByLease(h):
		return "cut off by its storage lease; resets itself if it returns"
	case h.Verdict != haven.VerdictDead || h.Proof == nil || proofContradicted(h):
		return h.Explanation
	case MayStillRun(h):
		return "cut off from its storage; has not rebooted"
	case OnAgain(h):
		return "on again; has not rejoined"
	}
	return "confirmed off; has not rejoined"
}
