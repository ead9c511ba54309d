package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// beginSlowDrain puts d.h into a maintenance that its VM is slow to leave.
func (d *desk) beginSlowDrain() {
	for _, h := range d.Hosts() {
		h.Machine.MoveTakes(2 * time.Minute)
	}
	d.expect("haven maintenance on {host} --migrate", 0, "not fenced once its protected VMs have left")
	d.Sleep(30 * time.Second)
	if at := d.World.RunsOn(d.vm()); !slices.Contains(at, d.h.ID) {
		d.Broken("the VM has already migrated to %v", at)
	}
}

// wantOffInMaintenance checks that d.h stays off, and that nobody has ended its maintenance.
func (d *desk) wantOffInMaintenance() {
	d.Sleep(3 * time.Minute)
	d.wantCount(sim.BMCOn, 0)
	d.Ledger(func(s *ledger.State) {
		if h := s.Hosts[d.h.ID]; h.Maintenance == nil || d.h.HasPower() {
			d.Broken("maintenance %+v, power %t", h.Maintenance, d.h.HasPower())
		}
	})
}

func TestHostIsProtectedWhileItIsEmptied(t *testing.T) {
	for name, tt := range map[string]struct {
		setUp   func(*sim.Scenario)
		prepare func(*desk)
		fail    func(*sim.Host)
		within  time.Duration
	}{
		"it hangs":        {installed(3, setup.Plan{}), nil, func(h *sim.Host) { h.Freeze(true) }, time.Minute},
		"its supply dies": {installed(3, setup.Plan{}), nil, func(h *sim.Host) { h.PowerOff(false) }, time.Minute},
		"its plug is pulled, with a lease": {
			onlyLeases, func(d *desk) { d.untilOnlyLeased(d.Hosts()...) }, func(h *sim.Host) { h.PowerOff(true) }, 2 * time.Minute,
		},
		"its plug is pulled, with a watchdog": {
			withWatchdogs(3), func(d *desk) { d.untilOnlyArmed(d.Hosts()...) }, func(h *sim.Host) { h.PowerOff(true) }, 12 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			atDesk(t, tt.setUp, func(d *desk) {
				d.Sleep(30 * time.Second)
				d.beginSlowDrain()
				if tt.prepare != nil {
					tt.prepare(d)
				}
				d.expect("haven status", 0, "can be fenced until its protected VMs have left", "!would not be restarted")
				tt.fail(d.h)
				d.Recovered(tt.within, d.h.N())
				d.wantCount(sim.StartCall, 1)
				d.wantOffInMaintenance()
			})
		})
	}
}

func TestEmptiedHostIsNotFenced(t *testing.T) {
	atDesk(t, installed(3, setup.Plan{Lease: true, Watchdog: true}), func(d *desk) {
		d.untilOnlyLeased(d.Hosts()...)
		d.expect("haven maintenance on {host} --migrate --wait", 0, "is empty")
		d.untilOnlyLeased(d.allBut(d.h)...)
		d.untilOnlyArmed(d.allBut(d.h)...)
		d.h.Freeze(true)
		d.Calm(3 * time.Minute)
	})
}

// An operator who must work on a host at once can replace the drain.
func TestPlainMaintenanceEndsTheProtection(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.beginSlowDrain()
		d.expect("haven maintenance on {host}", 0)
		d.Sleep(10 * time.Second)
		d.h.Freeze(true)
		d.Calm(2 * time.Minute)
	})
}
