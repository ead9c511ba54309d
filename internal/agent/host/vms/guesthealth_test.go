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

// A guest is hung when its agent is silent and it shows no activity (P4). A check without a result does not count
// as silence (P5).
func TestGuestIsHungOnlyIfSilentAndIdle(t *testing.T) {
	const silence = time.Minute
	yes, no, unknown := checkResult{AgentResponds: haven.Yes, Activity: 0, ActivityKnown: true}, checkResult{AgentResponds: haven.No, Activity: 0, ActivityKnown: true}, checkResult{}
	for _, tt := range []struct {
		name string
		// check returns the result of the nth check. Checks are ten seconds apart, and busy increments the activity.
		check     func(n int) (result checkResult, busy bool)
		hungAfter int // the number of checks until it counts as hung, or 0 for never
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
				return unknown, false
			}
			return no, false
		}, 0},
		{"has unreadable activity now and then", func(n int) (checkResult, bool) {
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
		activity, hungAfter := uint64(0), 0
		for n := range 200 {
			result, busy := tt.check(n)
			if busy {
				activity++
			}
			result.Activity = activity
			at := begin.Add(time.Duration(n) * silence / 6)
			p.Record(result, at, silence)
			if p.isHung(at, silence) {
				hungAfter = n + 1
				break
			}
		}
		if hungAfter != tt.hungAfter {
			t.Errorf("a guest that %s is hung after %d checks, want %d", tt.name, hungAfter, tt.hungAfter)
		}
	}
}

// P5: the guest may have answered while it was not checked.
func TestTimeWithoutChecksIsNotSilence(t *testing.T) {
	const silence = time.Minute
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	p := &guestState{Since: begin}
	p.Record(checkResult{AgentResponds: haven.Yes, Activity: 1, ActivityKnown: true}, begin, silence)
	p.Record(checkResult{AgentResponds: haven.No, Activity: 1, ActivityKnown: true}, begin.Add(10*time.Second), silence)
	for i := range 3 {
		at := begin.Add(time.Hour + time.Duration(i)*10*time.Second)
		p.Record(checkResult{AgentResponds: haven.No, Activity: 1, ActivityKnown: true}, at, silence)
		if p.isHung(at, silence) {
			t.Fatalf("it counts as hung %d checks after an hour without checks", i+1)
		}
	}
}

// Hung guests delay each other's checks. Each must still be detected.
func TestGuestIsHungDespiteInfrequentChecks(t *testing.T) {
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, silence := range []time.Duration{10 * time.Second, time.Minute} {
		p := &guestState{Since: begin}
		p.Record(checkResult{AgentResponds: haven.Yes, Activity: 1, ActivityKnown: true}, begin, silence)
		at := begin
		for range 20 {
			at = at.Add(6 * 5 * time.Second)
			p.Record(checkResult{AgentResponds: haven.No, Activity: 1, ActivityKnown: true}, at, silence)
		}
		if !p.isHung(at, silence) {
			t.Errorf("one of six hung guests is not detected with a silence of %s", silence)
		}
	}
}

// fakeHeartbeatGuests are idle guests whose agents answer until silent is set.
type fakeHeartbeatGuests struct {
	Guests
	mu     sync.Mutex
	silent bool
	asked  map[haven.VMID]int
}

func (h *fakeHeartbeatGuests) Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asked[id]++
	if h.silent {
		return haven.No, errors.New("the agent does not answer")
	}
	return haven.Yes, nil
}

func (h *fakeHeartbeatGuests) Activity(context.Context, haven.VMID) (uint64, error) { return 5, nil }

// Only guests whose policy asks for it are checked. A hung guest is reported at once. After a reset, a guest does
// not count as hung until its agent has answered again.
func TestOnlyOptedInGuestsAreCheckedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHeartbeatGuests{asked: map[haven.VMID]int{}}
		var reported atomic.Bool
		watch := inventory.NewWatcher(nil, "kvm-01", "b1")

		p := newParts(Deps{Guests: h, Inventory: watch, ReportSoon: func() { reported.Store(true) }})

		p.Health.Guests = newGuestChecks(time.Minute)

		setRunning := func(ids ...haven.VMID) {
			inv := haven.Inventory{Complete: true}
			for _, id := range ids {
				inv.VMs = append(inv.VMs, haven.VMInfo{ID: id, State: haven.VMRunning})
			}
			watch.Set(inv, time.Now())
		}
		hung := func() []haven.VMID { return p.Health.Guests.Hung(time.Now(), watch.RunningSince) }
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan struct{})
		defer func() { stop(); <-ended }()
		go func() { defer close(ended); p.Health.RunGuestChecks(ctx) }()

		setRunning("checked", "unchecked", "elsewhere")
		p.Definitions.protected.Store(&[]haven.VMAssignment{{VM: "checked", Here: true, Heartbeat: true}, {VM: "unchecked", Here: true}, {VM: "elsewhere", Heartbeat: true}})
		time.Sleep(10 * time.Minute)
		h.mu.Lock()
		if len(h.asked) != 1 || h.asked["checked"] < 50 || h.asked["checked"] > 61 {
			t.Errorf("asked in ten minutes: %v", h.asked)
		}
		h.silent = true
		h.mu.Unlock()
		if all := hung(); len(all) > 0 {
			t.Errorf("guests that answer count as hung: %v", all)
		}
		time.Sleep(80 * time.Second)
		if all := hung(); !slices.Equal(all, []haven.VMID{"checked"}) || !reported.Load() {
			t.Errorf("hung after 80 s: %v", all)
		}
		p.Health.Guests.forget("checked")
		time.Sleep(10 * time.Minute)
		if all := hung(); len(all) > 0 {
			t.Errorf("a guest whose agent has not answered since its reset counts as hung: %v", all)
		}
	})
}
