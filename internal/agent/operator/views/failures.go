package views

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

// FailureSummaries summarises the failures that are over and still to be reported, by their IDs.
func (vw *Views) FailureSummaries() map[string]client.Summary {
	all := map[string]client.Summary{}
	vw.withBuilder(func(r *viewBuilder) {
		for _, f := range outage.Unreported(r.s) {
			if !f.Silent {
				all[f.ID] = r.failureSummary(f)
			}
		}
	})
	return all
}

func (r *viewBuilder) failureSummary(f outage.Failure) client.Summary {
	switch {
	case f.Cluster != nil:
		return r.facts.OfIncident(r.clusterOutage(f.Cluster))
	case f.Incident != nil:
		return r.facts.OfIncident(r.bareIncident(f.Incident))
	case f.VMs[0].CausedByHost():
		return r.facts.OfIncident(rebootIncident(f.VMs...))
	}
	a := f.VMs[0]
	return r.facts.OfRestart(withOutage(incidentVM(a.VM), a.Outage), a.Host, howStopped(a))
}

// rebootIncident makes up an incident, without an ID, for the VMs of a host that rebooted before one could be opened,
// or that stopped its guests for a long reboot.
func rebootIncident(down ...outage.Affected) client.Incident {
	first := down[0]
	in := client.Incident{Host: first.Host, Boot: first.Boot, Step: haven.StepClosed, OpenedAt: first.Start(), Proof: &haven.Proof{Kind: haven.ProofReboot}}
	if first.Cause == ledger.FreedByHostShutdown {
		in.Verdict = haven.VerdictShutdown
	}
	for _, a := range down {
		in.VMs = append(in.VMs, withOutage(incidentVM(a.VM), a.Outage))
	}
	slices.SortFunc(in.VMs, byName)
	return in
}

// howStopped returns a predicate that says how a VM went down while its host kept running.
func howStopped(a outage.Affected) string {
	switch a.Cause {
	case ledger.FreedByFailure:
		return "stopped, because a snapshot revert or a restart by hand failed or was refused"
	case ledger.FreedByRemediation, ledger.FreedByStop, ledger.FreedByHeartbeat:
		return "was stopped for a restart, as its policy says"
	default:
		for _, attempt := range a.VM.Attempts {
			if attempt.StoppedUnexpectedly && attempt.At.Equal(a.Noticed) {
				return strings.TrimSuffix(attempt.Detail, ": ")
			}
		}
		return "stopped unexpectedly"
	}
}
