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

// Limits of guest health checks.
const (
	checkTimeout     = 8 * time.Second // for one check; libvirtd waits 5 s for the guest agent
	checksPerSilence = 6               // checks of each guest in one silence period
	minMisses        = 3               // consecutive misses before a guest agent counts as silent
	// maxCheckGap is the longest gap between two checks that keeps the history valid, unless the
	// silence period is longer. Each hung guest delays the other checks by seconds.
	maxCheckGap = time.Minute
)

// guestState is the history of one guest's health checks.
type guestState struct {
	Since       time.Time // when the VM started
	checkBegan  time.Time // when the latest check began
	checkEnded  time.Time // when it ended
	answered    bool      // the guest agent has responded since the VM started
	misses      int       // consecutive checks in which it was connected but silent
	silentSince time.Time // when the first of those ended
	activity    uint64
	idleSince   time.Time // since when activity is unchanged; zero if unknown
}

// checkResult is the result of one health check.
type checkResult struct {
	AgentResponds haven.Tri
	Activity      uint64
	ActivityKnown bool // Activity is valid
}

// Record records a check. Neither an unknown result nor a long gap between checks counts as silence
// (P5).
func (p *guestState) Record(l checkResult, at time.Time, silence time.Duration) {
	if at.Sub(p.checkEnded) > max(silence, maxCheckGap) {
		p.misses, p.idleSince = 0, time.Time{}
	}
	p.checkEnded = at
	switch {
	case !l.ActivityKnown:
		p.idleSince = time.Time{}
	case p.idleSince.IsZero() || l.Activity != p.activity:
		p.idleSince, p.activity = at, l.Activity
	}
	switch {
	case l.AgentResponds == haven.Yes:
		p.answered, p.misses = true, 0
	case l.AgentResponds != haven.No || !p.answered:
		p.misses = 0
	default:
		if p.misses == 0 {
			p.silentSince = at
		}
		p.misses++
	}
}

// isHung reports whether the guest is hung: its agent responded once and has been silent for the
// silence period, and it had no disk or network activity for twice that time (P4).
func (p *guestState) isHung(now time.Time, silence time.Duration) bool {
	switch {
	case now.Sub(p.checkEnded) > max(silence, maxCheckGap): // The latest check is too old to show anything.
		return false
	case p.misses < minMisses, p.checkEnded.Sub(p.silentSince) < silence: // The agent has not been silent for long enough.
		return false
	case p.idleSince.IsZero(), p.checkEnded.Sub(p.idleSince) < 2*silence: // The guest's activity is unknown or recent.
		return false
	default: // A VM that has only just started is given the same time.
		return p.checkEnded.Sub(p.Since) >= 2*silence
	}
}

// GuestChecks tracks the health of the guests that this host monitors.
type GuestChecks struct {
	silence time.Duration

	mu  sync.Mutex
	all map[haven.VMID]*guestState
}

// newGuestChecks returns a tracker with the given silence period; see guestState.isHung.
func newGuestChecks(silence time.Duration) *GuestChecks {
	return &GuestChecks{silence: silence, all: map[haven.VMID]*guestState{}}
}

// due returns the guests to check now, least recently checked first. It resets the history of VMs
// that were restarted.
func (p *GuestChecks) due(now time.Time, wanted []haven.VMID, running func(haven.VMID) time.Time) (due []haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range wanted {
		since, is := running(id), p.all[id]
		if is == nil || !is.Since.Equal(since) {
			p.all[id] = &guestState{Since: since}
		}
	}
	maps.DeleteFunc(p.all, func(id haven.VMID, is *guestState) bool { return is.Since.IsZero() || !slices.Contains(wanted, id) })
	for id, is := range p.all {
		if now.Sub(is.checkBegan) >= p.silence/checksPerSilence {
			due = append(due, id)
		}
	}
	slices.SortFunc(due, func(a, b haven.VMID) int {
		return cmp.Or(p.all[a].checkBegan.Compare(p.all[b].checkBegan), cmp.Compare(a, b))
	})
	return due
}

// record stores the result of a check, unless the guest was forgotten meanwhile. It reports whether
// the guest agent responded for the first time.
func (p *GuestChecks) record(id haven.VMID, l checkResult, begun, ended time.Time) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	is := p.all[id]
	if is == nil {
		return false
	}
	first = !is.answered && l.AgentResponds == haven.Yes
	is.checkBegan = begun
	is.Record(l, ended, p.silence)
	return first
}

// Hung returns the VMs whose guests are hung, except those restarted since their last check.
func (p *GuestChecks) Hung(now time.Time, running func(haven.VMID) time.Time) (all []haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, is := range p.all {
		if is.isHung(now, p.silence) && is.Since.Equal(running(id)) {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// forget drops a guest's history, as after a reset. Its agent must respond again before it can
// count as hung.
func (p *GuestChecks) forget(id haven.VMID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, id)
}

// guestHangs reports whether a VM's guest counts as hung now.
func (hl *Health) guestHangs(id haven.VMID) bool {
	return slices.Contains(hl.Guests.Hung(time.Now(), hl.d.Inventory.RunningSince), id)
}

// RunGuestChecks checks the guests that the master names, until ctx ends. It checks one at a time,
// because a hung guest occupies a libvirt connection for seconds (P8).
func (hl *Health) RunGuestChecks(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		hl.Guests.setSilence(hl.d.Config.Current().Response.GuestHung.Silence)
		for _, id := range hl.Guests.due(time.Now(), hl.monitoredVMs(), hl.d.Inventory.RunningSince) {
			before, begun := hl.guestHangs(id), time.Now()
			l, err := hl.checkGuest(ctx, id)
			if ctx.Err() != nil {
				return
			}
			if hl.Guests.record(id, l, begun, time.Now()) {
				hl.d.Log.Info("the guest agent responds; guest health monitoring is active", "vm", id, "name", hl.d.Inventory.Name(id))
			}
			if hangs := hl.guestHangs(id); hangs != before {
				hl.d.Log.Warn("guest health changed", "vm", id, "name", hl.d.Inventory.Name(id), "hangs", hangs, "error", err)
				hl.d.ReportSoon()
			}
		}
	}
}

// monitoredVMs returns this host's VMs whose policy has an action for a hung guest.
func (hl *Health) monitoredVMs() (all []haven.VMID) {
	if protected := hl.definitions.protectedVMs(); protected != nil {
		for _, vm := range *protected {
			if vm.Here && vm.Heartbeat {
				all = append(all, vm.VM)
			}
		}
	}
	return all
}

func (hl *Health) checkGuest(ctx context.Context, id haven.VMID) (l checkResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if l.Activity, err = hl.d.Guests.Activity(ctx, id); err != nil {
		return l, err
	}
	l.ActivityKnown = true
	l.AgentResponds, err = hl.d.Guests.Heartbeat(ctx, id)
	return l, err
}

func (p *GuestChecks) setSilence(silence time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.silence = silence
}
