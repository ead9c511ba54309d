package summary

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// Recent is how long a closed incident stays in the status after its host has returned.
const Recent = time.Hour

// OfCluster summarises what is wrong now and what ended recently, the most urgent first.
// incidents are the open ones and each host's newest, newest first. hosts are those that are not
// simply healthy.
func (f Facts) OfCluster(st client.Status, incidents []client.Incident, hosts []haven.HostID) []client.Summary {
	all := f.ofClusterHolds(st)
	// What holds the whole cluster also explains hosts that only seem to be in trouble.
	outage := f.holds(haven.HoldStorageOutage)
	vague := f.Stale || len(f.Holds) > 0
	told := map[haven.HostID]bool{}
	for _, in := range incidents {
		h := f.host(in.Host)
		closed := in.Step == haven.StepClosed
		if closed && (f.Stale || told[in.Host] || !stillDown(in, h) && (f.Now.Sub(in.ClosedAt) > Recent || slices.Contains(hosts, in.Host))) {
			continue
		}
		told[in.Host] = true
		if !outage || in.Proof != nil || !closed && currentVerdict(in, h) != haven.VerdictStorageLost {
			all = append(all, f.OfIncident(in))
		}
	}
	for _, a := range f.Actions {
		if !slices.ContainsFunc(all, func(s client.Summary) bool { return f.covers(s, a) }) {
			all, told[a.Host] = append(all, f.ofAction(a)), true
		}
	}
	for _, id := range hosts {
		h := f.host(id)
		if !told[id] && !f.Stale && (!vague || h.Verdict != haven.VerdictUnknown) && (!outage || h.Verdict != haven.VerdictStorageLost) {
			all = append(all, f.OfHost(h, nil))
		}
	}
	for _, h := range st.Held {
		if h.Of == "vm" && len(h.VMs) > 0 && !f.Stale && !f.explains(incidents, h.Hold.Reason) {
			all = append(all, f.ofHeldVMs(h))
		}
	}
	all = append(all, ofLostNetworks(st.Readiness)...)
	all = append(all, ofReadiness(st.Readiness, all)...)
	for _, v := range f.Troubled {
		if s, ok := f.ofTrouble(v); ok {
			all = append(all, s)
		}
	}
	order := []client.Severity{client.SeverityCritical, client.SeverityWorking, client.SeverityWarning, client.SeverityOK}
	slices.SortStableFunc(all, func(a, b client.Summary) int {
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
	return all
}

// covers reports whether a summary of an incident already gives the advice for an action.
func (f Facts) covers(s client.Summary, a client.ActionRequired) bool {
	want := f.forAction(a)
	return s.Of == "incident" && s.Next == want.next && s.Command == want.command
}

// explains reports whether an action or an open incident is about VMs with this hold.
func (f Facts) explains(incidents []client.Incident, reason string) bool {
	return reason == haven.HoldMaintenance || slices.ContainsFunc(f.Actions, func(a client.ActionRequired) bool { return a.Reason == reason }) ||
		slices.ContainsFunc(incidents, func(in client.Incident) bool {
			return in.Step != haven.StepClosed && slices.ContainsFunc(in.VMs, func(v client.IncidentVM) bool { return v.Hold.Reason == reason })
		})
}

// ofReadiness reports the worst obstacle to a failover, unless something else is wrong already.
func ofReadiness(r *client.Readiness, others []client.Summary) []client.Summary {
	wrong := func(s client.Summary) bool { return s.Severity != client.SeverityOK }
	if r == nil || r.State != client.ReadinessNotReady || len(r.Problems) == 0 || slices.ContainsFunc(others, wrong) {
		return nil
	}
	p := r.Problems[0]
	if p.Cause == client.CauseVMStorage {
		return []client.Summary{{
			Of: "readiness", Severity: client.SeverityCritical, Title: "VM storage has failed", Happened: "On " + p.Text() + ".",
			Affected: "Guests may hang or see I/O errors. Haven stops no VM because of this.", Next: plain.Sentence(p.Fix),
		}}
	}
	return []client.Summary{{
		Of: "readiness", Severity: client.SeverityWarning, Title: "Failover would not work", Happened: r.Summary,
		Affected: "No VM is down because of this, but VMs may stay down if a host fails.",
		Next:     plain.Sentence(cmp.Or(p.Fix, "Run 'haven doctor'")),
	}}
}

// clusterTrouble is the wording of a hold of the whole cluster. In happened, %s is how long ago it began.
type clusterTrouble struct {
	title, happened, affected string
	advice
}

func clusterHold(reason string) clusterTrouble {
	const unfenced = "Haven stops no VM, and powers off no host while this lasts."
	switch reason {
	case haven.HoldStorageOutage:
		return clusterTrouble{
			"Shared storage is down", "The hosts lost access to every heartbeat store%s, so failover is paused.",
			"VMs with disks on that storage may hang or pause. " + unfenced,
			forHold(client.SeverityCritical, reason, "", ""),
		}
	case haven.HoldMassFailure:
		return clusterTrouble{
			"Many hosts are in trouble at once", "Too many hosts got into trouble together%s, so fencing is paused.", unfenced,
			forHold(client.SeverityCritical, reason, "", ""),
		}
	case haven.HoldObserver:
		return clusterTrouble{
			"The master cannot check the hosts", "The master lost sight of the other hosts or the stores, or became overloaded%s.", unfenced,
			forHold(client.SeverityWarning, reason, "", ""),
		}
	case haven.HoldGrace:
		return clusterTrouble{
			"The cluster has just started", "The master's agent started%s with the cluster, and gives the other hosts time to come up.", unfenced,
			forHold(client.SeverityWorking, reason, "", ""),
		}
	}
	return clusterTrouble{}
}

// ofClusterHolds summarises what stops recovery in the whole cluster.
func (f Facts) ofClusterHolds(st client.Status) (all []client.Summary) {
	if f.Stale {
		return []client.Summary{f.withoutMaster(st)}
	}
	if !st.Armed {
		why := ""
		if st.DisarmReason != "" {
			why = " (" + st.DisarmReason + ")"
		}
		all = append(all, forHold(client.SeverityWarning, haven.HoldDisarmed, "", "").into(client.Summary{
			Of: "cluster", Title: "Recovery is disarmed", Happened: fmt.Sprintf("%s disarmed recovery%s%s.", st.DisarmedBy, f.ago(st.DisarmedAt), why),
			Affected: "Running VMs are not touched, but those of a host that fails now are not restarted.",
		}))
	}
	for _, h := range f.Holds {
		if t := clusterHold(h.Reason); t.title != "" {
			all = append(all, t.into(client.Summary{Of: "cluster", Title: t.title, Happened: fmt.Sprintf(t.happened, f.ago(h.Since)), Affected: t.affected}))
		}
	}
	return all
}

// withoutMaster summarises the cluster as an agent sees it that reaches no master.
func (f Facts) withoutMaster(st client.Status) client.Summary {
	s := client.Summary{
		Of: "cluster", Title: "No master can be reached", Happened: fmt.Sprintf("%s cannot reach a master, so what it shows may be out of date.", st.Self),
		Affected: "Running VMs keep running, but none is restarted without a master.",
	}
	if st.Local.State == string(haven.VerdictIsolated) {
		s.Affected = "The VMs here keep running, unless their isolation policy stops them. None is restarted without a master."
	}
	a := advise(client.SeverityWarning, "An election takes a few seconds, so try again. If this lasts, check the network of %s:", st.Self).run("haven doctor")
	if st.Readiness == nil {
		return a.into(s)
	}
	for _, p := range st.Readiness.Problems {
		switch {
		case p.Cause == client.CauseSecondMaster:
			s.Title, s.Happened = "The cluster has two masters", p.Text()+"."
			return advise(client.SeverityCritical, "%s", plain.Sentence(p.Fix)).into(s)
		case p.Cause == client.CauseNoQuorum && len(p.Hosts) > 0:
			return f.withoutQuorum(s, st, p)
		}
	}
	return a.into(s)
}

func (f Facts) withoutQuorum(s client.Summary, st client.Status, p client.ReadinessProblem) client.Summary {
	lost := p.Hosts
	hosts := some(lost, len(lost))
	s.Title = "Quorum is lost"
	s.Happened = fmt.Sprintf("%s cannot reach %s, which leaves too few voters here to elect a master.", st.Self, hosts)
	pair := len(lost) == 1 && st.Local.Reached == 1
	if pair { // The problem says whether the store votes, and for whom.
		s.Happened = fmt.Sprintf("%s is %s.", hosts, p.Detail)
	}
	var names []string
	for _, id := range lost {
		on, _ := f.vmsOn(id)
		names = append(names, on...)
	}
	if len(names) > 0 {
		s.Affected += " " + counted(names, len(names), "was on an unreachable host and may be down.", "were on the unreachable hosts and may be down.")
	}
	if i := slices.IndexFunc(lost, f.readsOff); i >= 0 {
		s.Host = lost[i]
		return advise(client.SeverityCritical, "Bring %s back. The BMC of %s reports that it is off; unless that is on purpose, power it on:", hosts, lost[i]).
			run(`haven fence on %s`, lost[i]).into(s)
	}
	if st.Local.Reached == 1 {
		s.Title = fmt.Sprintf("%s reaches no other host", st.Self)
		if pair {
			return advise(client.SeverityCritical, "%s", plain.Sentence(p.Fix)).into(s)
		}
		s.Happened = fmt.Sprintf("%s cannot reach %s: either its own network is down, or they are and the quorum is lost.", st.Self, hosts)
		return advise(client.SeverityCritical, "Run 'haven status' on another host. If there is a master, leave %s on and repair its network. "+
			"Otherwise check the power, the network and havend of %s.", st.Self, hosts).into(s)
	}
	return advise(client.SeverityCritical, "Bring %s back: check the power, the network and havend there. To read a host's power state, run:", hosts).
		run("haven fence status %s", lost[0]).into(s)
}

func (f Facts) readsOff(id haven.HostID) bool {
	return f.host(id).Power.State == string(haven.PowerOff)
}

// LeftAlone reports whether an agent that reaches nobody has a sign that the fault is not in its
// own network: the BMC of a lost voter answers, and reports "off".
func (f Facts) LeftAlone(st client.Status) bool {
	return st.Local.Reached == 1 && st.Readiness != nil && slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
		return p.Cause == client.CauseNoQuorum && slices.ContainsFunc(p.Hosts, f.readsOff)
	})
}

// verbFor returns the verb that follows "n of total things".
func verbFor(n, total int) string {
	if n == 1 || total == 1 {
		return "is"
	}
	return "are"
}

// Headline returns one sentence about the cluster's worst problem, and whether the cluster is healthy.
func Headline(st client.Status) (sentence string, healthy bool) {
	hosts := fmt.Sprintf("%d of %s %s healthy.", st.HostsUp, plain.Count(st.Hosts, "host"), verbFor(st.HostsUp, st.Hosts))
	vms := fmt.Sprintf("all %d protected VMs run", st.VMs)
	if st.VMs == 1 {
		vms = "the protected VM runs"
	}
	switch {
	case st.Stale && st.Readiness != nil && st.Readiness.State == client.ReadinessNotReady:
		return st.Readiness.Summary + " What follows may be old.", false
	case st.Stale:
		return "The master cannot be reached from here; what follows may be old.", false
	case !st.Armed && st.DisarmPending != "":
		return fmt.Sprintf("Recovery is disarmed by %s; pending: %s.", st.DisarmedBy, st.DisarmPending), false
	case !st.Armed:
		return fmt.Sprintf("Recovery is disarmed by %s: nothing will be fenced or started.", st.DisarmedBy), false
	case len(st.Holds) > 0:
		return fmt.Sprintf("Failover is paused: %s.", plain.HoldTitle(st.Holds[0].Reason)), false
	case st.VMsUp < st.VMs:
		return fmt.Sprintf("%d of %s %s known to run; %s", st.VMsUp, plain.Count(st.VMs, "protected VM"), verbFor(st.VMsUp, st.VMs), hosts), false
	case st.HostsUp < st.Hosts && st.VMs == 0:
		return hosts + " No VMs are protected yet.", false
	case st.HostsUp < st.Hosts:
		return plain.Sentence(vms + "; " + hosts), false
	case st.Readiness != nil && st.Readiness.State != client.ReadinessReady:
		return st.Readiness.Summary, false
	}
	hosts = plain.Pick(st.Hosts, "The only host is healthy", fmt.Sprintf("All %d hosts are healthy", st.Hosts))
	if st.VMs == 0 {
		return hosts + ". No VMs are protected yet.", true
	}
	return hosts + " and " + vms + ".", true
}
