package failover

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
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
	if len(away) == 0 && len(f.Hosts) > 1 || len(lastVotes) == 0 {
		return all
	}
	repeats := []client.Cause{client.CauseNoCapacity, client.CauseNoSuitableHost, client.CauseVMsUnchecked, client.CauseSafetyLimit}
	all = slices.DeleteFunc(all, func(x finding) bool {
		return slices.Contains(lastVotes, x.host) && (x.tooFewHosts || slices.Contains(repeats, x.cause))
	})
	if len(f.Hosts) == 1 {
		only := &all[slices.IndexFunc(all, func(x finding) bool { return x.cause == client.CauseQuorum })]
		only.detail, only.fix = "it is the only host", "Add a second host"
	}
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

// CausedByRoll returns a predicate for the problems that a running roll explains, which raise no alarm.
func CausedByRoll(maintenance []haven.HostID, rolling bool) func(client.ReadinessProblem) bool {
	away := summary.Absence{Hosts: maintenance, Crowded: true}
	return func(p client.ReadinessProblem) bool { return rolling && away.Explains(p) }
}

// StepDuring is like Step, but takes maintenance into account. Problems caused by a running roll are not
// announced, because a roll announces its own pauses. Those caused by other maintenance are, because an operator
// may forget to end it.
func (a *Alarm) StepDuring(now time.Time, r client.Readiness, maintenance []haven.HostID, rolling bool) (recovery.Notice, bool) {
	away := summary.Absence{Hosts: maintenance, Crowded: rolling || len(r.Hosts) <= 2}
	r.Problems = slices.DeleteFunc(slices.Clone(r.Problems), CausedByRoll(maintenance, rolling))
	n, due := a.Step(now, r)
	if _, other := away.Unexplained(&r); n.Alarm && !other {
		n.Title = "Failover is limited during the maintenance of " + plain.JoinSome(maintenance, noticeProblems)
	}
	return n, due
}
