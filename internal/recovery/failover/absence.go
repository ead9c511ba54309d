package failover

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
)

// oneProblemPerCause removes the findings that only repeat that a host is away. If a failure would
// end the quorum, it does not matter that no host would be left to read a store or to take the VMs.
func oneProblemPerCause(f Facts, all []finding) []finding {
	var away, lastVotes []haven.HostID
	for _, h := range f.Hosts {
		if h.Down {
			away = append(away, h.ID)
		}
	}
	for _, x := range all {
		if x.cause == client.CauseQuorum && x.level == client.LevelBlocking {
			lastVotes = append(lastVotes, x.host)
		}
	}
	if len(away) == 0 || len(lastVotes) == 0 {
		return all
	}
	repeats := []client.Cause{client.CauseNoCapacity, client.CauseNoSuitableHost, client.CauseVMsUnchecked, client.CauseSafetyLimit}
	all = slices.DeleteFunc(all, func(x finding) bool {
		return slices.Contains(lastVotes, x.host) && (x.tooFewHosts || slices.Contains(repeats, x.cause))
	})
	i := slices.IndexFunc(all, func(x finding) bool { return x.agentStopped && x.level == client.LevelBlocking })
	if i < 0 || len(away) > 1 {
		return all
	}
	all[i].detail += ", and a failure of " + plain.Pick(len(lastVotes), string(lastVotes[0]), "another voter") + " would end the quorum"
	stopped := all[i]
	return slices.DeleteFunc(all, func(x finding) bool {
		return x.cause == client.CauseQuorum || x.cause == stopped.cause && x.host == stopped.host && x != stopped
	})
}

// duringShutdown is the answer while a cluster shutdown keeps the VMs down.
func duringShutdown() client.Readiness {
	return client.Readiness{
		State: client.ReadinessUnknown, Summary: "No VM is restarted until the cluster shutdown is over.",
		Problems: []client.ReadinessProblem{{Cause: client.CauseShutdown, Level: client.LevelPending, Detail: "a cluster shutdown is in progress"}},
	}
}

// WithoutRoll leaves out the problems that a running roll causes by taking one host away.
func WithoutRoll(r client.Readiness) client.Readiness {
	r.Problems = slices.DeleteFunc(slices.Clone(r.Problems), summary.FollowsFromAbsence)
	return r
}
