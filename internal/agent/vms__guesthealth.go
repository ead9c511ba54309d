package agent

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Bounds of looking after guests.
const (
	pulseTry    = 8 * time.Second // one look; libvirtd is told to wait 5 s for an agent
	pulseLooks  = 6               // at each guest, in the time for which it must be silent
	pulseMisses = 3               // an agent was silent that often, or it does not count
	// pulseGap is how far apart two looks may be, or more when the silence is longer.
	// Each guest that hangs holds up the others by seconds.
	pulseGap = time.Minute
)

// pulse is what is known of one guest.
type pulse struct {
	since    time.Time // the VM runs
	looked   time.Time // when the latest look began
	heard    time.Time // when it ended
	answered bool      // the guest agent has, since then
	misses   int       // looks without a break to which it was there and silent
	silent   time.Time // since the first of them
	activity uint64
	still    time.Time // since when it has not grown; zero: it has, or nobody can tell
}

// look is what one look at a guest showed.
type look struct {
	answers  haven.Tri
	activity uint64
	known    bool // activity could be read
}

// take takes in a look. What cannot be told is no silence, and what nobody looked at
// for long was not silent (P5).
func (p *pulse) take(l look, at time.Time, silence time.Duration) {
	if at.Sub(p.heard) > max(silence, pulseGap) {
		p.misses, p.still = 0, time.Time{}
	}
	p.heard = at
	switch {
	case !l.known:
		p.still = time.Time{}
	case p.still.IsZero() || l.activity != p.activity:
		p.still, p.activity = at, l.activity
	}
	switch {
	case l.answers == haven.Yes:
		p.answered, p.misses = true, 0
	case l.answers != haven.No || !p.answered:
		p.misses = 0
	default:
		if p.misses == 0 {
			p.silent = at
		}
		p.misses++
	}
}

// hangs says whether the guest does: its agent answered and went silent, and for
// twice that time nothing was asked of its disks and networks (P4).
func (p *pulse) hangs(now time.Time, silence time.Duration) bool {
	return p.misses >= pulseMisses && !p.still.IsZero() && now.Sub(p.heard) <= max(silence, pulseGap) &&
		p.heard.Sub(p.silent) >= silence && p.heard.Sub(p.still) >= 2*silence && p.heard.Sub(p.since) >= 2*silence
}

// pulses are those of the guests that this host looks after.
type pulses struct {
	silence time.Duration

	mu  sync.Mutex
	all map[haven.VMID]*pulse
}

func newPulses(silence time.Duration) *pulses {
	return &pulses{silence: silence, all: map[haven.VMID]*pulse{}}
}

// due lists the guests to be looked at now, those first that were longest ago. What
// was known of a VM before it was started anew is lost.
func (p *pulses) due(now time.Time, wanted []haven.VMID, running func(haven.VMID) time.Time) (due []haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range wanted {
		since, is := running(id), p.all[id]
		if is == nil || !is.since.Equal(since) {
			p.all[id] = &pulse{since: since}
		}
	}
	maps.DeleteFunc(p.all, func(id haven.VMID, is *pulse) bool { return is.since.IsZero() || !slices.Contains(wanted, id) })
	for id, is := range p.all {
		if now.Sub(is.looked) >= p.silence/pulseLooks {
			due = append(due, id)
		}
	}
	slices.SortFunc(due, func(a, b haven.VMID) int {
		return cmp.Or(p.all[a].looked.Compare(p.all[b].looked), cmp.Compare(a, b))
	})
	return due
}

// take takes in a look at a guest, unless it was forgotten since. It says whether its
// agent answered for the first time.
func (p *pulses) take(id haven.VMID, l look, begun, ended time.Time) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	is := p.all[id]
	if is == nil {
		return false
	}
	first = !is.answered && l.answers == haven.Yes
	is.looked = begun
	is.take(l, ended, p.silence)
	return first
}

// hung lists the VMs that still run since they were looked at, and whose guests hang.
func (p *pulses) hung(now time.Time, running func(haven.VMID) time.Time) (all []haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, is := range p.all {
		if is.hangs(now, p.silence) && is.since.Equal(running(id)) {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// forget makes a guest prove anew that it has an agent, as after a reset.
func (p *pulses) forget(id haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, id)
}

// guestHangs says whether this host takes a VM's guest for hung now.
func (hl *vmsHealth) guestHangs(id haven.VMID) bool {
	return slices.Contains(hl.pulses.hung(time.Now(), hl.d.Inventory.runningSince), id)
}

// pulseLoop looks after the guests for which the master asks. One is asked at a time:
// a hung one keeps a connection to the VM manager for seconds (P8).
func (hl *vmsHealth) pulseLoop(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, id := range hl.pulses.due(time.Now(), hl.lookedAfter(), hl.d.Inventory.runningSince) {
			before, begun := hl.guestHangs(id), time.Now()
			l, err := hl.lookAt(ctx, id)
			if ctx.Err() != nil {
				return
			}
			if hl.pulses.take(id, l, begun, time.Now()) {
				hl.d.Log.Info("a guest agent answers: should its guest hang, that will be seen", "vm", id)
			}
			if hangs := hl.guestHangs(id); hangs != before {
				hl.d.Log.Warn("whether a guest hangs has changed", "vm", id, "hangs", hangs, "error", err)
				hl.d.ReportSoon()
			}
		}
	}
}

// lookedAfter are the VMs of this host whose policies say what to do when they hang.
func (hl *vmsHealth) lookedAfter() (all []haven.VMID) {
	if told := hl.toDefinitions.protectedVMs(); told != nil {
		for _, vm := range *told {
			if vm.Here && vm.Heartbeat {
				all = append(all, vm.VM)
			}
		}
	}
	return all
}

func (hl *vmsHealth) lookAt(ctx context.Context, id haven.VMID) (l look, err error) {
	ctx, cancel := context.WithTimeout(ctx, pulseTry)
	defer cancel()
	if l.activity, err = hl.d.Guests.Activity(ctx, id); err != nil {
		return l, err
	}
	l.known = true
	l.answers, err = hl.d.Guests.Heartbeat(ctx, id)
	return l, err
}
