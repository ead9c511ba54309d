package summary

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Absence says which hosts are away for a known reason.
type Absence struct {
	Hosts []haven.HostID
	// LimitsCapacity is set if the absence also explains a lack of spare capacity: planned work such as a rolling
	// update is in progress, or the cluster has at most two hosts.
	LimitsCapacity bool
}

// AbsenceIn returns the absence that the summaries of a status describe.
func AbsenceIn(st client.Status) Absence {
	a := Absence{LimitsCapacity: st.PlannedWork != "" || (st.Readiness != nil && len(st.Readiness.Hosts) <= 2)}
	for _, s := range st.Summaries {
		if s.Of == OfPlanned || (s.Of == "host" && st.HostsUp < st.Hosts) {
			a.Hosts = append(a.Hosts, s.Host)
		}
	}
	return a
}

// Explains reports whether a readiness problem is to be expected while those hosts are away.
func (a Absence) Explains(p client.ReadinessProblem) bool {
	is := func(causes ...client.Cause) bool { return len(a.Hosts) > 0 && slices.Contains(causes, p.Cause) }
	onlyThose := !slices.ContainsFunc(p.Hosts, func(id haven.HostID) bool { return !slices.Contains(a.Hosts, id) })
	return is(client.CauseQuorum, client.CauseSafetyLimit, client.CauseCephNeedsHost) ||
		(onlyThose && is(client.CauseMaintenance, client.CauseHostSilent)) ||
		(a.LimitsCapacity && is(client.CauseNoCapacity, client.CauseNoSuitableHost, client.CauseVMsUnchecked, client.CauseFenceUntested))
}

// Unexplained returns the first obstacle to a failover that the absence does not explain.
func (a Absence) Unexplained(r *client.Readiness) (p client.ReadinessProblem, found bool) {
	if r == nil {
		return p, false
	}
	for _, p := range r.Problems {
		if p.Level == client.LevelBlocking && !a.Explains(p) {
			return p, true
		}
	}
	return p, false
}

// problemSentence words a readiness problem that is reported beside planned work.
func problemSentence(p client.ReadinessProblem) string {
	if p.Cause == client.CauseVMStorage {
		return "VMs cannot use their disks on " + p.Text() + "."
	}
	return "Failover is at risk: " + p.Text() + "."
}
