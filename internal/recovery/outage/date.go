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
	// maxGap is the longest gap between a VM's last sign of life and the first sign of its failure for which the
	// outage counts from the sign of life. In a longer gap the VM may have run unobserved. The outage then counts from
	// the sign of failure, and its length is only a lower bound.
	maxGap = 6 * time.Second
	// startUp is how long a booting kernel may answer probes before a heartbeat shows that it is a new boot.
	startUp = 30 * time.Second
	// reviseFor is how long an outage's times may still be corrected, because a host reports its last-alive stamp only
	// after it has booted.
	reviseFor = 20 * time.Minute
)

// CorrectStartTimes returns the commands that move the start of recent outages to the VMs' last signs of life.
func CorrectStartTimes(s *ledger.State, seen *lastalive.Tracker, now time.Time) (cmds []ledger.Command) {
	open := func(o ledger.Outage) bool { return !o.Dated && now.Sub(o.Noticed) < reviseFor }
	for _, vm := range vmsWith(s, open) {
		var earliest time.Time
		for _, o := range vm.Outages {
			if open(o) {
				from, dated := start(s, seen, vm.ID, o, earliest)
				dated = dated && !listedWithoutRunning(vm, o, from) && !seen.HadNotRunYet(o.Host, o.Boot, vm.ID, from)
				from = earlier(later(earliest, earlier(from, o.Noticed)), o.Until)
				if dated || o.From.Sub(from).Abs() > time.Second {
					cmds = append(cmds, ledger.UpdateOutage{VM: vm.ID, Noticed: o.Noticed, From: from, Dated: dated, Due: o.Due})
				}
			}
			earliest = o.Until
		}
	}
	return cmds
}

// listedWithoutRunning reports whether a VM's last listing may show a process in which the guest did not run: one that
// was paused for a migration, or that of a start which then failed.
func listedWithoutRunning(vm *ledger.VM, o ledger.Outage, listed time.Time) bool {
	switch {
	case o.Migrating, o.Cause == ledger.FreedByFailure:
		return true
	case vm.Migration == nil:
		return false
	}
	// A migration can end between the listing and the record of the outage. The ledger keeps only the latest
	// migration, so one that began after the listing may have replaced it.
	return vm.OpenMigration() != nil || !vm.Migration.EndedAt.Before(listed)
}

// CorrectEndTimes returns the commands that move the end of outages back to when the new host saw the VM run.
// The ledger ends an outage when it records the start, which is late if the master could not commit for a while.
func CorrectEndTimes(s *ledger.State, seen *lastalive.Tracker, now time.Time) (cmds []ledger.Command) {
	recent := func(o ledger.Outage) bool { return o.Boot != "" && now.Sub(o.Until) < reviseFor }
	for _, vm := range vmsWith(s, recent) {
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

// start returns when a VM's outage began. If dated is true, from is the VM's last sign of life. Otherwise the
// beginning is unknown, and from is the earliest time at which the VM is known to have been down.
// The VM's previous outage ended at earliest.
func start(s *ledger.State, seen *lastalive.Tracker, vm haven.VMID, o ledger.Outage, earliest time.Time) (from time.Time, dated bool) {
	boot, _ := seen.BootEndPeriod(o.Host, o.Boot)
	failed, down := o.Noticed, earlier(o.From, boot.FirstMissing)
	var stamp lastalive.Stamp
	if o.CausedByHost() {
		upTo := o.Noticed
		if !boot.FirstMissing.IsZero() {
			upTo = earlier(upTo, later(boot.FirstMissing.Add(-startUp), boot.LastSeen.Add(maxGap)))
		}
		stamp = finalStamp(s, seen, ledger.HostBoot{Host: o.Host, Boot: o.Boot})
		failed = earlier(earlier(s.SilentSince(o, upTo), boot.FirstMissing), stamp.At)
		failed = earlier(failed, idleSince(s, seen, o))
		failed = later(failed, earlier(boot.LastSeen, o.Noticed))
		if countsFromAnnouncement(s, o, earliest) {
			down = earlier(o.Noticed, boot.FirstMissing)
		}
	}
	p := seen.VMStopPeriod(o.Host, o.Boot, vm, failed.Add(-maxGap))
	switch missed := missedShutdown(s, seen, o); {
	case p.LastSeen.After(o.Noticed): // It has been started there again, or the host has returned with an old list.
	case stamp.At.After(o.Noticed) && slices.Contains(stamp.VMs, vm): // The same, recorded by the host itself.
	case stamp.Complete && stamp.At.After(p.LastSeen) && slices.Contains(stamp.VMs, vm):
		return stamp.At, true
	case !missed.IsZero() && p.FirstMissing.IsZero() && stamp.Boot == "":
		down = earlier(missed, boot.FirstMissing)
	case !p.LastSeen.IsZero() && (p.FirstMissing.IsZero() || p.FirstMissing.Sub(p.LastSeen) <= maxGap):
		return p.LastSeen, true
	case p.LastSeen.After(down): // It ran on after its host announced a shutdown.
		down = p.FirstMissing
	case !p.FirstMissing.IsZero():
		down = earlier(down, p.FirstMissing)
	case stamp.Boot != "":
		down = earlier(down, stamp.At.Add(lastalive.Interval))
	}
	return down, false
}

// countsFromAnnouncement reports whether an outage begins no later than the announcement of its host's shutdown, or
// than a restart of the VM during that shutdown. Neither shows that the VM was down: it may have run on for minutes.
func countsFromAnnouncement(s *ledger.State, o ledger.Outage, restarted time.Time) bool {
	announced := shutdownAnnouncedAt(s, o)
	if announced.IsZero() || announced.After(o.Noticed) {
		return false
	}
	return !o.From.After(later(announced, restarted))
}

// missedShutdown handles a host that announced its shutdown, if this agent did not see the shutdown end. It
// returns a time by which the host was down, or zero in all other cases. No verdict marks the end of a shutdown,
// so the VMs may have run for long after this agent last saw them.
func missedShutdown(s *ledger.State, seen *lastalive.Tracker, o ledger.Outage) time.Time {
	if !o.CausedByHost() || shutdownAnnouncedAt(s, o).IsZero() {
		return time.Time{}
	}
	return seen.UndatedHeartbeatFoundAt(o.Host, o.Boot)
}

// shutdownAnnouncedAt returns when the host of an outage last got the verdict shutdown in that boot, or else zero.
func shutdownAnnouncedAt(s *ledger.State, o ledger.Outage) time.Time {
	for _, d := range slices.Backward(s.Decisions) {
		if d.Host == o.Host && d.Boot == o.Boot && d.To == haven.VerdictShutdown {
			return d.At
		}
	}
	return time.Time{}
}

// idleSince returns when a host got the verdict unreachable, if no write was seen after that, or else zero.
// That verdict may rest on a host's last writes before it died, and lasts until its disks count as idle.
func idleSince(s *ledger.State, seen *lastalive.Tracker, o ledger.Outage) time.Time {
	wrote := seen.LastWrite(o.Host, o.Boot)
	for _, d := range slices.Backward(s.Decisions) {
		if d.Host != o.Host || d.Boot != o.Boot || d.At.After(o.Noticed) {
			continue
		}
		if d.To.Actionable() || d.To == haven.VerdictSuspect {
			continue // These verdicts belong to the failure itself. The one before them counts.
		}
		if d.To == haven.VerdictUnreachable && !wrote.IsZero() && !wrote.After(d.At) {
			return d.At
		}
		break
	}
	return time.Time{}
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
func vmsWith(s *ledger.State, match func(ledger.Outage) bool) (all []*ledger.VM) {
	for _, vm := range s.VMs {
		if slices.ContainsFunc(vm.Outages, match) {
			all = append(all, vm)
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
