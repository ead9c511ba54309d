package vms

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/api/peer"
)

func TestTrialIsRareAndPassesOnceInEachRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const db = haven.VMID("db")
		g := &fakeGuests{silent: map[haven.VMID]bool{db: true}, asked: map[haven.VMID]int{}}
		watch := inventory.NewWatcher(nil, "kvm-01", "b1")
		health := newParts(Deps{Guests: g, Inventory: watch}).Health
		ctx, stop := context.WithCancel(t.Context())
		var loop sync.WaitGroup
		loop.Go(func() { health.RunTrials(ctx) })
		defer loop.Wait()
		defer stop()
		setState := func(state haven.VMState) {
			watch.Set(haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: db, State: state}}}, time.Now())
		}
		after := func(d time.Duration, when string, wantTests int, wantFailure bool) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			report := health.Trials.Report(watch.RunningSince)
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.asked[db] != wantTests || (len(report) == 1 && report[0].Failure == "refused") != wantFailure {
				t.Errorf("%s: %d tests, want %d; the report is %v", when, g.asked[db], wantTests, report)
			}
			clear(g.asked)
		}
		wanted := []peer.ReadinessCheck{{VM: db, Ready: "tcp:5432"}}

		health.Trials.SetWanted(wanted)
		after(time.Minute, "while the VM is off", 0, false)
		setState(haven.VMRunning)
		after(25*time.Second, "while it boots", 0, false)
		after(20*time.Second, "after two failures", 2, false)
		after(15*time.Second, "after a minute", 1, true)
		after(time.Hour, "in the next hour", 14, true)
		g.setSilent(false, db)
		after(24*time.Hour, "once the port is open", 1, false)

		health.Trials.SetWanted(nil)
		after(time.Minute, "without a master", 0, false)
		health.Trials.SetWanted(wanted)
		after(time.Hour, "with a new master", 0, false)

		setState(haven.VMShutOff)
		setState(haven.VMRunning)
		after(time.Hour, "in its next run", 1, false)
	})
}
