package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// downtimeSlack is by how much a recorded time may miss the true one: the interval of a host's stamp, and
// the delay of its inventory.
const downtimeSlack = lastalive.Interval + 2*time.Second

// vmRun is a period in which a VM really ran. until is 0 while it lasts.
type vmRun struct {
	vm          haven.VMID
	host        haven.HostID
	boot        haven.BootID
	ordered     bool
	from, until time.Duration
}

// uptime is the truth against which recorded outages are checked.
type uptime struct {
	runs []vmRun
	// reporting has the periods in which each host could tell a working master about its VMs.
	reporting map[haven.HostID]periods
	// processes has the periods in which a host had a process of a VM, even a paused one. A pause is no outage.
	processes map[vmOnHost]periods
}

type vmOnHost struct {
	vm   haven.VMID
	host haven.HostID
}

// periods has the first and the last sample of each period in which something held, oldest first.
type periods [][2]time.Duration

// with returns the periods with one more sample.
func (p periods) with(now time.Duration) periods {
	if len(p) == 0 || now-p[len(p)-1][1] > sampleEvery {
		return append(p, [2]time.Duration{now, now})
	}
	p[len(p)-1][1] = now
	return p
}

func (u *uptime) follow(e Event) {
	kind := world.Kind(e.What)
	if kind != world.VMRuns && kind != world.VMEnds && kind != world.VMLeaves && kind != world.PowerOff {
		return
	}
	for i, r := range u.runs {
		if r.until == 0 && r.host == e.Host && (kind == world.PowerOff || r.vm == e.VM) {
			u.runs[i].until = e.At
		}
	}
	if kind == world.VMRuns {
		u.runs = append(u.runs, vmRun{vm: e.VM, host: e.Host, boot: e.Boot, ordered: e.Order.Name == string(world.ByOrder), from: e.At})
	}
}

// sample records what the hosts have, and which of them can report. On lossy links none surely can.
func (u *uptime) sample(hosts []*Host, all []hostSample, lossy bool, now time.Duration) {
	master := slices.IndexFunc(all, func(s hostSample) bool { return s.backed })
	if u.reporting == nil {
		u.reporting, u.processes = map[haven.HostID]periods{}, map[vmOnHost]periods{}
	}
	for i, s := range all {
		host := hosts[i].ID
		for _, vm := range s.vms {
			key := vmOnHost{vm, host}
			u.processes[key] = u.processes[key].with(now)
		}
		agentWorks := s.agent && !s.frozen && !s.libHung
		if agentWorks && !lossy && master >= 0 && s.talks[master] {
			u.reporting[host] = u.reporting[host].with(now)
		}
	}
}

// reported returns the longest time for which a host could report without a break, within a period.
func (u *uptime) reported(host haven.HostID, from, until time.Duration) (longest time.Duration) {
	for _, p := range u.reporting[host] {
		longest = max(longest, min(p[1], until)-max(p[0], from))
	}
	return longest
}

// lastRun returns the latest run of a VM on a host that began by a given time.
func (u *uptime) lastRun(vm haven.VMID, host haven.HostID, by time.Duration) (vmRun, bool) {
	for _, r := range slices.Backward(u.runs) {
		if r.vm == vm && r.host == host && r.from <= by {
			return r, true
		}
	}
	return vmRun{}, false
}

// ranUntil returns when a VM last ran on any host, up to a given time. A migration by hand may have moved it.
func (u *uptime) ranUntil(vm haven.VMID, by time.Duration) (last time.Duration) {
	for _, r := range u.runs {
		if r.vm == vm && r.from < by {
			last = max(last, min(cmp.Or(r.until, by), by))
		}
	}
	return last
}

// endedAt returns when a host last had a process of a VM, up to a given time.
func (u *uptime) endedAt(vm haven.VMID, host haven.HostID, by time.Duration) (last time.Duration) {
	if r, ok := u.lastRun(vm, host, by); ok {
		last = min(cmp.Or(r.until, by), by)
	}
	for _, p := range u.processes[vmOnHost{vm, host}] {
		if p[0] <= by {
			last = max(last, min(p[1], by))
		}
	}
	return last
}

// checkDowntime compares every recorded outage with what happened to its VM (P9).
func (c *Cluster) checkDowntime() {
	recorded := map[haven.VMID][]ledger.Outage{}
	c.Ledger(func(s *ledger.State) {
		for _, id := range slices.Concat(s.VMIDs(), s.RecordedIDs()) {
			recorded[id] = slices.Clone(s.RecordOf(id).Outages)
		}
	})
	k := c.check
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(recorded)) {
		var earliest time.Duration
		for _, o := range recorded[id] {
			if wrong := k.uptime.wrong(id, o, c.begun, earliest); wrong != "" {
				k.broken("P9", "the outage of %s on %s (%s) is said to begin between %s and %s, but %s",
					shortVM(id), o.Host, o.Cause, o.Start().Sub(c.begun), o.From.Sub(c.begun), wrong)
			}
			earliest = o.Until.Sub(c.begun)
		}
	}
}

// wrong says how an outage differs from the truth. The true beginning must lie between the two recorded ones. It is when
// the VM's process ended or its host went out of sight, and not before earliest, where the last outage ended.
func (u *uptime) wrong(vm haven.VMID, o ledger.Outage, zero time.Time, earliest time.Duration) string {
	lastRan, from := o.Start().Sub(zero), o.From.Sub(zero)
	noticed, until := o.Noticed.Sub(zero), o.Until.Sub(zero)
	if lastRan > from {
		return "these are in the wrong order"
	}
	if ended := u.endedAt(vm, o.Host, noticed); !o.StartUnknown() && lastRan > max(ended, earliest)+downtimeSlack {
		return fmt.Sprintf("the VM stopped at %s", ended)
	}
	if r, ok := u.lastRun(vm, o.Host, noticed); ok && r.boot == o.Boot {
		if stopped := min(cmp.Or(r.until, noticed), noticed); u.reported(o.Host, max(from, r.from), stopped) > downtimeSlack {
			return fmt.Sprintf("the VM ran in view of the master until %s", stopped)
		}
	}
	if r, ok := u.lastRun(vm, o.To, until); ok && r.ordered && r.from >= noticed && u.reported(o.To, r.from, min(cmp.Or(r.until, until), until)) > downtimeSlack {
		return fmt.Sprintf("it ends at %s although the VM ran from %s", until, r.from)
	}
	return ""
}

// stamps keeps an agent's last sign of life on its machine's disk.
type stamps struct{ l *processRun }

func (s stamps) Load() (lastalive.Stamp, error) {
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	return s.l.h.disk.stamp, nil
}

func (s stamps) Save(stamp lastalive.Stamp) error {
	if s.l.dead() || s.l.h.frozen() {
		return errGone
	}
	err := s.l.h.room()
	if err != nil {
		stamp = lastalive.Stamp{}
	}
	s.l.h.mu.Lock()
	defer s.l.h.mu.Unlock()
	s.l.h.disk.stamp = stamp
	return err
}
