package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func deadlineOf(c *sim.Cluster, h *sim.Host) (bound time.Duration) {
	c.Ledger(func(s *ledger.State) {
		if known := s.Hosts[h.ID]; known != nil { // The ledger is empty until there is a master after a blackout.
			bound = known.Watchdog.Bound
		}
	})
	return bound
}

// cutAllCables leaves only the watchdog to prove a host dead. The checker fails the run if the proof precedes the reset.
func cutAllCables(c *sim.Cluster, h *sim.Host, vm int) {
	sim.Kill(h.BMC)
	c.Silence(h, true)
	c.Recovered(3*time.Minute, vm)
	byTime(c, h)
}

func withChip(t *testing.T, chip sim.Chip, script func(c *sim.Cluster, h *sim.Host)) {
	t.Helper()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Watchdogs: true, FastWatchdogs: true, Chips: []sim.Chip{chip}, PlainHelpers: true, Script: func(c *sim.Cluster) { script(c, c.Follower()) }})
}

func TestLateChipKeepsTheDeadline(t *testing.T) {
	withChip(t, sim.FiresLate, func(c *sim.Cluster, h *sim.Host) { lateReset(c, h, 35*time.Second) })
}

func TestHostResetsItselfIfTheChipDoesNot(t *testing.T) {
	for name, kill := range map[string]func(c *sim.Cluster, h *sim.Host){
		"by its agent":  func(c *sim.Cluster, h *sim.Host) { c.KillHelper(h) },
		"by its helper": func(_ *sim.Cluster, h *sim.Host) { h.KillAgent() },
	} {
		t.Run(name, func(t *testing.T) {
			withChip(t, sim.NeverFires, func(c *sim.Cluster, h *sim.Host) {
				kill(c, h)
				noReset(c)
				cutAllCables(c, h, h.N())
			})
		})
	}
}

// The cables are back when the agent starts, but the host's VMs might have been restarted by then.
func TestBootPastItsDeadlineIsReset(t *testing.T) {
	withChip(t, sim.NeverFires, func(c *sim.Cluster, h *sim.Host) {
		h.KillAgent()
		c.KillHelper(h)
		c.Sleep(40 * time.Second)
		h.StartAgent()
		c.Until("the reset", time.Second, func() bool { return c.Count(sim.WatchdogFired) > 0 })
	})
}

func TestDeadAgentResetsNothing(t *testing.T) {
	for _, keepOpen := range []bool{true, false} {
		t.Run(fmt.Sprint("keep_open ", keepOpen), func(t *testing.T) {
			run(t, sim.Scenario{Seed: 1, VMs: 3, Watchdogs: true, FastWatchdogs: keepOpen, PlainHelpers: true, Script: func(c *sim.Cluster) {
				h := c.Follower()
				h.HangInNextPet()
				noReset(c)
				h.KillAgent()
				noReset(c)
				h.StartAgent() // It must go by the helper's last heartbeat, not by its predecessor's.
				noReset(c)
				h.KillAgent()
				noReset(c)
				once(c, 1, h.N())
				cutAllCables(c, h, h.N())
			}})
		})
	}
}

func TestStuckTimerDeclaresNoDeadline(t *testing.T) {
	withChip(t, sim.FiresLate, func(c *sim.Cluster, h *sim.Host) {
		h.ReplaceChip(sim.NeverCounts)
		h.Panic()
		c.Sleep(time.Minute)
		if bound := deadlineOf(c, h); !h.Up() || bound != 0 || h.WatchdogRuns() {
			c.Broken("the deadline is %s; the agent runs: %t; the device runs: %t", bound, h.Up(), h.WatchdogRuns())
		}
	})
}

func TestMasterThatSucceedsItselfKeepsItsCount(t *testing.T) {
	whenReady(t, installed(2, setup.Plan{Watchdog: true, PatientWatchdog: true}), func(d *desk) {
		h := d.Follower()
		h.PowerOff(true)
		d.Sleep(7 * time.Minute)
		d.AllStores(sim.StoreHangs)
		d.Sleep(15 * time.Second)
		if d.Master() != nil {
			d.Broken("the master did not step down")
		}
		d.AllStores("")
		d.Recovered(2*time.Minute, h.N())
	})
}

// Only the master in between knows whether it answered the host.
func TestMasterCountsAgainAfterAnotherMaster(t *testing.T) {
	whenReady(t, installed(5, setup.Plan{Watchdog: true, PatientWatchdog: true}), func(d *desk) {
		first, h := d.Master(), d.Follower()
		h.PowerOff(true)
		d.Sleep(time.Minute)
		for led := false; !led; led = d.Master() == first {
			last := d.Master()
			d.Isolate(last, true)
			d.Until("another master", time.Minute, func() bool { return d.Master() != nil && d.Master() != last })
			d.Isolate(last, false)
			d.Sleep(10 * time.Second)
		}
		d.Sleep(8 * time.Minute)
		once(d.Cluster, 1, h.N())
		d.Recovered(time.Minute, h.N())
	})
}

// A stall of the storage delays the verdict on a hung host past its watchdog's deadline.
func TestPowerOffGoesBeforeAnOverdueWatchdog(t *testing.T) {
	for name, tt := range map[string]struct {
		chip   sim.Chip
		fail   func(*desk)
		within time.Duration // from the end of the stall
		proof  haven.ProofKind
	}{
		"its chip never fires": {sim.NeverFires, freezeHost, 12 * time.Second, haven.ProofPowerOff},
		"its plug is pulled":   {sim.FiresOnTime, unplugHost, 10 * time.Second, haven.ProofWatchdog},
		"its BMC ignores commands": {sim.FiresOnTime, func(d *desk) {
			d.SlowBMC(d.h, 0, 0, 0, 100)
			d.Silence(d.h, true)
		}, 25 * time.Second, haven.ProofWatchdog},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, func(s *sim.Scenario) {
				withWatchdogs(3)(s)
				s.Chips = []sim.Chip{tt.chip}
			}, func(d *desk) {
				d.untilOnlyArmed(d.Hosts()...)
				tt.fail(d)
				for _, h := range d.allBut(d.h) {
					d.Store(h, sim.StoreHangs)
				}
				d.Sleep(35 * time.Second)
				for _, h := range d.allBut(d.h) {
					d.Store(h, "")
				}
				d.Recovered(tt.within, d.h.N())
				if why := proofDetail(d.Cluster, d.h); !strings.HasPrefix(why, string(tt.proof)+": ") {
					d.Broken("proved by %s, want %s", why, tt.proof)
				}
			})
		})
	}
}
