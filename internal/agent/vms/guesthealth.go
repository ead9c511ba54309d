package vms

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

// GuestState is what is known of one guest.
type GuestState struct {
	Since    time.Time // the VM runs
	looked   time.Time // when the latest look began
	heard    time.Time // when it ended
	answered bool      // the guest agent has, since then
	misses   int       // looks without a break to which it was there and silent
	silent   time.Time // since the first of them
	activity uint64
	still    time.Time // since when it has not grown; zero: it has, or nobody can tell
}

// Look is what one look at a guest showed.
type Look struct {
	Answers  haven.Tri
	Activity uint64
	Known    bool // activity could be read
}

// Take takes in a look. What cannot be told is no silence, and what nobody looked at
// for long was not silent (P5).
func (p *GuestState) Take(l Look, at time.Time, silence time.Duration) {
	if at.Sub(p.heard) > max(silence, pulseGap) {
		p.misses, p.still = 0, time.Time{}
	}
	p.heard = at
	switch {
	case !l.Known:
		p.still = time.Time{}
	case p.still.IsZero() || l.Activity != p.activity:
		p.still, p.activity = at, l.Activity
	}
	switch {
	case l.Answers == haven.Yes:
		p.answered, p.misses = true, 0
	case l.Answers != haven.No || !p.answered:
		p.misses = 0
	default:
		if p.misses == 0 {
			p.silent = at
		}
		p.misses++
	}
}

// Hangs says whether the guest does: its agent answered and went silent, and for
// twice that time nothing was asked of its disks and networks (P4).
func (p *GuestState) Hangs(now time.Time, silence time.Duration) bool {
	return p.misses >= pulseMisses && !p.still.IsZero() && now.Sub(p.heard) <= max(silence, pulseGap) &&
		p.heard.Sub(p.silent) >= silence && p.heard.Sub(p.still) >= 2*silence && p.heard.Sub(p.Since) >= 2*silence
}

// GuestChecks are those of the guests that this host looks after.
type GuestChecks struct {
	silence time.Duration

	mu  sync.Mutex
	all map[haven.VMID]*GuestState
}

func NewGuestChecks(silence time.Duration) *GuestChecks {
	return &GuestChecks{silence: silence, all: map[haven.VMID]*GuestState{}}
}

// due lists the guests to be looked at now, those first that were longest ago. What
// was known of a VM before it was started anew is lost.
func (p *GuestChecks) due(now time.Time, wanted []haven.VMID, running func(haven.VMID) time.Time) (due []haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range wanted {
		since, is := running(id), p.all[id]
		if is == nil || !is.Since.Equal(since) {
			p.all[id] = &GuestState{Since: since}
		}
	}
	maps.DeleteFunc(p.all, func(id haven.VMID, is *GuestState) bool { return is.Since.IsZero() || !slices.Contains(wanted, id) })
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
func (p *GuestChecks) take(id haven.VMID, l Look, begun, ended time.Time) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	is := p.all[id]
	if is == nil {
		return false
	}
	first = !is.answered && l.Answers == haven.Yes
	is.looked = begun
	is.Take(l, ended, p.silence)
	return first
}

// Hung lists the VMs that still run since they were looked at, and whose guests hang.
func (p *GuestChecks) Hung(now time.Time, running func(haven.VMID) time.Time) (all []haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, is := range p.all {
		if is.Hangs(now, p.silence) && is.Since.Equal(running(id)) {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// Forget makes a guest prove anew that it has an agent, as after a reset.
func (p *GuestChecks) Forget(id haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, id)
}

// guestHangs says whether this host takes a VM's guest for hung now.
func (hl *Health) guestHangs(id haven.VMID) bool {
	return slices.Contains(hl.Guests.Hung(time.Now(), hl.d.Inventory.RunningSince), id)
}

// RunGuestChecks looks after the guests for which the master asks. One is asked at a time:
// a hung one keeps a connection to the VM manager for seconds (P8).
func (hl *Health) RunGuestChecks(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, id := range hl.Guests.due(time.Now(), hl.lookedAfter(), hl.d.Inventory.RunningSince) {
			before, begun := hl.guestHangs(id), time.Now()
			l, err := hl.lookAt(ctx, id)
			if ctx.Err() != nil {
				return
			}
			if hl.Guests.take(id, l, begun, time.Now()) {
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
func (hl *Health) lookedAfter() (all []haven.VMID) {
	if told := hl.definitions.protectedVMs(); told != nil {
		for _, vm := range *told {
			if vm.Here && vm.Heartbeat {
				all = append(all, vm.VM)
			}
		}
	}
	return all
}

func (hl *Health) lookAt(ctx context.Context, id haven.VMID) (l Look, err error) {
	ctx, cancel := context.WithTimeout(ctx, pulseTry)
	defer cancel()
	if l.Activity, err = hl.d.Guests.Activity(ctx, id); err != nil {
		return l, err
	}
	l.Known = true
	l.Answers, err = hl.d.Guests.Heartbeat(ctx, id)
	return l, err
}
