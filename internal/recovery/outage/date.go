// Package outage maintains the record of failures. It determines when the outages of VMs began and ended,
// recognises an outage of the whole cluster, and decides when to send the two messages about each failure. It has
// no clock and does no I/O.
package outage

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

const (
	// startUp is how long a booting kernel may answer probes before a heartbeat shows that it is a new boot.
	startUp = 30 * time.Second
	// reviseFor is how long after its end an outage's times may still be corrected, because a host reports its
	// last-alive stamp only after it has booted.
	reviseFor = 20 * time.Minute
)

// Evidence is what a master knows about the beginnings of outages, beside the ledger.
type Evidence struct {
	Seen *lastalive.Tracker
	// MasterSince is when this agent became the master. It has had the hosts' reports only since then.
	MasterSince time.Time
	// ClusterSince is when the cluster last had a master again after a time without one. It is zero if unknown.
	ClusterSince time.Time
}

// CorrectStartTimes returns the commands that bring the two beginnings of recent outages closer together.
func CorrectStartTimes(s *ledger.State, e Evidence, now time.Time) (cmds []ledger.Command) {
	recent := func(o ledger.Outage) bool {
		return o.Boot != "" && !o.Dated && (o.Lasts() || now.Sub(o.Until) < reviseFor)
	}
	for _, vm := range vmsWith(recent, s.VMs, s.Recorded) {
		var previousEnd time.Time
		for _, o := range vm.Outages {
			// An unprotected VM may stay off for weeks, and later failures say nothing about its outage.
			leftOff := vm.Unprotected && o.Lasts() && now.Sub(o.Noticed) >= reviseFor
			if recent(o) && !leftOff {
				if c, changes := correction(s, e, vm.ID, o, previousEnd); changes {
					cmds = append(cmds, c)
				}
			}
			previousEnd = o.Until
		}
	}
	return cmds
}

// correction returns the update of an outage, and whether that is worth a commit.
func correction(s *ledger.State, e Evidence, vm haven.VMID, o ledger.Outage, previousEnd time.Time) (ledger.UpdateOutage, bool) {
	c := ledger.UpdateOutage{VM: vm, Noticed: o.Noticed, Due: o.Due}
	moved := func(was, is time.Time) bool { return was.Sub(is).Abs() > time.Second }
	if s.Level >= ledger.OutageRangeLevel {
		next := e.date(s, vm, o, previousEnd)
		c.LastRan, c.From = next.LastRan, next.From
		c.NoMaster = next.NoMaster
		return c, moved(o.LastRan, next.LastRan) || moved(o.From, next.From) || next.NoMaster != o.NoMaster
	}
	// The ledger has room for one beginning, and its own guess may be too early.
	next := o
	next.From = earlier(o.Noticed, o.Until)
	next = e.date(s, vm, next, previousEnd)
	c.From = next.From
	if next.From.Sub(next.LastRan) <= lastalive.Precision {
		c.From, c.Dated = next.LastRan, true
	}
	return c, c.Dated || moved(o.From, c.From)
}

// Presumed returns the outage of a VM that the ledger still has as running on a host that has fallen silent.
func Presumed(s *ledger.State, e Evidence, vm *ledger.VM, now time.Time) ledger.Outage {
	o := ledger.Outage{From: now, Noticed: now, Cause: ledger.FreedByProof, Host: vm.Owner, Boot: vm.OwnerBoot}
	if h := s.Hosts[vm.Owner]; h != nil {
		o.Incident = h.Incident
	}
	var previousEnd time.Time
	if n := len(vm.Outages); n > 0 {
		previousEnd = vm.Outages[n-1].Until
	}
	return e.date(s, vm.ID, o, previousEnd)
}

// date returns an outage with what the evidence adds. LastRan is the latest time at which the VM's host listed a
// process of it, and From the first sign of its end after that. Each only moves towards the other.
func (e Evidence) date(s *ledger.State, vm haven.VMID, o ledger.Outage, previousEnd time.Time) ledger.Outage {
	boot, stamp := e.Seen.BootEndPeriod(o.Host, o.Boot)
	current := later(e.MasterSince, boot.LastSeen.Add(-lastalive.Precision))
	listed := e.Seen.VMStopPeriod(o.Host, o.Boot, vm, current, o.Noticed)

	lastRan := later(o.LastRan, listed.LastSeen)
	if stamp.Complete && slices.Contains(stamp.VMs, vm) && !stamp.At.After(o.Noticed) {
		lastRan = later(lastRan, stamp.At)
	}
	ends := []time.Time{listed.FirstMissing}
	if o.CausedByHost() {
		b := ledger.HostBoot{Host: o.Host, Boot: o.Boot}
		ends = append(ends, boot.FirstMissing, e.SilentSince(s, b, s.Incidents[o.Incident], o.Noticed))
		if last := finalStamp(s, e.Seen, b); last.Boot != "" {
			ends = append(ends, last.At.Add(lastalive.Interval))
		}
	}
	for _, end := range ends {
		if !end.Before(later(lastRan, previousEnd)) {
			o.From = earlier(o.From, end)
		}
	}
	if !lastRan.IsZero() {
		o.LastRan = earlier(later(lastRan, previousEnd), o.From)
	}
	masterReturned := e.ClusterSince.After(o.Start()) && (o.Lasts() || o.Until.After(e.ClusterSince))
	o.NoMaster = o.NoMaster || masterReturned
	return o
}

// SilentSince returns since when a boot, which is known to be over at until, had been silent on every path. Its VMs count
// as down from then on. in is its incident, or nil.
//
// The master has watched the host during its term, and dates the silence by the last sign of life. A verdict may be
// later, or rest on a heartbeat that was read late. Only for the time before its term does it need the ledger.
func (e Evidence) SilentSince(s *ledger.State, b ledger.HostBoot, in *ledger.Incident, until time.Time) time.Time {
	silent := func(d ledger.Decision) bool { return d.To == haven.VerdictSuspect || d.To.Actionable() }
	boot, _ := e.Seen.BootEndPeriod(b.Host, b.Boot)
	watchedSince := until // It has never seen the boot, or has forgotten it.
	if !boot.LastSeen.IsZero() {
		watchedSince = earlier(until, e.MasterSince)
	}
	since := cmp.Or(s.SilentSince(b, in, watchedSince, silent), watchedSince)
	if !boot.FirstMissing.IsZero() { // Later answers may be those of its next boot.
		until = earlier(until, later(boot.FirstMissing.Add(-startUp), boot.LastSeen.Add(lastalive.Precision)))
	}
	return later(since, later(boot.LastSeen, e.Seen.LastActivity(b.Host, b.Boot, until)))
}

// CorrectEndTimes returns the commands that move the end of outages back to when the new host saw the VM run.
// The ledger ends an outage when it records the start, which is late if the master could not commit for a while.
func CorrectEndTimes(s *ledger.State, seen *lastalive.Tracker, now time.Time) (cmds []ledger.Command) {
	recent := func(o ledger.Outage) bool { return o.Boot != "" && now.Sub(o.Until) < reviseFor }
	for _, vm := range vmsWith(recent, s.VMs) {
		o, order := vm.Outages[len(vm.Outages)-1], vm.Order
		endedByOrder := order != nil && order.Status == haven.OrderStarted && o.Until.Equal(order.ReportedAt)
		if !recent(o) || !endedByOrder {
			continue
		}
		since := seen.RunningSince(order.Target, order.TargetBoot, vm.ID)
		if since.After(later(order.CommittedAt, o.From)) && o.Until.Sub(since) > time.Second {
			cmds = append(cmds, ledger.UpdateOutage{VM: vm.ID, Noticed: o.Noticed, Until: since, Due: o.Due})
		}
	}
	return cmds
}

// finalStamp returns the last-alive stamp of a boot: the host's own last record of the time and of its running
// VMs. It returns the zero Stamp if the host is known to have kept running after that record.
func finalStamp(s *ledger.State, seen *lastalive.Tracker, b ledger.HostBoot) lastalive.Stamp {
	boot, stamp := seen.BootEndPeriod(b.Host, b.Boot)
	ranOn := func(d ledger.Decision) bool {
		if d.Host != b.Host || d.Boot != b.Boot {
			return false
		}
		after := d.At.Sub(stamp.At)
		agentless := d.To == haven.VerdictAgentDown || d.To == haven.VerdictStopped || d.To == haven.VerdictUnreachable
		return agentless && after > 0 && after < startUp
	}
	if stamp.Boot == "" || boot.LastSeen.Sub(stamp.At) > lastalive.Interval+2*time.Second || slices.ContainsFunc(s.Decisions, ranOn) {
		return lastalive.Stamp{}
	}
	return stamp
}

// vmsWith returns the VMs that have a matching outage, sorted by name.
func vmsWith(match func(ledger.Outage) bool, records ...map[haven.VMID]*ledger.VM) (all []*ledger.VM) {
	for _, vms := range records {
		for _, vm := range vms {
			if slices.ContainsFunc(vm.Outages, match) {
				all = append(all, vm)
			}
		}
	}
	slices.SortFunc(all, func(a, b *ledger.VM) int { return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return all
}

// earlier returns the earlier of two times, or a if b is unknown.
func earlier(a, b time.Time) time.Time {
	if b.IsZero() || a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
