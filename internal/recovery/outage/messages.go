package outage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// Message is one of the two notifications about a failure: one when it begins, and one when it is over.
type Message struct {
	// Event has the same ID whichever master sends it. It is zero if nothing is to be sent, and only MarkSent matters.
	Event notify.Event
	// MarkSent are the commands that mark the message as sent in the ledger, so that it is not repeated.
	MarkSent []ledger.Command
}

// maxNamed is how many VMs or hosts a message names.
const maxNamed = 10

// Messages returns the messages that are due. It reads only the ledger, so a message never names what
// was not committed, and a new master goes on where the last one stopped.
func Messages(s *ledger.State, now time.Time) (all []Message) {
	for i := range s.ClusterOutages {
		if c := &s.ClusterOutages[i]; c.Due != ledger.DueNothing {
			all = append(all, clusterMessages(s, c)...)
		}
	}
	var incidents []*ledger.Incident
	for _, in := range s.Incidents {
		if in.Due != ledger.DueNothing {
			incidents = append(incidents, in)
		}
	}
	slices.SortFunc(incidents, func(a, b *ledger.Incident) int { return cmp.Compare(a.ID, b.ID) })
	for _, in := range incidents {
		all = append(all, incidentMessages(s, in, now)...)
	}
	groups := map[string][]Affected{}
	for _, a := range affected(s, func(o ledger.Outage) bool { return o.Due != ledger.DueNothing }) {
		key := string(a.Host) + "/" + string(a.Boot)
		partOfShutdown := s.Shutdown.Active() && a.Due == ledger.DueBoth
		switch {
		case a.Incident != "", Cause(s, a.Outage) != nil, partOfShutdown: // The wider event has its own messages.
			all = append(all, Message{MarkSent: outagesSent([]Affected{a}, ledger.DueNothing)})
			continue
		case !a.CausedByHost():
			key = fmt.Sprintf("%s/%s/%d", a.Host, a.VM.ID, a.Noticed.UnixMilli())
		}
		groups[key] = append(groups[key], a)
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		all = append(all, vmOutageMessages(s, key, groups[key])...)
	}
	return all
}

func incidentSent(id haven.IncidentID, due ledger.Due) []ledger.Command {
	return []ledger.Command{ledger.RecordSent{Incident: id, Due: due}}
}

func outagesSent(all []Affected, due ledger.Due) (cmds []ledger.Command) {
	for _, a := range all {
		cmds = append(cmds, ledger.UpdateOutage{VM: a.VM.ID, Noticed: a.Noticed, Due: due})
	}
	return cmds
}

func clusterMessages(s *ledger.State, c *ledger.ClusterOutage) (all []Message) {
	down, unproved := VMs(s, c)
	missing := ""
	if hosts := Missing(s, c); len(hosts) > 0 {
		missing = " Not back yet: " + plain.ListAtMost(hosts, maxNamed) + "."
	}
	if c.Due > ledger.DueEnd {
		e := notify.Event{Kind: notify.KindClusterOutage, ID: notify.NewID(notify.KindClusterOutage, string(c.ID)), Incident: c.ID}
		length := "an unknown time"
		if !c.From.IsZero() {
			length = fmt.Sprintf("%s, from %s UTC", plain.Duration(c.BackAt.Sub(c.From)), c.From.UTC().Format(time.DateTime))
		}
		e.Text = fmt.Sprintf("The cluster was down for %s. This affects %s.%s", length, plain.Count(len(down)+len(unproved), "protected VM"), missing)
		all = append(all, Message{e, incidentSent(c.ID, ledger.DueEnd)})
	}
	if !c.ClosedAt.IsZero() {
		all = append(all, Message{notify.Event{
			Kind: notify.KindClusterBack, ID: notify.NewID(notify.KindClusterBack, string(c.ID)), Incident: c.ID, Resolves: notify.Critical,
			Text: "The outage of the cluster is over." + results(down) + missing,
		}, incidentSent(c.ID, ledger.DueNothing)})
	}
	return all
}

func incidentMessages(s *ledger.State, in *ledger.Incident, now time.Time) (all []Message) {
	if in.Due > ledger.DueEnd {
		switch covered := isCovered(s, in, now); {
		case covered && !in.Open():
			return []Message{{MarkSent: incidentSent(in.ID, ledger.DueNothing)}}
		case covered && in.Due == ledger.DueBoth && in.Hold.Reason == haven.HoldStorageOutage:
			return []Message{{MarkSent: incidentSent(in.ID, ledger.DueIfWorse)}}
		case covered:
			return nil
		}
		all = append(all, Message{incidentBegan(s, in), incidentSent(in.ID, ledger.DueEnd)})
	}
	if in.Open() {
		return all
	}
	if down := affected(s, func(o ledger.Outage) bool { return o.Incident == in.ID }); !anyWaits(s, down) {
		all = append(all, Message{incidentEnded(s, in, down), incidentSent(in.ID, ledger.DueNothing)})
	}
	return all
}

// coverLasts is how long an incident may stay open after the wider problem that explains it has ended, such as a
// cluster outage, before the incident gets a message of its own.
const coverLasts = time.Minute

// coverBegins is how long after the cluster's return a new incident is still taken for part of its outage.
const coverBegins = 10 * time.Minute

// isCovered reports whether an incident needs no messages of its own, because it is part of a cluster shutdown, or
// of an outage of the whole cluster or its storage.
func isCovered(s *ledger.State, in *ledger.Incident, now time.Time) bool {
	end := cmp.Or(in.ClosedAt, now)
	if d := s.Shutdown; d != nil && in.OpenedAt.After(d.At) {
		endedWithShutdown := in.OpenedAt.Before(d.Since) && end.Sub(d.Since) < coverLasts
		if d.Active() || endedWithShutdown {
			return true
		}
	}
	if c := Covering(s, ledger.HostBoot{Host: in.Host, Boot: in.Boot}, in.OpenedAt); c != nil && in.OpenedAt.Sub(c.BackAt) < coverBegins {
		return c.ClosedAt.IsZero() || end.Sub(c.ClosedAt) < coverLasts
	}
	if in.Proof != nil || in.Response != "" || in.Verdict.Actionable() {
		return false
	}
	if in.Hold.Reason == haven.HoldStorageOutage {
		return true
	}
	n := len(in.Timeline)
	changedLately := n > 0 && end.Sub(in.Timeline[n-1].At) < coverLasts
	return in.Due == ledger.DueIfWorse && changedLately
}

func incidentEvent(kind string, in *ledger.Incident) notify.Event {
	return notify.Event{Kind: kind, ID: notify.NewID(kind, string(in.ID), string(in.Host)), Host: in.Host, Incident: in.ID, Audience: notify.OnlyBrief}
}

func incidentBegan(s *ledger.State, in *ledger.Incident) notify.Event {
	e := incidentEvent("incident-opened", in)
	e.Title = plain.HostIs(in.Host, in.Verdict, "")
	switch e.Text = e.Title; {
	case in.Proof != nil:
		e.Title, e.Text = fmt.Sprintf("%s went down", in.Host), plain.ProofAnnouncement(*in.Proof)
	case len(in.Timeline) > 0:
		e.Text = plain.WithSubject(in.Host, in.Timeline[0].What)
	}
	var names []string
	for _, vm := range recovery.AwaitingProof(s, in) {
		names = append(names, vm.Name)
	}
	for _, id := range in.VMs {
		names = append(names, cmp.Or(s.VMName(id), string(id)))
	}
	if e.Text += "."; len(names) > 0 {
		slices.SortFunc(names, natural.Compare)
		e.Text += " Its protected VMs: " + plain.ListAtMost(names, maxNamed) + "."
	}
	return e
}

func incidentEnded(s *ledger.State, in *ledger.Incident, down []Affected) notify.Event {
	e := incidentEvent("incident-closed", in)
	e.Resolves, e.Text = notify.Critical, plain.WithSubject(in.Host, in.Outcome)+"."+results(down)
	if len(down) > 0 {
		e.Title = fmt.Sprintf("%s after the failure of %s", restartSummary(down), in.Host)
	}
	if h := s.Hosts[in.Host]; h != nil && in.Proof != nil && h.Boot == in.Boot {
		e.Text += fmt.Sprintf(" %s has not rejoined yet.", in.Host)
		e.Do = "To see what the host needs, run: haven explain " + string(in.ID)
	}
	return e
}

// vmOutageMessages returns the messages for VM outages that have no incident: either of one VM that stopped, or of the
// VMs of a host that rebooted before an incident was opened.
func vmOutageMessages(s *ledger.State, key string, down []Affected) (all []Message) {
	first := down[0]
	event := func(kind string) notify.Event {
		e := notify.Event{Kind: kind, ID: notify.NewID(kind, key), Host: first.Host, Audience: notify.OnlyBrief}
		if len(down) == 1 {
			e.VM, e.VMName = first.VM.ID, first.VM.Name
		}
		return e
	}
	began := event("vm-ended")
	began.Severity, began.Text = notify.Warning, fmt.Sprintf("%s stopped unexpectedly on %s.", first.VM.Name, first.Host)
	for _, a := range first.VM.Attempts {
		if a.StoppedUnexpectedly && a.At.Equal(first.Noticed) {
			began.Text = fmt.Sprintf("%s on %s %s.", first.VM.Name, first.Host, strings.TrimSuffix(a.Detail, ": "))
		}
	}
	if first.Cause == ledger.FreedByFailure {
		began.Text = fmt.Sprintf("%s stopped on %s, because a snapshot revert or a restart by hand failed or was refused.", first.VM.Name, first.Host)
	}
	if first.CausedByHost() {
		var names []string
		for _, a := range down {
			names = append(names, a.VM.Name)
		}
		began.Severity, began.Title = notify.Critical, fmt.Sprintf("%s rebooted", first.Host)
		began.Text = fmt.Sprintf("%s rebooted, which stopped %s.", first.Host, plain.ListAtMost(names, maxNamed))
	}
	if first.Due > ledger.DueEnd {
		all = append(all, Message{began, outagesSent(down, ledger.DueEnd)})
	}
	if !anyWaits(s, down) {
		var e notify.Event
		if slices.ContainsFunc(down, func(a Affected) bool { return a.To != "" }) {
			e = event("vm-started")
			e.Resolves, e.Title, e.Text = began.Severity, restartSummary(down), strings.TrimSpace(results(down))
		}
		all = append(all, Message{e, outagesSent(down, ledger.DueNothing)})
	}
	return all
}

// restartSummary says how many of the VMs run again.
func restartSummary(down []Affected) string {
	n := len(slices.DeleteFunc(slices.Clone(down), func(a Affected) bool { return a.To == "" }))
	switch {
	case n < len(down):
		return fmt.Sprintf("%d of %s restarted", n, plain.Count(len(down), "VM"))
	case n == 1:
		return down[0].VM.Name + " runs again"
	}
	return fmt.Sprintf("%d VMs run again", n)
}

// results returns one sentence for each VM that says whether and where it restarted. VMs beyond the
// first maxNamed are only counted. Each sentence begins with a space.
func results(down []Affected) string {
	var b strings.Builder
	for _, a := range down[:min(len(down), maxNamed)] {
		if a.To == "" {
			fmt.Fprintf(&b, " %s was not restarted.", a.VM.Name)
		} else {
			fmt.Fprintf(&b, " %s was down for %s, and restarted on %s.", a.VM.Name, summary.Downtime(a.Until.Sub(a.From), !a.Dated), a.To)
		}
	}
	if more := len(down) - maxNamed; more > 0 {
		fmt.Fprintf(&b, " And %s.", plain.Count(more, "more VM"))
	}
	return b.String()
}
