package summary

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// OwnHost is what an agent knows without a master.
type OwnHost struct {
	Witness bool
	// Running are the names of the VMs that run on it, if Listed is set.
	Running []string
	Listed  bool
	// StoreVotesForOther is set if, in a cluster of two hosts, the store votes for the other host.
	StoreVotesForOther bool
	// FailedStore is the name of that store if this host cannot use it.
	FailedStore string
	// ReachableVoters are the voters that this host reaches, sorted. It may be one of them.
	ReachableVoters []haven.HostID
}

func problemWith(r *client.Readiness, cause client.Cause) (p client.ReadinessProblem, found bool) {
	if r == nil {
		return p, false
	}
	i := slices.IndexFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == cause })
	if i < 0 {
		return p, false
	}
	return r.Problems[i], true
}

// headlineWithoutMaster says whom this host waits for, and what runs on it.
func (f Facts) headlineWithoutMaster(st client.Status) string {
	text := fmt.Sprintf("%s cannot reach a master", st.Self)
	if p, _ := problemWith(st.Readiness, client.CauseNoQuorum); len(p.Hosts) == 1 && f.LocalHost.StoreVotesForOther {
		text = fmt.Sprintf("%s cannot reach the master, %s", st.Self, p.Hosts[0])
	} else if len(p.Hosts) > 0 {
		text = fmt.Sprintf("%s has no quorum, and waits for %s", st.Self, shortList(p.Hosts, len(p.Hosts)))
	}
	switch n := len(f.LocalHost.Running); {
	case f.LocalHost.Listed && !f.LocalHost.Witness && n == 0:
		text += "; no VM runs on this host"
	case st.Local.Lease.GateClosed():
		text += "; the VMs on NFS are stalled on this host"
	case f.LocalHost.Witness || !f.LocalHost.Listed:
	default:
		text += fmt.Sprintf("; %s %s on this host", plain.Count(n, "VM"), plain.SingularOrPlural(n, "runs", "run"))
	}
	if r := st.Readiness; r != nil && r.State == client.ReadinessNotReady && r.Problems[0].Cause != client.CauseNoQuorum {
		return text + ". " + r.Summary
	}
	return text + "."
}

// withoutMaster summarises the cluster from the view of an agent that cannot reach a master.
func (f Facts) withoutMaster(st client.Status) client.Summary {
	s := client.Summary{
		Of: "cluster", Title: "No master can be reached", Happened: fmt.Sprintf("%s cannot reach a master, so what it shows may be out of date.", st.Self),
		Affected: "This host starts no protected VM without a master.", Subject: topicWithoutMaster(st).Of(string(st.Self)),
	}
	isolated := st.Local.State == string(haven.VerdictIsolated)
	switch names, w := f.LocalHost.Running, st.Local.Watchdog; {
	case len(names) == 0:
	case w != nil && w.ResetsIn > 0:
		s.Affected = vmClause(names, len(names), "goes", "go") + " down when the watchdog resets this host. " + s.Affected
	case st.Local.Lease.GateClosed():
		s.Affected = vmClause(names, len(names), "is", "are") + " here, and cannot use NFS. " + s.Affected
	case isolated:
		s.Affected = vmClause(names, len(names), "keeps", "keep") + " running here, unless an isolation policy says otherwise. " + s.Affected
	default:
		s.Affected = vmClause(names, len(names), "keeps", "keep") + " running here. " + s.Affected
	}
	if p, found := problemWith(st.Readiness, client.CauseSecondMaster); found {
		s.Title, s.Happened = "The cluster has two masters", p.Text()+"."
		return advise(client.SeverityCritical, "%s", plain.Sentence(p.Fix)).applyTo(s)
	}
	if p, _ := problemWith(st.Readiness, client.CauseNoQuorum); len(p.Hosts) > 0 {
		s = f.withoutQuorum(s, st, p)
	} else {
		s = advise(client.SeverityWarning, "An election takes a few seconds, so try again. If this lasts, look for the cause with:").withCommand("haven doctor").applyTo(s)
	}
	if isolated && s.Step == "" {
		s.Happened += fmt.Sprintf(" It counts itself as isolated: %s.", st.Local.Why)
	}
	return s
}

func topicWithoutMaster(st client.Status) client.Topic {
	switch st.Local.State {
	case string(haven.VerdictIsolated):
		return client.TopicIsolated
	case string(haven.VerdictPartitioned):
		return client.TopicCutOff
	}
	return client.TopicNoMaster
}

func (f Facts) withoutQuorum(s client.Summary, st client.Status, p client.ReadinessProblem) client.Summary {
	lost := p.Hosts
	hosts := shortList(lost, len(lost))
	s.Title = "Quorum is lost"
	s.Happened = fmt.Sprintf("%s cannot reach %s, which leaves too few voters here to elect a master.", st.Self, hosts)
	pair := len(lost) == 1 && st.Local.Reached == 1
	if pair { // The problem says whether the store votes, and for whom.
		s.Happened = fmt.Sprintf("%s is %s.", hosts, p.Detail)
	}
	s.Affected += f.describeVMsElsewhere(lost)
	s.IfVotersLost = f.lastResort(lost)
	where := func(is func(client.Host) bool) []haven.HostID {
		return slices.DeleteFunc(slices.Clone(lost), func(id haven.HostID) bool { return !is(f.host(id)) })
	}
	off := where(func(h client.Host) bool { return f.readsOff(h.Host) && !writesHeartbeats(h) && h.WrongDevice == "" })
	up := where(func(h client.Host) bool { return h.Storage.State == "alive" })
	withoutAgent := where(func(h client.Host) bool { return h.Helper.State == "alive" })
	withDevice := where(func(h client.Host) bool { return h.Power.State != "none" })
	var a advice
	switch {
	case len(up) > 0 && !pair:
		s.Title = fmt.Sprintf("%s is cut off from %s", st.Self, shortList(up, len(up)))
		s.Happened += fmt.Sprintf(" The storage heartbeats show that %s %s up.", shortList(up, len(up)), plain.SingularOrPlural(len(up), "is", "are"))
		a = advise(client.SeverityCritical, "Leave the hosts on, and repair the management network between them. There may be a master on the other side: run 'haven status' on %s.", up[0])
	case len(off) > 0:
		s.Host = off[0]
		a = advise(client.SeverityCritical, "Bring %s back. The BMC of %s reports that it is off; unless that is on purpose, power it on:", hosts, off[0]).
			withCommand(`haven fence on %s`, off[0])
	case pair:
		s.Title = fmt.Sprintf("%s reaches no other host", st.Self)
		a = f.forHostOfPair(lost[0])
	case len(withoutAgent) > 0:
		a = advise(client.SeverityCritical, "%s is up, but its agent is not. Read 'journalctl -u havend' there, then start the agent there:", withoutAgent[0]).
			withCommand(startAgent)
	case st.Local.Reached == 1:
		s.Title = fmt.Sprintf("%s reaches no other host", st.Self)
		s.Happened = fmt.Sprintf("%s cannot reach %s: either they are down, or the network is.", st.Self, hosts)
		a = advise(client.SeverityCritical, "If %s are off, power them on. If they are on, run 'haven status' there, and check havend and the network.", hosts)
	case len(withDevice) > 0:
		a = advise(client.SeverityCritical, "Bring %s back: check the power, the network and havend there. To read a host's power state, run:", hosts).
			withCommand("haven fence status %s", withDevice[0])
	default:
		a = advise(client.SeverityCritical, "Bring %s back: check the power, the network and havend there.", hosts)
	}
	return a.applyTo(s)
}

// forHostOfPair returns the advice for one of two hosts that reaches neither the other nor a master.
func (f Facts) forHostOfPair(other haven.HostID) advice {
	switch {
	case f.LocalHost.StoreVotesForOther:
		return advise(client.SeverityCritical, "Repair the network between the two hosts. Do not recover the quorum here.")
	case f.LocalHost.FailedStore != "":
		return advise(client.SeverityCritical, "Repair the store ('haven store check %s' tests it), or bring %s back. Both are unreachable, so check the switch first.",
			plain.ShellQuote(f.LocalHost.FailedStore), other)
	}
	return advise(client.SeverityCritical, "Bring %s back: check the power, the network and havend there.", other)
}

// describeVMsElsewhere returns sentences about the VMs that were down already, and about those on the lost hosts that
// write no heartbeats. Each sentence has a leading space, so that it can be appended.
func (f Facts) describeVMsElsewhere(lost []haven.HostID) (sentences string) {
	var mayBeDown, down []string
	listed := map[string]bool{}
	for _, id := range lost {
		if !writesHeartbeats(f.host(id)) {
			on, _ := f.vmsOn(id)
			mayBeDown = append(mayBeDown, on...)
		}
	}
	for _, name := range mayBeDown {
		listed[name] = true
	}
	for _, vms := range f.protected() {
		for _, vm := range vms {
			if vm.Condition.isDown() && !listed[vm.Name] {
				down = append(down, vm.Name)
			}
		}
	}
	slices.SortFunc(down, natural.Compare)
	if len(down) > 0 {
		sentences += " " + vmClause(down, len(down), "was", "were") + " last known to be down."
	}
	if len(mayBeDown) > 0 {
		sentences += " " + vmClause(mayBeDown, len(mayBeDown), "was on an unreachable host and may be down.", "were on the unreachable hosts and may be down.")
	}
	return sentences
}

func writesHeartbeats(h client.Host) bool {
	return h.Storage.State == "alive" || h.Helper.State == "alive"
}

func (f Facts) readsOff(id haven.HostID) bool {
	return f.host(id).Power.State == string(haven.PowerOff)
}
