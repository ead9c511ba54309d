package vms

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
)

// A guest hangs when its agent went silent and it does nothing (P4). Whatever cannot
// be told is no silence (P5).
func TestPulse(t *testing.T) {
	const s = time.Minute
	yes, no, dark := checkResult{AgentResponds: haven.Yes, Activity: 0, ActivityKnown: true}, checkResult{AgentResponds: haven.No, Activity: 0, ActivityKnown: true}, checkResult{}
	for _, tt := range []struct {
		name string
		// looks are ten seconds apart; activity is added to, with busy.
		looks func(n int) (l checkResult, busy bool)
		after int // looks until it hangs; 0: it never does
	}{
		{"answers", func(int) (checkResult, bool) { return yes, false }, 0},
		{"has no agent", func(int) (checkResult, bool) { return no, false }, 0},
		{"hangs at its start", func(n int) (checkResult, bool) {
			if n == 0 {
				return yes, true
			}
			return no, false
		}, 13},
		{"was idle, and hangs", func(n int) (checkResult, bool) {
			if n < 30 {
				return yes, false
			}
			return no, false
		}, 37},
		{"was busy, and hangs", func(n int) (checkResult, bool) {
			if n < 30 {
				return yes, true
			}
			return no, false
		}, 42},
		{"has lost its agent, and works once a minute", func(n int) (checkResult, bool) {
			if n < 30 {
				return yes, true
			}
			return no, n%6 == 0
		}, 0},
		{"answers now and then", func(n int) (checkResult, bool) {
			if n%6 == 0 {
				return yes, false
			}
			return no, false
		}, 0},
		{"cannot be asked now and then", func(n int) (checkResult, bool) {
			switch {
			case n == 0:
				return yes, false
			case n%6 == 0:
				return dark, false
			}
			return no, false
		}, 0},
		{"does what cannot be read now and then", func(n int) (checkResult, bool) {
			switch {
			case n == 0:
				return yes, false
			case n%10 == 0:
				return checkResult{AgentResponds: haven.No}, false
			}
			return no, false
		}, 0},
	} {
		begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		p := &guestState{Since: begin}
		activity, after := uint64(0), 0
		for n := range 200 {
			l, busy := tt.looks(n)
			if busy {
				activity++
			}
			l.Activity = activity
			at := begin.Add(time.Duration(n) * s / 6)
			p.Record(l, at, s)
			if p.isHung(at, s) {
				after = n + 1
				break
			}
		}
		if after != tt.after {
			t.Errorf("a guest that %s hangs after %d looks, want %d", tt.name, after, tt.after)
		}
	}
}

// What nobody looked at was not silent (P5).
func TestPulseGap(t *testing.T) {
	const s = time.Minute
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p := &guestState{Since: begin}
	p.Record(checkResult{AgentResponds: haven.Yes, Activity: 1, ActivityKnown: true}, begin, s)
	p.Record(checkResult{AgentResponds: haven.No, Activity: 1, ActivityKnown: true}, begin.Add(10*time.Second), s)
	for i := range 3 {
		at := begin.Add(time.Hour + time.Duration(i)*10*time.Second)
		p.Record(checkResult{AgentResponds: haven.No, Activity: 1, ActivityKnown: true}, at, s)
		if p.isHung(at, s) {
			t.Fatalf("it hangs %d looks after an hour in which nobody looked", i+1)
		}
	}
}

// Guests that hang hold each other up: each is asked less often, and is hung all the
// same.
func TestPulseOfMany(t *testing.T) {
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, s := range []time.Duration{10 * time.Second, time.Minute} {
		p := &guestState{Since: begin}
		p.Record(checkResult{AgentResponds: haven.Yes, Activity: 1, ActivityKnown: true}, begin, s)
		at := begin
		for range 20 {
			at = at.Add(6 * 5 * time.Second)
			p.Record(checkResult{AgentResponds: haven.No, Activity: 1, ActivityKnown: true}, at, s)
		}
		if !p.isHung(at, s) {
			t.Errorf("one of six guests that hang does not, with a silence of %s", s)
		}
	}
}

// hearts are guests that stop.
type hearts struct {
	Guests
	mu     sync.Mutex
	silent bool
	asked  map[haven.VMID]int
}

func (h *hearts) Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asked[id]++
	if h.silent {
		return haven.No, errors.New("the agent does not answer")
	}
	return haven.Yes, nil
}

func (h *hearts) Activity(context.Context, haven.VMID) (uint64, error) { return 5, nil }

// Only guests are asked whose policies say so; one that hangs is told at once, and one
// that was reset or started anew has all the time again.
func TestPulseLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &hearts{asked: map[haven.VMID]int{}}
		var reported atomic.Bool
		watch := inventory.NewWatcher(nil, "kvm-01", "b1")

		p := newParts(Deps{Guests: h, Inventory: watch, ReportSoon: func() { reported.Store(true) }})

		p.Health.Guests = newGuestChecks(time.Minute)

		runs := func(ids ...haven.VMID) {
			inv := haven.Inventory{Complete: true}
			for _, id := range ids {
				inv.VMs = append(inv.VMs, haven.VMInfo{ID: id, State: haven.VMRunning})
			}
			watch.Set(inv, time.Now())
		}
		told := func() []haven.VMID { return p.Health.Guests.Hung(time.Now(), watch.RunningSince) }
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan struct{})
		defer func() { stop(); <-ended }()
		go func() { defer close(ended); p.Health.RunGuestChecks(ctx) }()

		runs("wants", "not", "left")
		p.Definitions.protected.Store(&[]haven.VMStanding{{VM: "wants", Here: true, Heartbeat: true}, {VM: "not", Here: true}, {VM: "left", Heartbeat: true}})
		time.Sleep(10 * time.Minute)
		h.mu.Lock()
		if len(h.asked) != 1 || h.asked["wants"] < 50 || h.asked["wants"] > 61 {
			t.Errorf("asked in ten minutes: %v", h.asked)
		}
		h.silent = true
		h.mu.Unlock()
		if all := told(); len(all) > 0 {
			t.Errorf("guests that answer hang: %v", all)
		}
		time.Sleep(80 * time.Second)
		if all := told(); !slices.Equal(all, []haven.VMID{"wants"}) || !reported.Load() {
			t.Errorf("hung after 80 s: %v", all)
		}
		p.Health.Guests.forget("wants")
		time.Sleep(10 * time.Minute)
		if all := told(); len(all) > 0 {
			t.Errorf("a guest whose agent did not answer since its reset hangs: %v", all)
		}
	})
}
