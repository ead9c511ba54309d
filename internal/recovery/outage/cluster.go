package outage

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// RecogniseDelay is how long Recognise waits after the cluster has started, so that hosts that never went down can report.
	RecogniseDelay = 5 * time.Second
	// recogniseFor is how long after that start an outage is looked for.
	recogniseFor = time.Minute
)

// Recognise returns a record and true if the whole cluster was down until the time started, and the ledger does
// not have that outage yet. The cluster counts as having been down if at least one hypervisor has rebooted, and
// none has been seen to continue in its old boot.
func Recognise(s *ledger.State, seen *lastalive.Tracker, self haven.HostID, started, now time.Time) (ledger.ClusterOutage, bool) {
	if age := now.Sub(started); age < RecogniseDelay || age > recogniseFor {
		return ledger.ClusterOutage{}, false
	}
	if d := s.Shutdown; d.Active() || (d != nil && d.Since.After(started.Add(-RecogniseDelay))) {
		return ledger.ClusterOutage{}, false // It was planned.
	}
	o := ledger.ClusterOutage{ID: haven.IncidentID(started.UTC().Format("0102-150405") + "-all-hosts"), BackAt: started, By: self, Due: ledger.DueBoth}
	news, before := false, started.Add(-RecogniseDelay) // The first host registers just before the start is noted.
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		b, rebooted := ledger.HostBoot{Host: id, Boot: h.Boot}, h.RebootedAt.After(before) && len(h.PastBoots) > 0
		if rebooted {
			b.Boot = h.PastBoots[len(h.PastBoots)-1]
		}
		wasOff := func(p *haven.Proof) bool { return p != nil && p.Boot == b.Boot && p.At.Before(before) }
		if h.Role == haven.RoleWitness || wasOff(h.Proof) || wasOff(h.ShutdownProof) {
			continue
		}
		boot, _ := seen.BootEndPeriod(id, b.Boot)
		if boot.LastSeen.After(started) {
			return ledger.ClusterOutage{}, false
		}
		if finalStamp(s, seen, b).Boot != "" {
			o.From = later(o.From, boot.LastSeen)
		}
		o.Boots = append(o.Boots, b)
		news = news || (rebooted && Covering(s, b, h.RebootedAt) == nil)
	}
	return o, news && s.ClusterOutage(o.ID) == nil
}

// includes reports whether the failure of boot b, noticed at the given time, is part of the cluster outage o.
func includes(o *ledger.ClusterOutage, b ledger.HostBoot, at time.Time) bool {
	tooEarly := at.Before(o.BackAt.Add(-RecogniseDelay))
	tooLate := !o.ClosedAt.IsZero() && at.After(o.ClosedAt)
	if tooEarly || tooLate {
		return false
	}
	i, found := slices.BinarySearchFunc(o.Boots, b, func(x, y ledger.HostBoot) int { return cmp.Compare(x.Host, y.Host) })
	return found && o.Boots[i] == b
}

// Covering returns the cluster outage that includes the failure of boot b, noticed at the given time, or nil.
func Covering(s *ledger.State, b ledger.HostBoot, at time.Time) *ledger.ClusterOutage {
	for i := range s.ClusterOutages {
		if o := &s.ClusterOutages[i]; includes(o, b, at) {
			return o
		}
	}
	return nil
}

// coverBegins is how long after the cluster's return a new incident is still taken for part of its outage.
const coverBegins = 10 * time.Minute

// CameBackAround reports whether the cluster was coming back from an outage at the given time.
func CameBackAround(s *ledger.State, at time.Time) bool {
	return slices.ContainsFunc(s.ClusterOutages, func(o ledger.ClusterOutage) bool {
		soonAfter := !at.Before(o.BackAt.Add(-RecogniseDelay)) && at.Sub(o.BackAt) < coverBegins
		return soonAfter && (o.ClosedAt.IsZero() || !at.After(o.ClosedAt))
	})
}

// Cause returns the outage of the whole cluster that a VM's outage is part of, or nil.
func Cause(s *ledger.State, o ledger.Outage) *ledger.ClusterOutage {
	if !o.CausedByHost() {
		return nil
	}
	return Covering(s, ledger.HostBoot{Host: o.Host, Boot: o.Boot}, o.Noticed)
}

// Affected is a VM with one of its outages.
type Affected struct {
	VM *ledger.VM
	ledger.Outage
}

// waits reports whether the VM is still down, and Haven is to start it.
func (a Affected) waits(s *ledger.State) bool {
	return a.Lasts() && a.VM.Desired == ledger.DesiredRunning && s.PolicyOf(a.VM).Priority != haven.PriorityOff
}

// affected returns the matching outages of protected VMs.
func affected(s *ledger.State, match func(ledger.Outage) bool) (all []Affected) {
	for _, vm := range vmsWith(match, s.VMs) {
		for _, o := range vm.Outages {
			if match(o) && !vm.Unprotected {
				all = append(all, Affected{vm, o})
			}
		}
	}
	return all
}

// VMs returns the VMs that an outage of the whole cluster took down, and those that are still assigned to
// a host that has neither returned nor is confirmed off.
func VMs(s *ledger.State, c *ledger.ClusterOutage) (down []Affected, unproved []*ledger.VM) {
	if c.ClosedAt.IsZero() {
		for _, vm := range s.VMs {
			if vm.RunsOrStarts() && !vm.Unprotected && includes(c, ledger.HostBoot{Host: vm.Owner, Boot: vm.OwnerBoot}, c.BackAt) {
				unproved = append(unproved, vm)
			}
		}
	}
	return affected(s, func(o ledger.Outage) bool { return Cause(s, o) == c }), unproved
}

// RestartedAfter returns the VMs that were still down from an earlier failure of their host when the
// whole cluster went down, and that restarted after it came back.
func RestartedAfter(s *ledger.State, c *ledger.ClusterOutage) []Affected {
	return affected(s, func(o ledger.Outage) bool {
		downAtReturn := o.Noticed.Before(c.BackAt) && o.Until.After(c.BackAt)
		return o.CausedByHost() && downAtReturn && Cause(s, o) != c
	})
}

// Missing returns the hosts of an outage that have not registered a new boot.
func Missing(s *ledger.State, c *ledger.ClusterOutage) (hosts []haven.HostID) {
	for _, b := range c.Boots {
		if h := s.Hosts[b.Host]; h != nil && h.Boot == b.Boot {
			hosts = append(hosts, b.Host)
		}
	}
	return hosts
}

// Close returns the commands that close the outages of the whole cluster for which no VM waits.
func Close(s *ledger.State, seen *lastalive.Tracker, now time.Time) (cmds []ledger.Command) {
	for i := range s.ClusterOutages {
		c := &s.ClusterOutages[i]
		if !c.ClosedAt.IsZero() {
			continue
		}
		silent := func(vm *ledger.VM) bool {
			boot, _ := seen.BootEndPeriod(vm.Owner, vm.OwnerBoot)
			return !boot.LastSeen.After(c.BackAt)
		}
		down, unproved := VMs(s, c)
		if !anyWaits(s, down) && !slices.ContainsFunc(unproved, silent) {
			cmds = append(cmds, ledger.RecordClusterOutage{Outage: ledger.ClusterOutage{ID: c.ID, ClosedAt: now}})
		}
	}
	return cmds
}

func anyWaits(s *ledger.State, all []Affected) bool {
	return slices.ContainsFunc(all, func(a Affected) bool { return a.waits(s) })
}
