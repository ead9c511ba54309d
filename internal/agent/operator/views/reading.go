package views

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/storagebeat"
)

// viewBuilder builds the views for one request from one state of the ledger, and caches the parts that
// they share. It is valid only inside Views.withBuilder, which holds the ledger's lock.
type viewBuilder struct {
	vw        *Views
	s         *ledger.State
	detection *detect.Result
	snaps     []storagebeat.Snapshot
	votes     map[haven.HostID]string
	facts     summary.Facts

	// These are filled on first use.
	hosts     map[haven.HostID]client.Host
	owned     map[haven.HostID][]string
	protected map[haven.HostID][]summary.ProtectedVM
}

// withBuilder calls f with the ledger locked.
func (vw *Views) withBuilder(f func(*viewBuilder)) {
	r := &viewBuilder{
		vw: vw, detection: vw.d.Detector.Latest(), snaps: vw.d.Heartbeats.Snapshots(),
		votes: map[haven.HostID]string{}, hosts: map[haven.HostID]client.Host{},
	}
	for _, id := range vw.d.Consensus.NewestVoters() {
		r.votes[id] = "voter"
	}
	if master, ok := vw.d.Consensus.Master(); ok {
		r.votes[master] = "master"
	}
	r.facts = summary.Facts{
		Now: time.Now(), Stale: !vw.d.Consensus.IsMaster(), Host: r.host, VMs: r.vmsOn, Protected: r.protectedVMs, MismatchedStore: r.mismatchedStore,
		Failures: r.recentFailures, OutageOf: r.outageOf, SharesStall: r.sharesStall,
	}
	r.facts.Unmounted = vw.unmounted(r.facts.Now)
	if r.facts.Stale {
		r.facts.LocalHost = vw.ownHost()
		r.facts.LocalHost.ReachableVoters = vw.d.Planner.ReachableVoters()
	} else if self := vw.d.SelfCheck.Self.Load(); self != nil && self.Reached == 1 {
		r.facts.IsolatedMaster = vw.d.Host
	}
	if r.detection != nil {
		for _, h := range r.detection.Output.Holds {
			r.facts.Holds = append(r.facts.Holds, withoutCountdown(vw.d.Detector.HoldOf(h), r.facts.Stale))
		}
		r.facts.BootWaits = bootWaits(r.detection.Timers, r.facts.Now)
	}
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		r.s, r.facts.Names, r.facts.Actions = s, s.VMName, vw.ActionsRequired(s)
		r.facts.Work, r.facts.HostFailedAt = vw.plannedWork(s, r.facts.Now), lastHostFailure(s)
		r.facts.CephOnHosts = len(r.facts.Holds) > 0 && vw.cephOnHosts(s)
		f(r)
	})
}

// bootWaits returns the time that is left of each host's boot timer.
func bootWaits(timers []recovery.Timer, now time.Time) map[haven.HostID]time.Duration {
	waits := map[haven.HostID]time.Duration{}
	for _, t := range timers {
		if t.Kind == recovery.TimerBoot {
			waits[t.Host] = t.Until.Sub(now)
		}
	}
	return waits
}

// mismatchedStore detects that a host and this agent use different storage under the same store name. It
// returns the name of a store that works on that host but has another ID there, or "".
func (r *viewBuilder) mismatchedStore(id haven.HostID) string {
	rep := r.vw.d.Evidence.ReportOf(id)
	if rep == nil {
		return ""
	}
	for _, theirs := range rep.Observer.Stores {
		if theirs.ID == "" || theirs.OwnReadBack != haven.Yes || theirs.Hung {
			continue
		}
		for _, ours := range r.snaps {
			if own := heartbeat.StoreID(ours); ours.Store == theirs.Store && own != "" && own != theirs.ID {
				return theirs.Store
			}
		}
	}
	return ""
}

// cephOnHosts reports whether a host's latest report says that it runs Ceph's daemons.
func (vw *Views) cephOnHosts(s *ledger.State) bool {
	for id := range s.Hosts {
		if vw.d.Planner.CephOn(id).State != cephhost.NoDaemons {
			return true
		}
	}
	return false
}

// lastHostFailure returns when the latest incident began in which a host fell silent or went down.
func lastHostFailure(s *ledger.State) (at time.Time) {
	silent := []haven.Verdict{haven.VerdictSuspect, haven.VerdictUnknown, haven.VerdictFailed, haven.VerdictDead}
	for _, in := range s.Incidents {
		failed := in.Proof != nil || (in.Open() && slices.Contains(silent, in.Verdict))
		if failed && in.OpenedAt.After(at) {
			at = in.OpenedAt
		}
	}
	return at
}

// recentFailures returns how many boots of a host have recently ended without a shutdown.
func (r *viewBuilder) recentFailures(id haven.HostID) (n int) {
	for _, in := range r.s.Incidents {
		if in.Host == id && in.Proof != nil && in.Verdict != haven.VerdictShutdown && r.facts.Now.Sub(in.OpenedAt) <= summary.RecentWindow {
			n++
		}
	}
	return n
}

// protectedOn returns the names of the protected VMs that are to run on a host, unsorted.
func (r *viewBuilder) protectedOn(id haven.HostID) []string {
	if r.owned == nil {
		r.owned = map[haven.HostID][]string{}
		for _, vm := range r.s.VMs {
			if vm.Phase != ledger.PhaseFreed && vm.Desired == ledger.DesiredRunning && !vm.Unprotected {
				r.owned[vm.Owner] = append(r.owned[vm.Owner], vm.Name)
			}
		}
	}
	return r.owned[id]
}

// vmsOn returns the sorted names of the VMs that were last known to run on a host.
func (r *viewBuilder) vmsOn(id haven.HostID) (protected, unprotected []string) {
	if rep := r.vw.d.Evidence.ReportOf(id); rep != nil {
		for _, info := range rep.LastInventory.VMs {
			if vm := r.s.VMs[info.ID]; (vm == nil || (vm.Unprotected && vm.Owner == id)) && info.State.Present() && info.Manager == "" {
				unprotected = append(unprotected, info.Name)
			}
		}
	}
	slices.SortFunc(unprotected, natural.Compare)
	return slices.SortedFunc(slices.Values(r.protectedOn(id)), natural.Compare), unprotected
}

// newestIncidents returns the most relevant incident of each host, which is usually the newest. An open
// incident is preferred to a closed one, and a recent host failure to a later, minor incident.
func (r *viewBuilder) newestIncidents() map[haven.HostID]*ledger.Incident {
	newest := map[haven.HostID]*ledger.Incident{}
	for _, in := range r.s.Incidents {
		if other := newest[in.Host]; other == nil || moreRelevant(r.facts.Now, in, other) {
			newest[in.Host] = in
		}
	}
	return newest
}

func moreRelevant(now time.Time, in, other *ledger.Incident) bool {
	recentFailure := func(in *ledger.Incident) bool {
		return (in.Proof != nil || len(in.VMs) > 0) && now.Sub(in.ClosedAt) <= summary.RecentWindow
	}
	switch {
	case in.Open() != other.Open():
		return in.Open()
	case !in.Open() && recentFailure(in) != recentFailure(other):
		return recentFailure(in)
	}
	return in.OpenedAt.After(other.OpenedAt)
}

// maxSummaries is how many summaries a status has.
const maxSummaries = 10

// summarise adds the headline, what is wrong now and what ended recently to a status.
func (r *viewBuilder) summarise(st *client.Status) {
	var incidents []client.Incident
	for _, in := range r.s.OpenIncidents() {
		if in.Response != "" || !r.isOnlyStoreUser(in.Host) {
			incidents = append(incidents, r.bareIncident(in))
		}
	}
	for id, in := range r.newestIncidents() {
		if h := r.s.Hosts[id]; !in.Open() && h != nil && (h.HasProof() || r.facts.Now.Sub(in.ClosedAt) <= summary.RecentWindow) {
			incidents = append(incidents, r.bareIncident(in))
		}
	}
	for i, c := range r.s.ClusterOutages {
		if c.ClosedAt.IsZero() {
			r.facts.Outages = append(r.facts.Outages, c.ID)
		}
		if c.ClosedAt.IsZero() || r.facts.Now.Sub(c.ClosedAt) <= summary.RecentWindow {
			incidents = append(incidents, r.clusterOutage(&r.s.ClusterOutages[i]))
		}
	}
	slices.SortFunc(incidents, newestFirst)
	failing := r.vw.FailingVMs(r.s)
	r.facts.TroubledVMs = append(failingViews(failing), r.troubledVMs()...)
	r.facts.FailingGuests = failingGuestViews(r.s, r.vw.guestInput(), new(r.vw.d.Master.RecoveryConfig()), r.facts.Now)
	r.facts.FaultyHosts = r.hostsWithFaults()
	st.Summaries = r.facts.OfCluster(*st, incidents, slices.DeleteFunc(r.hostIDs(), r.untroubled))
	st.Sentence, st.Healthy = r.facts.Headline(*st), summary.Healthy(*st)
	addProblem(st, diskFaultSentence(failing))
	addFailingGuests(st, r.facts)
	addHardware(st, r.facts)
}

// untroubled reports whether there is nothing to say about a host.
func (r *viewBuilder) untroubled(id haven.HostID) bool {
	switch h := r.s.Hosts[id]; {
	case h == nil, h.Maintenance != nil:
		return false
	case h.Fenced != nil, h.Cut != nil: // It has not been readmitted after fencing.
		return false
	case h.Power.WhyBlocked() != "":
		return false
	}
	j, evaluated := r.detection.Host(id)
	healthy := j.Verdict == haven.VerdictHealthy && !j.Flapping
	return !evaluated || healthy || r.isOnlyStoreUser(id)
}

// isOnlyStoreUser reports whether a host only seems to have lost its storage: it is the only one that
// can use a store, so that nobody sees its heartbeats.
func (r *viewBuilder) isOnlyStoreUser(id haven.HostID) bool {
	works := func(host haven.HostID) bool {
		rep := r.vw.d.Evidence.ReportOf(host)
		if rep == nil || r.facts.Now.Sub(rep.At) > r.vw.d.Hosts.ConnectedTimeout() {
			return false
		}
		answer, _ := failover.StoreWorks(rep.Observer.Stores)
		return answer == haven.Yes
	}
	if j, _ := r.detection.Host(id); j.Verdict != haven.VerdictStorageLost || !works(id) {
		return false
	}
	return !slices.ContainsFunc(r.vw.d.Hosts.All(), func(other haven.HostID) bool { return other != id && works(other) })
}

// holdText renders a hold, if there is one.
func holdText(s *ledger.State, h haven.Hold) string {
	if h.Reason == "" {
		return ""
	}
	return plain.Hold(h, s.VMName)
}

// EachVM calls visit for every VM in the ledger, with the ledger locked. The third argument is the VM's
// condition as the status counts it, which is meaningful only for a protected VM that should be running.
func (vw *Views) EachVM(visit func(*ledger.State, *ledger.VM, summary.VMCondition)) {
	vw.withBuilder(func(r *viewBuilder) {
		for _, vm := range r.s.VMs {
			visit(r.s, vm, r.condition(vm))
		}
	})
}
