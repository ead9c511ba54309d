package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// blackout waits until the hosts have powered themselves off, and then cuts the mains for a while.
func (d *desk) blackout(hosts ...*sim.Host) {
	d.Until("the power-off", 5*time.Minute, func() bool { return !slices.ContainsFunc(hosts, func(h *sim.Host) bool { return h.Boot() != "" }) })
	if n := d.Count(sim.StartCall); n > 0 {
		d.Broken("%d VMs were started during the shutdown", n)
	}
	for _, h := range hosts {
		h.PowerOff(true)
	}
	d.Sleep(6 * time.Minute)
}

// powerReturns boots hosts one after the other, and waits for the VMs.
func (d *desk) powerReturns(hosts ...*sim.Host) {
	for _, h := range hosts {
		h.PowerOn()
		d.Sleep(8 * time.Second)
	}
	d.Recovered(7*time.Minute, 1, 2, 3)
}

func (d *desk) allBut(h *sim.Host) []*sim.Host {
	return slices.DeleteFunc(slices.Clone(d.Hosts()), func(o *sim.Host) bool { return o == h })
}

func TestMasterDiesDuringShutdown(t *testing.T) {
	const steps = 1 + 3 + 3 // the request, each VM, and each phase
	ofShutdown := isOneOf("begin-shutdown", "advance-shutdown", "free-vm")
	play := func(d *desk, k int, kill func(*sim.Host)) {
		count := d.killMasterAt(k, kill, ofShutdown)
		d.at = d.h
		d.expect("haven cluster shutdown --start-wait 1m", 0)
		d.blackout(d.Hosts()...)
		if d.powerReturns(d.Hosts()...); count.Load() < int64(k) {
			d.Broken("there were only %d steps", count.Load())
		}
	}
	eachStep(t, "agent", steps, 5, func(t *testing.T, k int) {
		whenReady(t, nil, func(d *desk) {
			if play(d, k, d.crashAgent); k < steps { // After the last step, its VM does not wait for it.
				d.wantHome(3)
			}
		})
	})
	eachStep(t, "host", steps, 0, func(t *testing.T, k int) {
		whenReady(t, nil, func(d *desk) {
			play(d, k, func(m *sim.Host) { d.After(0, func() { m.PowerOff(false) }) })
		})
	})
}

func TestClusterShutdown(t *testing.T) {
	for name, c := range map[string]struct {
		setUp  func(*sim.Scenario)
		script func(*desk)
	}{
		"order": {nil, shutdownInOrder},
		"watchdogs and non-voters": {func(s *sim.Scenario) { s.Hosts, s.Watchdogs, s.FastWatchdogs = 6, true, true }, func(d *desk) {
			d.expect("haven cluster shutdown", 0)
			d.Until("disarmed watchdogs", 10*time.Second, func() (disarmed bool) {
				d.Ledger(func(s *ledger.State) {
					disarmed = !slices.ContainsFunc(d.Hosts(), func(h *sim.Host) bool { return s.Hosts[h.ID].Watchdog.Armed() })
				})
				return disarmed
			})
			d.blackout(d.Hosts()...)
			d.powerReturns(d.Hosts()...)
			d.wantHome(3)
		}},
		"one host does not return": {nil, func(d *desk) {
			d.expect("haven cluster shutdown", 0)
			d.blackout(d.Hosts()...)
			d.powerReturns(d.allBut(d.h)...)
		}},
		"one host misses it": {nil, func(d *desk) {
			boot := d.h.Boot()
			d.Isolate(d.h, true)
			d.expect("haven cluster shutdown --guest-timeout 10s", 0, "cannot power off {host}")
			d.blackout(d.allBut(d.h)...)
			d.Isolate(d.h, false)
			for _, h := range d.allBut(d.h) {
				h.PowerOn()
			}
			d.Sleep(2 * time.Minute)
			if d.wantHome(2); d.h.Boot() != boot {
				d.Broken("it was powered off after the power had returned")
			}
		}},
		"hosts stay on": {nil, func(d *desk) {
			for _, h := range d.Hosts() {
				h.BreakServices(sim.ServiceFaults{StaysOn: true})
			}
			d.expect("haven cluster shutdown", 0)
			d.powerReturns()
			d.wantHome(3)
		}},
		"battery ends early": {nil, func(d *desk) {
			d.h.Machine.Deaf(true)
			operate(d.Cluster, client.PathShutdown)
			d.Sleep(10 * time.Second)
			for _, h := range d.Hosts() {
				h.PowerOff(true)
			}
			d.blackout()
			d.powerReturns(d.Hosts()...)
			d.wantHome(3)
		}},
		"called off": {nil, func(d *desk) {
			d.h.Machine.Deaf(true)
			d.After(10*time.Second, func() { d.expect("haven cluster start", 0) })
			d.expect("haven cluster shutdown", cli.ExitFailed, "called off")
			d.Sleep(30 * time.Second)
			d.wantHome(2)
		}},
		"during a roll": {nil, func(d *desk) {
			d.expect(fullRoll+" --hosts {host} --detach", 0)
			d.Until("the program", time.Minute, func() bool { return d.Count(sim.ProgramRuns) > 0 })
			d.expect("haven cluster shutdown", 0)
			d.blackout(d.Hosts()...)
			d.powerReturns(d.Hosts()...)
			d.untilReady()
			d.expect("haven roll resume", cli.ExitFailed, "unknown result")
			d.wantPrograms(1)
			d.expect("haven roll resume", 0)
			d.wantHome(3)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "order" && name != "one host misses it" {
				t.Skip("the nightly run plays this")
			}
			whenReady(t, c.setUp, c.script)
		})
	}
}

func shutdownInOrder(d *desk) {
	setPolicy(d.Cluster, 1, haven.Policy{StartAfter: []haven.StartAfter{{VM: "vm3", Ready: "delay:5"}}})
	d.expect("haven vm set vm2 priority=low", 0)
	d.At(3).Machine.Deaf(true)
	d.expect("haven cluster shutdown --dry-run", 0, "1. Stop vm2 2. Stop vm1 3. Stop vm3 4. Power off")
	begun := d.Now()
	d.expect("haven cluster shutdown --guest-timeout 20s", 0, "powering off")
	ends := d.Since(begun, sim.What(world.VMEnds))
	if len(ends) != 3 || ends[0].VM != sim.VMID(2) || ends[1].At-ends[0].At < 2*time.Second || ends[2].At-begun < 20*time.Second {
		d.Broken("the VMs ended so: %v", ends)
	}
	d.expect("haven cluster shutdown", 0, "powering off")
	d.expect("haven status", 0, "The hosts are powering off", "!maintenance off")
	d.expect("haven cluster start", cli.ExitRefused, "already powering off")
	d.blackout(d.Hosts()...)
	d.powerReturns(d.Hosts()...)
	d.wantHome(3)
	if starts := d.Since(begun, sim.StartCall); len(starts) != 3 || starts[2].VM != sim.VMID(1) || starts[2].At-starts[0].At < 5*time.Second {
		d.Broken("the VMs started so: %v", starts)
	}
	d.Ledger(func(s *ledger.State) {
		for _, in := range s.Incidents {
			d.Broken("a planned shutdown has the incident %s", in.ID)
		}
	})
}
