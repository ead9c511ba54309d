package summary

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// Downtime is how long a VM was down: Shortest counts from when it was first known to be down, and Longest from when
// it was last known to run. AtLeast is set if the latter is unknown.
type Downtime struct {
	Shortest, Longest time.Duration
	AtLeast           bool
}

// isRange reports whether the two lengths differ by too much for one figure.
func (d Downtime) isRange() bool {
	return d.Longest-d.Shortest > max(lastalive.Precision, d.Longest/20)
}

// String returns one figure if the lengths are close, and otherwise the range.
func (d Downtime) String() string {
	switch {
	case d.AtLeast && d.Shortest < time.Second:
		return "an unknown time"
	case d.AtLeast:
		return "at least " + plain.Duration(d.Shortest)
	case d.isRange():
		return plain.Duration(max(d.Shortest, time.Second)) + " to " + plain.Duration(d.Longest)
	}
	return plain.Duration(max(d.Longest, time.Second))
}

// quorumSentence explains the time that an incident's VMs waited for a master. It is empty or begins with a space.
func (f Facts) quorumSentence(in client.Incident) string {
	waited := slices.ContainsFunc(in.VMs, func(v client.IncidentVM) bool { return v.NoMaster })
	if !waited || len(in.Hosts) > 0 || f.outageOf(in) == DownInOutage { // An outage of the whole cluster says enough.
		return ""
	}
	return " The cluster lost its quorum, so no VM could restart until it had a master again."
}

// ofClusterOutage summarises an outage of the whole cluster.
func (f Facts) ofClusterOutage(in client.Incident) client.Summary {
	s := client.Summary{Of: "incident", Incident: in.ID, Subject: client.TopicOutage.Of(string(in.ID)), Title: "The whole cluster went down"}
	s.VMsDown = f.keepsVMsDown(in)
	s.Happened = fmt.Sprintf("The whole cluster was down for an unknown time, and came back%s.", f.ago(in.OpenedAt))
	if !in.SuspectedAt.IsZero() {
		s.Happened = fmt.Sprintf("The whole cluster went down%s, and had a master again after %s.", f.ago(in.SuspectedAt), plain.Duration(in.OpenedAt.Sub(in.SuspectedAt)))
	}
	s.Affected = f.describeAffectedVMs(in, verdictText{singular: "is on a host that has not returned", plural: "are on hosts that have not returned"})
	var away, stayed []haven.HostID
	for _, id := range in.Missing {
		if f.host(id).Connected {
			stayed = append(stayed, id)
		} else {
			away = append(away, id)
		}
	}
	if len(stayed) > 0 {
		s.Title = "Most of the cluster went down"
		s.Happened = fmt.Sprintf("The cluster came back from an outage%s, in which %s kept running but could not be reached.", f.ago(in.OpenedAt), shortList(stayed, len(stayed)))
	}
	a := advise(client.SeverityOK, "Nothing: the hosts have rejoined. Their logs may show why they went down.")
	switch action := slices.IndexFunc(f.Actions, func(r client.ActionRequired) bool { return incidentAwaitsAction(r, in) }); {
	case f.Stale:
		a = restoreMaster()
	case action >= 0 && in.Step != haven.StepClosed:
		a = f.forAction(f.Actions[action])
	case len(away) > 0:
		a = advise(client.SeverityWarning, "Not back yet: %s. For details, run:", shortList(away, len(away))).withCommand("haven explain %s", away[0])
	case in.Step != haven.StepClosed:
		a = f.forVMsAfterOutage(in)
	}
	return a.applyTo(s)
}

// forVMsAfterOutage returns the advice for the first VM of an outage that needs some. A missing mount has its own summary.
func (f Facts) forVMsAfterOutage(in client.Incident) advice {
	for _, v := range byFate(in)[fateWaiting] {
		if _, unmounted := f.mountThatKeepsDown(v.Name); unmounted {
			continue
		}
		if a := f.forVMHold(v.Hold, v.Owner, v.Name); a.severity != client.SeverityWorking {
			return a
		}
	}
	return waitFor("Haven is restarting the VMs.")
}

// OutageRelation says how a host's incident relates to an outage of the whole cluster.
type OutageRelation int

// The relations.
const (
	NoOutage     OutageRelation = iota
	DownInOutage                // it is about the boot that went down with the cluster
	AfterOutage                 // it is about a later boot, and began while the cluster came back
)

func (f Facts) outageOf(in client.Incident) OutageRelation {
	if f.OutageOf == nil {
		return NoOutage
	}
	return f.OutageOf(in)
}

// onlyLateAfterOutage reports whether a closed incident says no more than that its host, or its storage, came back
// late from an outage of the whole cluster.
func (f Facts) onlyLateAfterOutage(in client.Incident) bool {
	// While no host has its storage, the verdicts of all are inconclusive.
	lacksStorage := slices.Contains([]haven.Verdict{haven.VerdictStorageLost, haven.VerdictUnknown, haven.VerdictSuspect}, in.Verdict)
	storageWasLate := lacksStorage && hostRecovered(in) && f.outageOf(in) == AfterOutage
	return in.Step == haven.StepClosed && (storageWasLate || f.rebootedInOutage(in))
}

// rebootedInOutage reports whether an incident's host went down with the whole cluster, and came back by itself.
func (f Facts) rebootedInOutage(in client.Incident) bool {
	rebooted := in.Proof != nil && in.Proof.Kind == haven.ProofReboot && len(in.Attempts) == 0
	return rebooted && f.outageOf(in) == DownInOutage
}

// describeLateReturn describes an incident for which onlyLateAfterOutage holds.
func describeLateReturn(in client.Incident) (title, happened string) {
	late := plain.Duration(in.ClosedAt.Sub(IncidentStart(in)))
	title = fmt.Sprintf("%s came back late from the outage", in.Host)
	if in.Verdict == haven.VerdictStorageLost {
		return title, fmt.Sprintf("The whole cluster went down. After it came back, %s was without its storage for %s.", in.Host, late)
	}
	return title, fmt.Sprintf("The whole cluster went down. After it came back, %s needed another %s to recover.", in.Host, late)
}

// withOutageMerged merges the summaries of hosts that have not returned from a cluster-wide outage into the
// summary of that outage. A summary suggests only one command, so a host that needs a different command
// keeps its own summary.
func (f Facts) withOutageMerged(all []client.Summary, incidents []client.Incident) []client.Summary {
	for _, in := range incidents {
		i := slices.IndexFunc(all, func(s client.Summary) bool { return s.Incident == in.ID && s.Severity != client.SeverityOK })
		if i < 0 || len(in.Hosts) == 0 {
			continue
		}
		outage := all[i]
		var away []haven.HostID
		var others []client.Summary
		for _, s := range slices.Delete(all, i, i+1) {
			h := f.host(s.Host)
			missing := slices.Contains(in.Missing, s.Host) && !h.Connected && !proofContradicted(h) && h.Impostor == "" && s.Severity != client.SeverityOK
			if !missing || (commandChangesState(s) && commandChangesState(outage) && s.Command != outage.Command) {
				others = append(others, s)
				continue
			}
			if len(away) == 0 {
				outage.Happened += " " + s.Happened
			}
			if critical := outage.Severity == client.SeverityCritical; !commandChangesState(outage) && (commandChangesState(s) || (!critical && len(away) == 0)) {
				outage = adviceOf(s).applyTo(outage)
				outage.Host = s.Host
				if critical {
					outage.Severity = client.SeverityCritical
				}
			}
			away = append(away, s.Host)
		}
		if len(away) > 0 {
			outage.Title += fmt.Sprintf(", and %s %s not returned", shortList(away, len(away)), plain.SingularOrPlural(len(away), "has", "have"))
		}
		all = slices.Insert(others, 0, outage)
	}
	return all
}

// commandChangesState reports whether a summary's command changes something.
func commandChangesState(s client.Summary) bool {
	return s.Command == startAgent || (s.Step != "" && s.Step != holds.StepInspect)
}
