package summary

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// OfPlanned is the value of Summary.Of for planned work: host maintenance, a cluster shutdown or a roll (a
// rolling update or reboot of one host at a time).
const OfPlanned = "planned"

// Work is the roll or cluster shutdown that is in progress.
type Work struct {
	Roll     *client.Roll
	Shutdown *Shutdown
}

// Shutdown is a cluster shutdown that still keeps the VMs down.
type Shutdown struct {
	client.Shutdown
	// StartsBy is when the wait for the hosts ends. It is zero while the cluster is going down.
	StartsBy time.Time
	// NotReady names the hosts that are back and cannot run VMs, each with the reason.
	NotReady []string
}

// plannedWorkSummary returns the summary of the work that has a host in maintenance.
func (f Facts) plannedWorkSummary(h client.Host) (s client.Summary, found bool) {
	switch r := f.Work.Roll; {
	case h.Maintenance == nil:
		return s, false
	case f.Work.Shutdown != nil:
		return f.ofShutdown(), true
	case r != nil && r.Host == h.Host:
		return f.ofRoll(), true
	}
	return f.ofMaintenance(h), true
}

// explainedByMaintenance reports whether a host's state is what its maintenance leads to: it is off or booting,
// its agent is stopped, or it is healthy.
func (f Facts) explainedByMaintenance(h client.Host) bool {
	switch {
	case h.Maintenance == nil:
		return false
	case h.Fenced != nil, h.StorageCut != nil: // It has not been readmitted after fencing.
		return false
	case h.Impostor != "", h.WrongDevice != "", proofContradicted(h): // The evidence about it conflicts.
		return false
	}
	if slices.ContainsFunc(f.Actions, func(a client.ActionRequired) bool { return a.Host == h.Host }) {
		return false
	}
	if r := f.Work.Roll; r != nil && r.Host == h.Host && r.Step == "drain" && !h.Connected {
		return false
	}
	unseen := func(vm ProtectedVM) bool { return vm.Condition == Unknown || vm.Condition == PresumedDown }
	if h.Verdict == haven.VerdictStorageLost || (!h.Connected && f.Work.Shutdown == nil && slices.ContainsFunc(f.protected()[h.Host], unseen)) {
		return false
	}
	return h.VMs == 0 || slices.Contains([]haven.Verdict{haven.VerdictHealthy, haven.VerdictStopped, haven.VerdictShutdown}, h.Verdict)
}

// ofPlannedWork summarises each piece of planned work once. hosts include those in maintenance.
func (f Facts) ofPlannedWork(st client.Status, hosts []haven.HostID) (all []client.Summary) {
	if f.Work.Shutdown != nil {
		return []client.Summary{f.ofShutdown()}
	}
	r := f.Work.Roll
	if r != nil {
		all = append(all, f.ofRoll())
	}
	for _, id := range hosts {
		if h := f.host(id); f.explainedByMaintenance(h) && (r == nil || r.Host != id) {
			all = append(all, f.ofMaintenance(h))
		}
	}
	if len(all) > 0 && st.Readiness != nil && st.Readiness.State == client.ReadinessNotReady {
		all[0].Affected += " If a host fails meanwhile, its VMs may stay down."
	}
	return all
}

// preferPlannedWorkAdvice returns a, unless it advises ending a maintenance that cannot be ended by hand, such as
// one that belongs to a roll or a cluster shutdown. It then returns the advice for that work.
func (f Facts) preferPlannedWorkAdvice(a advice, host haven.HostID) advice {
	if s, found := f.plannedWorkSummary(f.host(host)); found && a.step == "end-maintenance" && s.Step != a.step {
		return adviceOf(s)
	}
	return a
}

// stoppedOn returns a sentence about the VMs of some hosts that do not run.
func (f Facts) stoppedOn(hosts ...haven.HostID) string {
	var names []string
	total := 0
	for _, id := range hosts {
		for _, vm := range f.protected()[id] {
			if vm.Condition != Down {
				continue
			}
			total++
			if total <= namedItems {
				names = append(names, vm.Name)
			}
		}
	}
	if len(names) == 0 {
		return "No protected VM is down because of this."
	}
	return vmClause(names, total, "is down, and starts again afterwards.", "are down, and start again afterwards.")
}

func (f Facts) ofMaintenance(h client.Host) client.Summary {
	m, fencing := h.Maintenance, " and is not fenced"
	if m.Protected {
		fencing = ". It can be fenced until its protected VMs have left"
	}
	s := client.Summary{
		Of: OfPlanned, Host: h.Host, Title: fmt.Sprintf("%s is in maintenance", h.Host), Affected: f.stoppedOn(h.Host),
		Happened: fmt.Sprintf("%s put %s into maintenance%s%s, so it gets no VMs%s.", m.By, h.Host, f.ago(m.At), inBrackets(m.Reason), fencing),
		Subject:  client.TopicMaintenance.Of(string(h.Host)),
	}
	if h.VMs > 0 && h.Connected {
		s.Affected += fmt.Sprintf(" %s still on the host.", plain.Count(h.VMs, "VM")+plain.SingularOrPlural(h.VMs, " is", " are"))
	}
	if len(m.Awaited) > 0 {
		s.Affected += fmt.Sprintf(" Do not reboot it or power it off yet: %s.", m.Awaited[0].Why)
	}
	switch {
	case h.Removing:
		s.Title = fmt.Sprintf("%s is being removed", h.Host)
		return advise(client.SeverityWorking, "To see what the removal waits for, run:").withCommand("haven hosts %s", h.Host).applyTo(s)
	case !h.Connected:
		s.Happened += " Its agent does not report."
		return advise(client.SeverityWorking, "When the work is done and %s is back, run:", h.Host).withCommand("haven maintenance off %s", h.Host).applyTo(s)
	}
	return forHold(client.SeverityWorking, haven.HoldMaintenance, h.Host, "").applyTo(s)
}

func (f Facts) ofRoll() client.Summary {
	r := f.Work.Roll
	s := client.Summary{
		Of: OfPlanned, Host: r.Host, Title: fmt.Sprintf("A roll is working on %s", r.Host), Affected: f.stoppedOn(r.Host),
		Happened: fmt.Sprintf("%s %s started it%s%s.", r.Summary, r.By, f.ago(r.At), inBrackets(r.Reason)), Subject: client.TopicPlanned.Of("roll"),
	}
	if r.State == "paused" {
		s.Title, s.Happened = fmt.Sprintf("A roll is paused at %s", r.Host), fmt.Sprintf("%s Reason: %s.", s.Happened, r.Detail)
		return advise(client.SeverityWarning, "To see how to resume or cancel it, run:").withCommand("haven roll status").applyTo(s)
	}
	return advise(client.SeverityWorking, "Nothing: the roll goes on by itself. To see its progress, run:").withCommand("haven roll status").applyTo(s)
}

func (f Facts) ofShutdown() client.Summary {
	d := f.Work.Shutdown
	s := client.Summary{
		Of: OfPlanned, Title: "The cluster is shutting down", Affected: f.stoppedOn(slices.Sorted(maps.Keys(f.protected()))...),
		Happened: fmt.Sprintf("%s shut the cluster down%s%s.", d.By, f.ago(d.At), inBrackets(d.Reason)), Subject: client.TopicPlanned.Of("shutdown"),
	}
	if d.StartsBy.IsZero() {
		s.Happened += " " + d.Summary
		if d.WaitsForGuests && f.Now.Sub(d.At) > client.DefaultGuestTimeout {
			return advise(client.SeverityWarning, "Look at the guests that still run: the hosts stay on until they have stopped. "+
				"'haven cluster start' calls the shutdown off. To force them off, run:").withCommand("haven cluster shutdown --guest-timeout 1s").applyTo(s)
		}
		return advise(client.SeverityWorking, "Nothing: the hosts power off by themselves, and the VMs start when they are on again.").applyTo(s)
	}
	s.Title = "The cluster is starting after its shutdown"
	first := ""
	if away := slices.DeleteFunc(slices.Clone(d.Hosts), func(id haven.HostID) bool { return f.host(id).Connected }); len(away) > 0 {
		s.Title += ", and waits for " + shortList(away, len(away))
		first = fmt.Sprintf("Power %s on. ", shortList(away, len(away)))
	}
	if len(d.NotReady) > 0 {
		s.Happened += " Back, but not ready: " + shortList(d.NotReady, len(d.NotReady)) + "."
		first += "If a host does not become ready, run 'haven doctor'. "
	}
	left := max(time.Second, d.StartsBy.Sub(f.Now).Round(time.Second))
	return advise(client.SeverityWorking, "%sThe VMs start when all hosts are ready, or in %s (%s UTC) at the latest. To start them now, run:",
		first, plain.Duration(left), d.StartsBy.UTC().Format(time.TimeOnly)).withCommand("haven cluster start").applyTo(s)
}

// inBrackets returns " (text)", or nothing.
func inBrackets(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}
