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

// This file adjusts the failover readiness while hosts are down or in maintenance, so that the expected
// consequences are not reported as further problems.

// oneProblemPerCause removes redundant findings when a host is down or the cluster has only one host. The
// failure of a remaining voter may then end the quorum, which by itself prevents any failover. Other
// findings about that voter's failure, such as too few hosts left to read a store or to take its VMs, add
// nothing and are dropped. If the cause is a single stopped agent, the quorum findings are merged into the
// finding about that agent.
func oneProblemPerCause(f Facts, all []finding) []finding {
	var away []haven.HostID
	var neededVoters []haven.HostID // the failure of each would end the quorum
	for _, h := range f.Hosts {
		if h.Down {
			away = append(away, h.ID)
		}
	}
	for _, x := range all {
		if x.cause == client.CauseQuorum && x.level == client.LevelBlocking {
			neededVoters = append(neededVoters, x.host)
		}
	}
	shortOfHosts := len(away) > 0 || len(f.Hosts) <= 1
	if !shortOfHosts || len(neededVoters) == 0 {
		return all
	}
	repeats := []client.Cause{client.CauseNoCapacity, client.CauseNoSuitableHost, client.CauseVMsUnchecked, client.CauseSafetyLimit}
	all = slices.DeleteFunc(all, func(x finding) bool {
		return slices.Contains(neededVoters, x.host) && (x.tooFewHosts || slices.Contains(repeats, x.cause))
	})
	if len(f.Hosts) == 1 {
		only := &all[slices.IndexFunc(all, func(x finding) bool { return x.cause == client.CauseQuorum })]
		only.detail, only.fix = "it is the only host", "Add a second host"
	}
	i := slices.IndexFunc(all, func(x finding) bool { return x.agentStopped && x.level == client.LevelBlocking })
	if i < 0 || len(away) > 1 {
		return all
	}
	all[i].detail += ", and a failure of " + plain.SingularOrPlural(len(neededVoters), string(neededVoters[0]), "another voter") + " would end the quorum"
	stopped := all[i]
	return slices.DeleteFunc(all, func(x finding) bool {
		repeatsStopped := x.cause == stopped.cause && x.host == stopped.host && x != stopped
		return x.cause == client.CauseQuorum || repeatsStopped
	})
}

// duringShutdown returns the failover readiness to report while a cluster shutdown keeps the VMs down.
func duringShutdown() client.Readiness {
	return client.Readiness{
		State: client.ReadinessUnknown, Summary: "No VM is restarted until the cluster shutdown is over.",
		Problems: []client.ReadinessProblem{{Cause: client.CauseShutdown, Level: client.LevelPending, Detail: "a cluster shutdown is in progress"}},
	}
}

// CausedByRoll returns a predicate for the problems that are expected during a roll (a rolling update or
// reboot, which puts one host at a time into maintenance). Such problems raise no alarm.
func CausedByRoll(maintenance []haven.HostID, rolling bool) func(client.ReadinessProblem) bool {
	away := summary.Absence{Hosts: maintenance, LimitsCapacity: true}
	return func(p client.ReadinessProblem) bool { return rolling && away.Explains(p) }
}

// CausedByBoot returns a predicate for the problems that are expected while hosts boot that Haven has powered on again.
func CausedByBoot(booting []haven.HostID) func(client.ReadinessProblem) bool {
	return summary.Absence{Hosts: booting, LimitsCapacity: true}.Explains
}

// StepDuring is like Step, but takes the hosts in maintenance into account. Problems caused by a running
// roll are not announced, because a roll sends its own notification if it pauses. Problems caused by manual
// maintenance are announced, because an operator may forget to end it.
func (a *Alarm) StepDuring(now time.Time, r client.Readiness, maintenance []haven.HostID, rolling bool) (recovery.Notice, bool) {
	// With one of two hosts in maintenance, a lack of spare capacity is expected too.
	away := summary.Absence{Hosts: maintenance, LimitsCapacity: rolling || len(r.Hosts) <= 2}
	r.Problems = slices.DeleteFunc(slices.Clone(r.Problems), CausedByRoll(maintenance, rolling))
	n, due := a.Step(now, r)
	if _, hasOtherCause := away.Unexplained(&r); n.Alarm && !hasOtherCause {
		n.Title = "Failover is limited during the maintenance of " + plain.JoinAtMost(maintenance, noticeProblems)
	}
	return n, due
}
