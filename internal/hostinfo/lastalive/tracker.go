package lastalive

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Source is a path on which a host lists its running VMs. Each has its own delay, so their lists are
// not compared with each other.
type Source int

// The sources.
const (
	Report Source = iota
	AgentHeartbeat
	HelperHeartbeat
	sourceCount
)

// Limits of what a Tracker remembers.
const (
	maxHosts   = 2048
	maxBoots   = 4
	maxStopped = 1024
	keepFor    = time.Hour
)

// backlogTime is how long delayed reports may go on arriving after a silence has ended.
const backlogTime = time.Second

// Period is the time in which a VM stopped. LastSeen is when it was last listed, and FirstMissing when it was first
// missing. Each is zero if unknown.
type Period struct{ LastSeen, FirstMissing time.Time }

type vmList struct {
	at      time.Time // of the last list
	vms     []haven.VMID
	stopped map[haven.VMID]Period
	resumed time.Time // when the lists last resumed after a silence
}

// activity is when a host answered probes or its VMs wrote to their disks: the latest stretch without a gap, and the
// end of the one before.
type activity struct{ first, last, before time.Time }

type boot struct {
	id          haven.BootID
	first, last time.Time
	lists       [sourceCount]vmList
	stamp       Stamp
	activity    activity
	running     map[haven.VMID]time.Time // since when the reports have shown each VM as running
}

// Tracker remembers when this agent last saw each boot and VM. All times are by its clock. The zero value is
// ready for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	hosts map[haven.HostID][]*boot
}

// find returns the record of a boot, or nil.
func (t *Tracker) find(host haven.HostID, id haven.BootID) *boot {
	for _, b := range t.hosts[host] {
		if b.id == id {
			return b
		}
	}
	return nil
}

// add returns the record of a boot, which it may have to create. The boot was seen at the given time, unless that is zero.
func (t *Tracker) add(host haven.HostID, id haven.BootID, at time.Time) *boot {
	b := t.find(host, id)
	if b == nil {
		if t.hosts == nil || len(t.hosts) > maxHosts {
			t.hosts = map[haven.HostID][]*boot{}
		}
		b = &boot{id: id}
		all := t.hosts[host]
		t.hosts[host] = append(all[max(0, len(all)-maxBoots+1):], b)
	}
	b.first = cmp.Or(b.first, at)
	if at.After(b.last) {
		b.last = at
	}
	return b
}

// Observe records a sign of life.
func (t *Tracker) Observe(host haven.HostID, from Source, s Stamp) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.add(host, s.Boot, s.At).lists[from]
	if !s.Complete || !s.At.After(l.at) {
		return
	}
	if !l.at.IsZero() && s.At.Sub(l.at) > Interval {
		if !l.resumed.After(l.at) {
			l.resumed = s.At
		}
		// A report is dated by its arrival. The first ones after a silence may have been sent when that began, and
		// retransmitted since, so their lists have no known time.
		if from == Report && s.At.Sub(l.resumed) < backlogTime {
			return
		}
		// A VM that had stopped before the silence may have run again in it.
		clear(l.stopped)
	}
	if !slices.Equal(l.vms, s.VMs) {
		if l.stopped == nil || len(l.stopped) > maxStopped {
			l.stopped = map[haven.VMID]Period{}
		}
		maps.DeleteFunc(l.stopped, func(_ haven.VMID, p Period) bool { return s.At.Sub(p.FirstMissing) > keepFor })
		for _, id := range l.vms {
			l.stopped[id] = Period{l.at, s.At}
		}
		for _, id := range s.VMs {
			delete(l.stopped, id)
		}
		l.vms = slices.Clone(s.VMs)
	}
	l.at = s.At
}

// ObserveStarts records which VMs of a reported inventory have finished their start. A sign of life says
// less: libvirt lists a VM, paused and with a QEMU process, from the moment that it begins to start it.
func (t *Tracker) ObserveStarts(host haven.HostID, id haven.BootID, inv *haven.Inventory, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !inv.Complete {
		return
	}
	b, running := t.add(host, id, at), map[haven.VMID]time.Time{}
	for _, vm := range inv.VMs {
		if vm.State == haven.VMRunning {
			running[vm.ID] = cmp.Or(b.running[vm.ID], at)
		}
	}
	b.running = running
}

// BackdateStart records that a VM which the last inventory showed as running has run since the given time.
func (t *Tracker) BackdateStart(host haven.HostID, id haven.BootID, vm haven.VMID, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.find(host, id); b != nil && since.Before(b.running[vm]) {
		b.running[vm] = since
	}
}

// ObserveActivity records a sign of life that does not say which boot it came from, such as the answer to a probe.
func (t *Tracker) ObserveActivity(host haven.HostID, id haven.BootID, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := &t.add(host, id, time.Time{}).activity
	if !at.After(a.last) {
		return
	}
	if at.Sub(a.last) > Interval {
		a.first, a.before = at, a.last
	}
	a.last = at
}

// LastActivity returns the latest time that ObserveActivity has recorded for a boot, or zero. It leaves out a last
// stretch that began after until.
func (t *Tracker) LastActivity(host haven.HostID, id haven.BootID, until time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.find(host, id)
	switch {
	case b == nil:
		return time.Time{}
	case b.activity.first.After(until):
		return b.activity.before
	}
	return b.activity.last
}

// AddStamp records the stamp that a host found after a reboot.
func (t *Tracker) AddStamp(host haven.HostID, s Stamp) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.find(host, s.Boot); b == nil || b.stamp.Boot == "" {
		t.add(host, s.Boot, s.At).stamp = s
	}
}

// BootEndPeriod returns when a boot was last seen, when a later one was first seen, and its stamp.
func (t *Tracker) BootEndPeriod(host haven.HostID, id haven.BootID) (p Period, s Stamp) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.find(host, id)
	if b == nil || b.last.IsZero() {
		return p, s
	}
	p.LastSeen = b.last
	for _, next := range t.hosts[host] {
		if next.first.After(b.last) && (p.FirstMissing.IsZero() || next.first.Before(p.FirstMissing)) {
			p.FirstMissing = next.first
		}
	}
	return p, b.stamp
}

// RunningSince returns since when a VM has run according to the reports of a boot, or zero if the last one does not
// show it as running.
func (t *Tracker) RunningSince(host haven.HostID, id haven.BootID, vm haven.VMID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.find(host, id); b != nil {
		return b.running[vm]
	}
	return time.Time{}
}

// VMStopPeriod returns the latest time, up to until, at which any source listed a VM in a boot, and the first time
// after that at which one missed it. A source whose latest list is older than since cannot have missed it, because
// the VM may have run again later.
func (t *Tracker) VMStopPeriod(host haven.HostID, id haven.BootID, vm haven.VMID, since, until time.Time) (stop Period) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.find(host, id)
	if b == nil {
		return stop
	}
	var missed []time.Time
	for i := range b.lists {
		l := &b.lists[i]
		if b.last.Sub(l.at) > keepFor { // It says nothing about the end of the boot.
			continue
		}
		p := l.stopped[vm]
		if slices.Contains(l.vms, vm) {
			p.LastSeen = l.at
		}
		if p.LastSeen.After(stop.LastSeen) && !p.LastSeen.After(until) {
			stop.LastSeen = p.LastSeen
		}
		if !p.FirstMissing.IsZero() && !l.at.Before(since) {
			missed = append(missed, p.FirstMissing)
		}
	}
	missed = slices.DeleteFunc(missed, stop.LastSeen.After)
	if len(missed) > 0 {
		stop.FirstMissing = slices.MinFunc(missed, time.Time.Compare)
	}
	return stop
}
