package views

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/rollout"
)

// Ready answers the readiness probe of this agent.
func (vw *Views) Ready() (any, error) {
	master, ok := vw.d.Consensus.Master()
	switch {
	case !ok:
		return nil, fmt.Errorf("no master is known: %w", haven.ErrUnavailable)
	case vw.d.Hypervisor != nil && !vw.d.Reporter.Registered():
		return nil, fmt.Errorf("this host is not registered with the master yet: %w", haven.ErrUnavailable)
	}
	return client.Ready{Status: "ready", Master: master}, nil
}

// Status returns the cluster status as this agent sees it.
func (vw *Views) Status() client.Status {
	st := vw.FullStatus()
	st.Summaries = summary.WithFailingTargets(st, vw.d.Notices.Failures(), time.Now())
	shown := min(len(st.Summaries), maxSummaries)
	st.Summaries, st.SummariesOmitted = st.Summaries[:shown], len(st.Summaries)-shown
	return st
}

// BriefStatus returns the fields of the status that need no look at any host or VM.
func (vw *Views) BriefStatus() client.Status {
	master, _ := vw.d.Consensus.Master()
	st := client.Status{
		Cluster: vw.d.Config.Current().Cluster, Self: vw.d.Host, Master: master, Term: vw.d.Consensus.Term(), Version: vw.d.Version, Armed: true,
		Hosts: len(vw.d.Config.Current().Hosts), Stale: !vw.d.Consensus.IsMaster(), NoNotifications: !vw.d.Config.Current().Notify.HasTarget(),
	}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if d := s.Disarm; d != nil {
			st.Armed, st.DisarmedBy, st.DisarmedAt, st.DisarmReason = false, d.By, d.At, d.Reason
			st.DisarmPending = recovery.DescribePendingWork(s.DisarmPending())
		}
	})
	return st
}

// FullStatus is the status from which messages are made. Unlike Status, it does not limit the number of summaries. It
// leaves out failing notification targets, which a new master would take for repaired.
func (vw *Views) FullStatus() client.Status {
	st := vw.BriefStatus()
	j := vw.d.Detector.Latest()
	if j != nil {
		for _, h := range j.Output.Holds {
			st.Holds = append(st.Holds, withoutCountdown(vw.d.Detector.HoldOf(h), st.Stale))
		}
		for _, h := range j.Output.Hosts {
			if h.Verdict == haven.VerdictHealthy {
				st.HostsUp++
			}
		}
		if len(j.Output.Hosts) < st.Hosts { // The detector may evaluate only some hosts of a large cluster.
			st.HostsUp = len(vw.d.Consensus.LiveHosts())
		}
	}
	shutDown := false
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		st.Held = append(HeldViews(withoutPlanned(s, recovery.Holds(s, st.Holds)), time.Now()), vw.HeldHosts(s, j)...)
		st.HostsUp -= healthyButRevoked(s, j)
		st.Incidents = len(s.OpenIncidents())
		for _, c := range s.ClusterOutages {
			if c.ClosedAt.IsZero() {
				st.Incidents++
			}
		}
		st.PowerDowns = vw.PowerDowns(s)
		st.Level, st.Upgrade = s.Level, consensus.UpgradeStatus(s)
		st.PlannedWork, shutDown = rollout.Status(s), s.Shutdown.Active()
	})
	st.Policies = vw.policyWarnings()
	st.Timers = vw.timers(j, time.Now())
	st.Certificates = vw.certificateWarnings(time.Now())
	st.Rebalance = vw.d.Rebalance()
	st.Readiness = new(vw.d.Planner.Readiness()) // first, because it may bring the capacity up to date
	if found := vw.d.Planner.CapacityCache.Latest(vw.d.Master.CurrentTerm()); found != nil && !shutDown {
		st.Capacity = &client.CapacityBrief{Survives: found.View.Survives, Sentence: found.View.Sentence + vw.d.Planner.QuorumWarning()}
	}
	if h, ok := vw.d.SelfCheck.NoQuorumHold(); ok {
		st.Holds = append([]haven.Hold{h}, st.Holds...)
	}
	st.Local, st.OtherDashboards = vw.d.SelfCheck.ViewSelf(), vw.otherDashboards()
	vw.withBuilder(func(r *viewBuilder) {
		st.ActionRequired = r.facts.Actions[:min(len(r.facts.Actions), maxStatusActions)]
		for i := range st.Held {
			st.Held[i].HoldText = holdText(r.s, st.Held[i].Hold)
		}
		r.countVMs(&st)
		r.summarise(&st)
	})
	if len(st.ActionRequired) > 0 && !st.Stale {
		st.Sentence, st.Healthy = st.Sentence+" Action is required.", false
	}
	addWatchdogProblem(&st)
	return st
}

func (r *viewBuilder) countVMs(st *client.Status) {
	for _, vms := range r.protectedVMs() {
		for _, vm := range vms {
			st.VMs++
			if vm.Condition == summary.Running {
				st.VMsUp++
			}
			if vm.Condition == summary.Unknown {
				st.VMsUnknown++
			}
		}
	}
}

// addProblem adds a sentence about a problem to the status's headline, and marks the status as unhealthy.
// A headline that called the cluster healthy is replaced. An empty sentence changes nothing.
func addProblem(st *client.Status, sentence string) {
	switch {
	case sentence == "":
	case st.Healthy:
		st.Sentence, st.Healthy = sentence, false
	default:
		st.Sentence += " " + sentence
	}
}

// addWatchdogProblem adds any problem with this host's watchdog to the headline. If the watchdog is about
// to reset the host, that sentence comes first.
func addWatchdogProblem(st *client.Status) {
	problem := detect.WatchdogProblem(st.Self, st.Local.Watchdog)
	if problem != "" && st.Local.Watchdog.ResetsIn > 0 && !st.Healthy {
		st.Sentence = problem + " " + st.Sentence
		return
	}
	addProblem(st, problem)
}

// WithLocalState adds this host's own state to the master's status.
func (vw *Views) WithLocalState(st client.Status) client.Status {
	st.Self, st.Version, st.Local = vw.d.Host, vw.d.Version, vw.d.SelfCheck.ViewSelf()
	st.OtherDashboards = vw.otherDashboards()
	addWatchdogProblem(&st)
	return st
}

// HeldViews converts holds for display. VMs held for the same reason share one entry.
func HeldViews(all []recovery.Held, now time.Time) []client.Held {
	var out []client.Held
	vms := map[string]int{}
	for _, h := range all {
		age := client.Millis(0)
		if !h.Hold.Since.IsZero() {
			age = client.MillisOf(max(0, now.Sub(h.Hold.Since)))
		}
		if i, seen := vms[h.Hold.Reason]; seen && h.SubjectKind == recovery.HeldVM {
			v := &out[i]
			v.Count++
			v.Age = max(v.Age, age)
			if len(v.VMs) < 5 {
				v.VMs = append(v.VMs, h.Name)
			}
			continue
		}
		v := client.Held{Of: h.SubjectKind, Host: h.Host, Hold: h.Hold, Age: age, Release: holds.Of(h.Hold.Reason).EndedBy}
		switch h.SubjectKind {
		case recovery.HeldVM:
			vms[h.Hold.Reason] = len(out)
			v.VMs, v.Count, v.Host = []string{h.Name}, 1, ""
		case recovery.HeldIncident:
			v.Incident = haven.IncidentID(h.ID)
		}
		out = append(out, v)
	}
	return out
}

// HeldHosts returns the hosts that get no VMs because they are in maintenance or flapping.
func (vw *Views) HeldHosts(s *ledger.State, j *detect.Result) (out []client.Held) {
	now := time.Now()
	held := func(host haven.HostID, hold haven.Hold) {
		out = append(out, client.Held{
			Of: "host", Host: host, Hold: hold, Age: client.MillisOf(max(0, now.Sub(hold.Since))), Release: holds.Of(hold.Reason).EndedBy,
		})
	}
	for _, id := range s.HostIDs() {
		if m := s.Hosts[id].Maintenance; m != nil && !s.EndsMaintenance(s.Hosts[id]) {
			held(id, haven.Hold{Reason: haven.HoldMaintenance, Detail: "by " + m.By + " " + m.Reason, Since: m.At})
		}
		if h, ok := j.Host(id); ok && h.Flapping && h.Quarantine.Held() {
			held(id, vw.d.Detector.HoldOf(h.Quarantine))
		}
	}
	return out
}

// PowerDowns returns how much of fencing.limit is used.
func (vw *Views) PowerDowns(s *ledger.State) client.PowerDowns {
	limit := fencing.Limit{Count: vw.d.Config.Current().Fencing.Limit.Count, Window: vw.d.Config.Current().Fencing.Limit.Window}
	var history []fencing.FenceRecord
	for _, f := range s.Fences {
		history = append(history, fencing.FenceRecord{Host: f.Host, Incident: f.Incident, At: f.At})
	}
	return client.PowerDowns{Used: limit.Allow(time.Now(), history, "", "").Used, Limit: limit.Count, Window: client.MillisOf(limit.Window)}
}

// certificateWarnings returns the expiry warnings for all hosts, based on their reports.
func (vw *Views) certificateWarnings(now time.Time) (all []string) {
	for _, id := range vw.d.Hosts.All() {
		end := time.Time{}
		if rep := vw.d.Evidence.ReportOf(id); rep != nil {
			end = rep.CertificateEnds
		} else if id == vw.d.Host {
			end = vw.d.Credentials.NotAfter()
		}
		if text := CertificateWarning(id, end, now); text != "" {
			all = append(all, text)
		}
	}
	return all
}

// CertificateWarning returns a warning if a host's certificate has expired or expires soon, and ""
// otherwise.
func CertificateWarning(host haven.HostID, end, now time.Time) string {
	left := end.Sub(now)
	day := end.UTC().Format(time.DateOnly)
	switch {
	case end.IsZero() || left > pki.ExpiryWarningPeriod:
		return ""
	case left <= 0:
		return fmt.Sprintf("the certificate of %s expired on %s; renew it with 'haven pki renew'", host, day)
	}
	return fmt.Sprintf("the certificate of %s expires on %s, in %s; renew it with 'haven pki renew'", host, day, plain.Duration(left))
}

// withoutPlanned drops the holds of a maintenance that ends by itself. Status.PlannedWork explains them.
func withoutPlanned(s *ledger.State, all []recovery.Held) []recovery.Held {
	return slices.DeleteFunc(all, func(h recovery.Held) bool {
		return h.Hold.Reason == haven.HoldMaintenance && s.EndsMaintenance(s.Hosts[h.Host])
	})
}
