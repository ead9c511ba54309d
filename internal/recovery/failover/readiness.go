package failover

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// finding is one problem that affects failover, with its fix. merge turns findings into the problems that users
// see.
type finding struct {
	cause client.Cause
	level client.ProblemLevel
	host  haven.HostID // where the fault is; empty for the cluster
	// In fix, {host} stands for the host.
	detail, fix string
	// fixInFiles, if set, replaces fix where the settings are in files.
	fixInFiles string
	// risk marks a finding that fails the cluster's readiness check, but does not count in the predicted outcome of
	// any single host's failure.
	risk bool
	// leavesOpen marks a risk that makes the outcome of a failure unknown.
	leavesOpen bool
	// agentStopped marks the finding about a stopped agent, and tooFewHosts a finding that may only be its
	// consequence. oneProblemPerCause uses them to avoid reporting one fault twice.
	agentStopped, tooFewHosts bool
	// advisesConfirm marks a finding whose fix is to confirm that a silent host is off.
	advisesConfirm bool
}

// fixStoppedAndSilent is for a host whose agent was stopped. Haven does not watch such a host, and so refuses a
// confirmation without --force.
const fixStoppedAndSilent = "Its agent was stopped, so the host may well be running. Start havend on {host}. " +
	"Only if you have checked that it is off: haven fence confirm {host} --force"

func blocking(cause client.Cause, host haven.HostID, detail, fix string) finding {
	return finding{cause: cause, level: client.LevelBlocking, host: host, detail: detail, fix: fix}
}

func (f finding) withLevel(level client.ProblemLevel) finding {
	f.level = level
	return f
}

func (f finding) asRisk() finding {
	f.risk = true
	return f
}

// asOpenOutcome is for a doubt that, unlike a pending check, does not end by itself.
func (f finding) asOpenOutcome() finding {
	f.risk, f.leavesOpen = true, true
	return f
}

// outcomeLevel returns the level with which a finding counts in the predicted outcome of a failure.
func (f finding) outcomeLevel() client.ProblemLevel {
	switch {
	case f.leavesOpen:
		return client.LevelPending
	case f.risk:
		return client.LevelWarning
	}
	return f.level
}

// rank orders findings by level. A lasting weakness of the site comes after other blocking ones, so that it does not
// hide a new fault in the summary.
func (f finding) rank() int {
	switch {
	case f.level == client.LevelWarning:
		return 3
	case f.level == client.LevelPending:
		return 2
	case f.cause.NeverStopsRoll():
		return 1
	}
	return 0
}

// Assess returns the cluster's readiness for a failover.
func Assess(f Facts) client.Readiness {
	if f.ShutDown {
		return duringShutdown()
	}
	var r client.Readiness
	shared := clusterFindings(f)
	all := slices.Concat(shared, storeFindings(f), mirrorFindings(f), healthFindings(f), networkFindings(f), cephFindings(f), spaceFindings(f))
	shared = slices.CompactFunc(shared, func(a, b finding) bool { return a.cause == b.cause && a.level == b.level })
	var effects []finding // findings about the failing host itself, which are listed after all others
	for _, h := range f.Hosts {
		if h.Witness || !h.InService {
			continue
		}
		own := append(hostFindings(h), platformFindings(f, h.ID)...)
		hang, mains, warnings := predictedFindings(&h)
		ceph := cephFinding(&h, f.Upgrading)
		row := client.HostReadiness{Host: h.ID, VMs: h.VMs, Hang: outcome(shared, hang, own, ceph), PowerLoss: outcome(shared, mains, own, ceph)}
		r.Hosts = append(r.Hosts, row)
		plug := plugFindings(f, &h, mains, row.Hang.Recovers, row.PowerLoss.Recovers)
		for _, x := range slices.Concat(hang, own, warnings, plug, leaseFindings(&h)) {
			if x.host == h.ID {
				effects = append(effects, x)
			} else {
				all = append(all, x)
			}
		}
	}
	all = oneProblemPerCause(f, slices.Concat(all, effects, hungShutdownFindings(f)))
	if len(r.Hosts) == 0 {
		all = append(all, finding{cause: client.CauseStarting, level: client.LevelPending, detail: "no hypervisor is in service yet"})
	}
	for i, x := range all {
		if f.Upgrading && x.cause.NeverStopsRoll() { // The operator waits for the check after each host.
			all[i].level = client.LevelWarning
		}
		if f.SettingsInFiles && x.fixInFiles != "" {
			all[i].fix = x.fixInFiles
		}
		if x.advisesConfirm && slices.ContainsFunc(f.Hosts, func(h Host) bool { return h.ID == x.host && h.AgentStopped }) {
			all[i].fix = fixStoppedAndSilent
		}
	}
	r.Problems = merge(all)
	r.State, r.Summary = summarize(r.Problems, slices.ContainsFunc(all, func(x finding) bool { return x.level == client.LevelBlocking && !x.risk }))
	if r.ReadyOnlyForHangs() {
		r.Summary += " A total power loss needs an operator."
	}
	return r
}

// WithoutMaster returns the readiness that an agent reports if it cannot reach a master. It includes the problems
// of the agent's own host, which may be the cause.
func WithoutMaster(now time.Time, self Host) client.Readiness {
	all := []finding{{
		cause: client.CauseNoMaster, level: client.LevelPending, detail: "no master can be reached",
		fix: "Check that a majority of the voters run and reach each other: haven raft",
	}}
	for _, check := range []func(Facts, Host) (finding, bool){missingAddress, certificateFinding, dataDisk} {
		if x, found := check(Facts{Now: now}, self); found {
			all = append(all, x)
		}
	}
	r := client.Readiness{Problems: merge(all)}
	r.State, r.Summary = summarize(r.Problems, true)
	return r
}

// outcome returns whether VMs would recover, given these findings: No if any finding is blocking, Unknown if any
// is pending, and otherwise Yes.
func outcome(groups ...[]finding) client.FailureOutcome {
	causes := map[client.ProblemLevel][]client.Cause{}
	for _, x := range slices.Concat(groups...) {
		if level := x.outcomeLevel(); !slices.Contains(causes[level], x.cause) {
			causes[level] = append(causes[level], x.cause)
		}
	}
	switch {
	case len(causes[client.LevelBlocking]) > 0:
		return client.FailureOutcome{Recovers: haven.No, Causes: causes[client.LevelBlocking]}
	case len(causes[client.LevelPending]) > 0:
		return client.FailureOutcome{Recovers: haven.Unknown, Causes: causes[client.LevelPending]}
	}
	return client.FailureOutcome{Recovers: haven.Yes}
}

// merge makes one problem of findings that differ only in their host, and sorts by level.
func merge(all []finding) []client.ReadinessProblem {
	var problems []client.ReadinessProblem
	slices.SortStableFunc(all, func(x, y finding) int { return x.rank() - y.rank() })
	index, listed := map[finding]int{}, map[finding]bool{}
	for _, x := range all {
		x.risk, x.leavesOpen = false, false // The same fault may be certain for one VM and a risk for another.
		if listed[x.withLevel("")] {        // Only its most serious level is shown.
			continue
		}
		listed[x.withLevel("")] = true
		host := x.host
		x.host = ""
		i, seen := index[x]
		if !seen {
			i, index[x] = len(problems), len(problems)
			problems = append(problems, client.ReadinessProblem{Cause: x.cause, Level: x.level, Detail: x.detail, Fix: x.fix})
		}
		if host != "" {
			problems[i].Hosts = append(problems[i].Hosts, host)
		}
	}
	for i, p := range problems {
		if len(p.Hosts) > 1 && strings.Contains(p.Fix, "{host}") {
			p.Fix += ". Do the same for the other hosts"
		}
		if len(p.Hosts) > 0 {
			problems[i].Fix = strings.ReplaceAll(p.Fix, "{host}", string(p.Hosts[0]))
		}
	}
	return problems
}

// summarize returns the overall state and a sentence about the most serious problem. affected is set if any VM is
// predicted to stay down.
func summarize(problems []client.ReadinessProblem, affected bool) (client.ReadinessState, string) {
	if len(problems) == 0 || problems[0].Level == client.LevelWarning {
		return client.ReadinessReady, "The protected VMs of any host that hangs would be restarted."
	}
	first, more := problems[0], ""
	n := -1
	for _, p := range problems {
		if p.Level == first.Level {
			n++
		}
	}
	if first.Cause == client.CauseCephRecovering {
		return client.ReadinessUnknown, fmt.Sprintf("Failover is at risk for now: %s.", first.Text())
	}
	if first.Level == client.LevelPending {
		return client.ReadinessUnknown, fmt.Sprintf("Failover readiness is not known: %s.", first.Text())
	}
	if n > 0 {
		more = fmt.Sprintf(" (and %s)", plain.Count(n, "more problem"))
	}
	if first.Cause == client.CauseVMStorage {
		return client.ReadinessNotReady, fmt.Sprintf("VMs cannot use their disks on %s%s.", first.Text(), more)
	}
	if first.Cause == client.CauseVMNetwork {
		return client.ReadinessNotReady, fmt.Sprintf("VMs are cut off on %s%s.", first.Text(), more)
	}
	if !affected {
		return client.ReadinessNotReady, fmt.Sprintf("Failover is at risk: %s%s.", first.Text(), more)
	}
	return client.ReadinessNotReady, fmt.Sprintf("Failover would not work: %s%s.", first.Text(), more)
}
