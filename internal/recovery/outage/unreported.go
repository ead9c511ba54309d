package outage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Failure is a failure that is over, in that no VM waits for its restart, but that is not recorded as reported.
// One of Cluster, Incident and VMs is set.
type Failure struct {
	// ID is the same for every master.
	ID       string
	Cluster  *ledger.ClusterOutage
	Incident *ledger.Incident
	// VMs are either one VM that stopped, or the VMs of a host that rebooted before an incident was opened.
	VMs []Affected
	// Silent is set if the failure needs no report of its own.
	Silent bool
	// MarkReported are the commands that record the report in the ledger, so that it is not repeated.
	MarkReported []ledger.Command
}

// Unreported returns the failures that are still to be reported. It reads only the ledger, so a new master goes on
// where the last one stopped, and reports a failure however briefly the status showed it.
func Unreported(s *ledger.State) (all []Failure) {
	for i := range s.ClusterOutages {
		if c := &s.ClusterOutages[i]; c.Due != ledger.DueNothing && !c.ClosedAt.IsZero() {
			all = append(all, Failure{ID: string(c.ID), Cluster: c, MarkReported: markIncident(c.ID)})
		}
	}
	var incidents []*ledger.Incident
	for _, in := range s.Incidents {
		if in.Due != ledger.DueNothing && !in.Open() {
			incidents = append(incidents, in)
		}
	}
	slices.SortFunc(incidents, func(a, b *ledger.Incident) int { return cmp.Compare(a.ID, b.ID) })
	for _, in := range incidents {
		if down := affected(s, func(o ledger.Outage) bool { return o.Incident == in.ID }); !anyWaits(s, down) {
			all = append(all, Failure{ID: string(in.ID), Incident: in, Silent: !needsReport(s, in, len(down)), MarkReported: markIncident(in.ID)})
		}
	}
	return append(all, unreportedVMs(s)...)
}

func unreportedVMs(s *ledger.State) (all []Failure) {
	groups := map[string][]Affected{}
	for _, a := range affected(s, func(o ledger.Outage) bool { return o.Due != ledger.DueNothing }) {
		id := fmt.Sprintf("%s/%s/%d", a.Host, a.VM.ID, a.Noticed.UnixMilli())
		partOfShutdown := s.Shutdown.Active() && a.Due == ledger.DueBoth
		switch {
		case a.Incident != "", Cause(s, a.Outage) != nil, partOfShutdown: // The wider event is reported.
			all = append(all, Failure{ID: id, VMs: []Affected{a}, Silent: true, MarkReported: markOutages([]Affected{a})})
			continue
		case a.CausedByHost():
			id = string(a.Host) + "/" + string(a.Boot)
		}
		groups[id] = append(groups[id], a)
	}
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		if down := groups[id]; !anyWaits(s, down) {
			stoppedByUser := !down[0].CausedByHost() && down[0].To == ""
			inCrashLoop := down[0].Cause == ledger.FreedByGone && down[0].VM.InCrashLoop(down[0].Until) // The status reports the loop.
			all = append(all, Failure{ID: id, VMs: down, Silent: stoppedByUser || inCrashLoop, MarkReported: markOutages(down)})
		}
	}
	return all
}

func markIncident(id haven.IncidentID) []ledger.Command {
	return []ledger.Command{ledger.RecordSent{Incident: id, Due: ledger.DueNothing}}
}

func markOutages(all []Affected) (cmds []ledger.Command) {
	for _, a := range all {
		cmds = append(cmds, ledger.UpdateOutage{VM: a.VM.ID, Noticed: a.Noticed, Due: ledger.DueNothing})
	}
	return cmds
}

// needsReport reports whether people must learn of a closed incident that took the given number of VMs down.
func needsReport(s *ledger.State, in *ledger.Incident, vms int) bool {
	h := s.Hosts[in.Host]
	switch {
	case wasFenced(in):
		return true
	case isPartOfWiderOutage(s, in):
		return false
	case vms > 0:
		return true
	case in.Proof == nil: // The host has recovered.
		return false
	}
	return in.Verdict != haven.VerdictShutdown && h != nil && h.Maintenance == nil
}

// wasFenced reports whether Haven has acted against an incident's host.
func wasFenced(in *ledger.Incident) bool {
	byLease := in.Proof != nil && in.Proof.Kind == haven.ProofLease
	return byLease || in.PartialProof != nil || slices.ContainsFunc(in.Attempts, func(a ledger.FenceAttempt) bool { return a.Sent() })
}

// isPartOfWiderOutage reports whether an incident began during a shutdown or an outage of the whole cluster.
func isPartOfWiderOutage(s *ledger.State, in *ledger.Incident) bool {
	if d := s.Shutdown; d != nil && in.OpenedAt.After(d.At) && (d.Active() || in.OpenedAt.Before(d.Since)) {
		return true
	}
	c := Covering(s, ledger.HostBoot{Host: in.Host, Boot: in.Boot}, in.OpenedAt)
	return c != nil && in.OpenedAt.Sub(c.BackAt) < coverBegins
}
