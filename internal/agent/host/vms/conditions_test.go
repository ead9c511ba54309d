package vms

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/api/peer"
)

// fakeGuests answers readiness probes. Each guest can refuse or hang.
type fakeGuests struct {
	mu          sync.Mutex
	silent      map[haven.VMID]bool
	hang        map[haven.VMID]bool
	asked       map[haven.VMID]int
	inFlight    int // probes in progress
	maxInFlight int
}

func (g *fakeGuests) AskAgent(ctx context.Context, id haven.VMID) error { return g.TryPort(ctx, id, 0) }

func (g *fakeGuests) RehearsePort(ctx context.Context, id haven.VMID, port int) (netip.Prefix, error) {
	return netip.Prefix{}, g.TryPort(ctx, id, port)
}

func (g *fakeGuests) Heartbeat(context.Context, haven.VMID) (haven.Tri, error) { return haven.Yes, nil }

func (g *fakeGuests) Activity(context.Context, haven.VMID) (uint64, error) { return 0, nil }

func (g *fakeGuests) TryPort(ctx context.Context, id haven.VMID, _ int) error {
	g.mu.Lock()
	g.asked[id]++
	g.inFlight++
	g.maxInFlight = max(g.maxInFlight, g.inFlight)
	hangs, silent := g.hang[id], g.silent[id]
	g.mu.Unlock()
	defer func() { g.mu.Lock(); defer g.mu.Unlock(); g.inFlight-- }()
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	if silent {
		return errors.New("refused")
	}
	return nil
}

func (g *fakeGuests) setSilent(silent bool, id haven.VMID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.silent[id] = silent
}

// Start order and P8: a readiness condition is reported with how long it has held, and is dropped when it ends.
// Hung guests do not block the probes of others. No guest is probed unless the master asks for it.
func TestReadinessIsProbedOnlyOnRequestAndReportedWhileItHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		vm := func(n int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)) }
		g := &fakeGuests{silent: map[haven.VMID]bool{}, hang: map[haven.VMID]bool{}, asked: map[haven.VMID]int{}}
		var reported atomic.Bool
		var tasks sync.WaitGroup

		watch := inventory.NewWatcher(nil, "kvm-01", "b1")

		p := newParts(Deps{Guests: g, Inventory: watch, Tasks: &tasks, ReportSoon: func() { reported.Store(true) }})

		inventory := func(states ...haven.VMState) {
			inv := haven.Inventory{Complete: true}
			for i, s := range states {
				inv.VMs = append(inv.VMs, haven.VMInfo{ID: vm(i), State: s})
			}
			watch.Set(inv, time.Now())
		}
		report := func() map[string]time.Duration {
			all := map[string]time.Duration{}
			for _, r := range p.Health.Conditions.Report(time.Now(), watch.RunningSince) {
				all[fmt.Sprintf("%s %s", r.VM[len(r.VM)-1:], r.Ready)] = r.For.Duration()
			}
			return all
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan struct{})
		defer func() { stop(); <-ended; tasks.Wait() }()
		go func() { defer close(ended); p.Health.RunConditions(ctx) }()

		run := haven.VMRunning
		inventory(run, run, run, run, run, run, run)
		time.Sleep(10 * time.Second)
		g.mu.Lock()
		asked := len(g.asked)
		for i := 1; i < 7; i++ {
			g.hang[vm(i)] = true
		}
		g.mu.Unlock()
		if asked != 0 || len(report()) != 0 {
			t.Fatalf("%d guests were probed and %v was reported, although no check was requested", asked, report())
		}
		checks := []peer.ReadinessCheck{{VM: vm(0), Ready: "running"}, {VM: vm(0), Ready: "tcp:80"}}
		for i := 1; i < 7; i++ {
			checks = append(checks, peer.ReadinessCheck{VM: vm(i), Ready: "guest-agent"})
		}
		g.setSilent(true, vm(0))
		p.Health.Conditions.SetWatched(checks)
		time.Sleep(10 * time.Second)
		if got := report(); len(got) != 1 || got["0 running"] != 20*time.Second {
			t.Errorf("before its port opens: %v", got)
		}
		g.setSilent(false, vm(0))
		time.Sleep(20 * time.Second)
		p.Health.Conditions.SetWatched(checks) // Every acknowledgement repeats the checks.
		g.mu.Lock()
		maxInFlight := g.maxInFlight
		g.mu.Unlock()
		if got := report(); len(got) != 2 || got["0 tcp:80"] < 10*time.Second || maxInFlight != maxProbes || !reported.Load() {
			t.Errorf("with its port open: %v, at most %d probes at once", got, maxInFlight)
		}
		g.setSilent(true, vm(0))
		time.Sleep(10 * time.Second)
		if got := report(); len(got) != 1 {
			t.Errorf("after its port closed: %v", got)
		}
		g.setSilent(false, vm(0))
		time.Sleep(10 * time.Second)
		inventory(haven.VMShutOff)
		if got := report(); len(got) != 0 {
			t.Errorf("after it stopped: %v", got)
		}
		time.Sleep(time.Second)
		inventory(run)
		if got := report(); len(got) != 1 || got["0 running"] != 0 {
			t.Errorf("right after it was started again: %v", got)
		}
	})
}
