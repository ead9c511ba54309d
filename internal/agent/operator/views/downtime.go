package views

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

const downtimeNote = "An outage lasts until the VM runs again. It is shown as a range if Haven did not see exactly when it began, " +
	"and totals use the longer figure. Not counted: the guest's boot time, pauses, resets in place, stops by a user, " +
	"deleted VMs and a cloud manager's guests. Of an unprotected VM, only the failures of its host are recorded."

// Downtime returns the outages of the named VM, or of all protected ones. If since is zero, it returns the whole record,
// and leaves out VMs without an outage.
func (vw *Views) Downtime(name string, since time.Time) (client.Downtime, error) {
	d := client.Downtime{VMs: []client.VMDowntime{}, Note: downtimeNote, Since: since}
	var only client.VM
	if name != "" {
		var err error
		if only, err = vw.FindVM(name); err != nil {
			return d, err
		}
	}
	vw.withBuilder(func(r *viewBuilder) {
		add := func(vm *ledger.VM) {
			if v := r.downtime(vm, since); len(v.Outages) > 0 || !since.IsZero() {
				d.VMs = append(d.VMs, v)
			}
		}
		if name != "" {
			add(cmp.Or(r.s.RecordOf(only.VM), &ledger.VM{ID: only.VM, Name: only.Name, Unprotected: true}))
			return
		}
		for _, vm := range r.s.VMs {
			if !vm.Unprotected {
				add(vm)
			}
		}
	})
	slices.SortFunc(d.VMs, func(a, b client.VMDowntime) int {
		return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM))
	})
	return d, nil
}

// downtime returns a VM's outages that reach into the period since a time, which may be zero.
func (r *viewBuilder) downtime(vm *ledger.VM, since time.Time) client.VMDowntime {
	var all []client.Outage
	if o, presumed := r.presumedOutage(vm); presumed {
		all = append(all, presumedOutageView(r.s, o, r.host(vm.Owner).Verdict, r.facts.Now))
	}
	for _, o := range slices.Backward(vm.Outages) {
		all = append(all, outageView(r.s, o, r.facts.Now))
	}
	return sumUp(r.s, vm, all, since, r.facts.Now)
}

// presumedOutage returns the outage of a VM that counts as down with its host, although the ledger has not recorded that.
func (r *viewBuilder) presumedOutage(vm *ledger.VM) (o ledger.Outage, presumed bool) {
	term, h := r.vw.d.Master.CurrentTerm(), r.s.Hosts[vm.Owner]
	if term == nil || h == nil || !vm.Runs() || vm.OwnerBoot != h.Boot || h.HasProof() {
		return o, false
	}
	if c := r.condition(vm); r.host(vm.Owner).Connected || (c != summary.Down && c != summary.PresumedDown) {
		return o, false
	}
	return outage.Presumed(r.s, r.vw.d.Master.OutageEvidence(term, r.facts.Now), vm, r.facts.Now), true
}

// sumUp adds up a VM's outages, which are given newest first, for the period since a time.
func sumUp(s *ledger.State, vm *ledger.VM, all []client.Outage, since, now time.Time) client.VMDowntime {
	v := client.VMDowntime{VM: vm.ID, Name: vm.Name, Outages: []client.Outage{}}
	var total time.Duration
	for _, o := range all {
		end := cmp.Or(o.Until, now)
		if end.Before(since) {
			continue
		}
		total += min(o.Duration.Duration(), end.Sub(since))
		v.Outages = append(v.Outages, o)
		v.AtLeast = v.AtLeast || (o.AtLeast && o.From.After(since))
		v.Down = v.Down || o.Until.IsZero()
	}
	v.Total = client.MillisOf(total)
	if len(v.Outages) > 0 {
		v.TotalText = summary.Downtime{Shortest: total, Longest: total, AtLeast: v.AtLeast}.String()
	}
	if since.IsZero() {
		return v
	}
	recordedSince, gap := recordedPart(s, vm, since)
	if v.AtLeast {
		gap += " The beginning of an outage is unknown, so the VM may have been down for longer."
	}
	v.Incomplete = strings.TrimSpace(gap)
	if now.After(recordedSince) && !vm.Unprotected {
		v.Availability = new(availability(v.Outages, recordedSince, now))
	}
	return v
}

// availability returns the percentage of the time since from that none of the outages covers, rounded down.
func availability(outages []client.Outage, from, now time.Time) float64 {
	const steps = 100_000 // three decimals of a percentage
	var down time.Duration
	for _, o := range outages {
		down += max(0, min(o.Duration.Duration(), cmp.Or(o.Until, now).Sub(from)))
	}
	up := max(0, 1-down.Seconds()/now.Sub(from).Seconds())
	return math.Floor(up*steps) / (steps / 100)
}

// recordedPart returns from when a VM's record is complete, within the period since a time. If that may not be the whole
// period, gap says why.
func recordedPart(s *ledger.State, vm *ledger.VM, since time.Time) (from time.Time, gap string) {
	const layout = "2006-01-02 15:04 UTC"
	from = vm.OutagesCompleteSince
	switch {
	case vm.Unprotected:
		return since, "It is not protected, so only the failures of its host are recorded."
	case len(vm.Outages) >= s.OutageLimit() && vm.Outages[0].Start().After(since) && vm.Outages[0].Start().After(from):
		from = vm.Outages[0].Start()
		return from, fmt.Sprintf("Its record begins at %s, because Haven keeps %s for each VM.",
			from.UTC().Format(layout), plain.Count(s.OutageLimit(), "outage"))
	case from.IsZero():
		return since, "Haven does not know when its record begins."
	case from.After(since):
		return from, fmt.Sprintf("Its record is complete only since %s, when it was protected or the cluster was upgraded or restored.",
			from.UTC().Format(layout))
	}
	return since, ""
}

// presumedOutageView is like outageView, for a VM that the ledger still has as running on a host with the given verdict.
func presumedOutageView(s *ledger.State, o ledger.Outage, verdict haven.Verdict, now time.Time) client.Outage {
	v := outageView(s, o, now)
	what := "%s does not respond"
	if verdict == haven.VerdictShutdown {
		v.Cause, what = "host-rebooted", "%s was shut down"
	}
	state := "; still down"
	if h := s.Hosts[o.Host]; h == nil || !h.ConfirmedOff() {
		v.Presumed, state = true, "; presumed down"
	}
	v.Text = fmt.Sprintf(what, o.Host) + quorumClause(o) + state
	return v
}

func quorumClause(o ledger.Outage) string {
	if !o.NoMaster {
		return ""
	}
	return "; the cluster lost its quorum, and had no master to restart VMs"
}

func outageView(s *ledger.State, o ledger.Outage, now time.Time) client.Outage {
	v := client.Outage{From: o.Start(), DownBy: o.From, Until: o.Until, Host: o.Host, To: o.To, AtLeast: o.StartUnknown(), NoMaster: o.NoMaster}
	if s.Incidents[o.Incident] != nil { // An outage may be kept for longer than its incident.
		v.Incident = o.Incident
	}
	end, ending := o.Until, "; restarted on "+string(o.To)
	switch {
	case o.Lasts():
		end, ending = now, "; still down"
	case o.EndedByStop():
		ending = "; then shut down by an operator"
	}
	length := summary.Downtime{Shortest: max(0, end.Sub(o.From)), Longest: max(0, end.Sub(o.Start())), AtLeast: v.AtLeast}
	v.Duration, v.DurationText = client.MillisOf(length.Longest), length.String()
	var what string
	v.Cause, what = describeCause(o.Cause)
	if c := outage.Cause(s, o); c != nil {
		v.Incident, what = c.ID, "%s went down with the whole cluster"
	} else {
		ending = quorumClause(o) + ending
	}
	v.Text = fmt.Sprintf(what, o.Host) + ending
	return v
}

// describeCause returns an outage's cause in the API, and a format that describes it for a host.
func describeCause(by ledger.FreedBy) (cause, format string) {
	switch by {
	case ledger.FreedByReboot:
		return "host-rebooted", "%s rebooted"
	case ledger.FreedByHostShutdown:
		return "host-rebooted", "%s was shut down"
	case ledger.FreedByGone:
		return "vm-stopped", "Stopped unexpectedly on %s"
	case ledger.FreedByFailure:
		return "vm-stopped", "A snapshot revert or a restart by hand failed on %s"
	case ledger.FreedByRemediation:
		return "remediation", "Stopped on %s because it was hung or paused"
	case ledger.FreedByShutdown:
		return "maintenance", "Shut down for maintenance of %s"
	case ledger.FreedByHeartbeat, ledger.FreedByStop:
		return "host-failed", "Stopped because %s lost its network or storage"
	case ledger.FreedByProof, ledger.FreedByFence, ledger.FreedByOperator, ledger.FreedByRefusal:
	}
	return "host-failed", "%s failed"
}
