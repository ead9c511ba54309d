package vms

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/api/peer"
)

// guests are VMs of which some hang when they are asked.
type guests struct {
	mu     sync.Mutex
	silent map[haven.VMID]bool
	hang   map[haven.VMID]bool
	asked  map[haven.VMID]int
	now    int // questions under way
	most   int
}

func (g *guests) AskAgent(ctx context.Context, id haven.VMID) error { return g.TryPort(ctx, id, 0) }

func (g *guests) Heartbeat(context.Context, haven.VMID) (haven.Tri, error) { return haven.Yes, nil }

func (g *guests) Activity(context.Context, haven.VMID) (uint64, error) { return 0, nil }

func (g *guests) TryPort(ctx context.Context, id haven.VMID, _ int) error {
	g.mu.Lock()
	g.asked[id]++
	g.now++
	g.most = max(g.most, g.now)
	hangs, silent := g.hang[id], g.silent[id]
	g.mu.Unlock()
	defer func() { g.mu.Lock(); defer g.mu.Unlock(); g.now-- }()
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	if silent {
		return errors.New("refused")
	}
	return nil
}

func (g *guests) set(silent bool, id haven.VMID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.silent[id] = silent
}

// TestReadiness guards the start order and P8: what VMs wait for is told since it is
// so, and told as lost; guests that hang keep nobody from being asked; and nobody is
// asked when nobody wants to know.
func TestReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		vm := func(n int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)) }
		g := &guests{silent: map[haven.VMID]bool{}, hang: map[haven.VMID]bool{}, asked: map[haven.VMID]int{}}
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
		told := func() map[string]time.Duration {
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
		if asked != 0 || len(told()) != 0 {
			t.Fatalf("%d guests were asked, told %v, and nobody wants to know", asked, told())
		}
		wishes := []peer.ReadinessCheck{{VM: vm(0), Ready: "running"}, {VM: vm(0), Ready: "tcp:80"}}
		for i := 1; i < 7; i++ {
			wishes = append(wishes, peer.ReadinessCheck{VM: vm(i), Ready: "guest-agent"})
		}
		g.set(true, vm(0))
		p.Health.Conditions.SetWatched(wishes)
		time.Sleep(10 * time.Second)
		if got := told(); len(got) != 1 || got["0 running"] != 20*time.Second {
			t.Errorf("before its port opens: %v", got)
		}
		g.set(false, vm(0))
		time.Sleep(20 * time.Second)
		p.Health.Conditions.SetWatched(wishes) // again and again, with every answer to a report
		g.mu.Lock()
		most := g.most
		g.mu.Unlock()
		if got := told(); len(got) != 2 || got["0 tcp:80"] < 10*time.Second || most != maxProbes || !reported.Load() {
			t.Errorf("with its port open: %v, at most %d questions at once", got, most)
		}
		g.set(true, vm(0))
		time.Sleep(10 * time.Second)
		if got := told(); len(got) != 1 {
			t.Errorf("after its port closed: %v", got)
		}
		g.set(false, vm(0))
		time.Sleep(10 * time.Second)
		inventory(haven.VMShutOff)
		if got := told(); len(got) != 0 {
			t.Errorf("after it stopped: %v", got)
		}
		time.Sleep(time.Second)
		inventory(run)
		if got := told(); len(got) != 1 || got["0 running"] != 0 {
			t.Errorf("right after it was started anew: %v", got)
		}
	})
}
