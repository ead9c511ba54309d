package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func withWatchdogs(hosts int) func(*sim.Scenario) {
	return installed(hosts, setup.Plan{Watchdog: true})
}

// untilOnlyArmed waits until these hosts' watchdogs run and are in the ledger, and all others are stopped.
func (d *desk) untilOnlyArmed(armed ...*sim.Host) {
	d.Until(fmt.Sprintf("%d armed watchdogs", len(armed)), time.Minute, func() (ok bool) {
		d.Ledger(func(s *ledger.State) {
			ok = !slices.ContainsFunc(d.Hosts(), func(h *sim.Host) bool {
				want := slices.Contains(armed, h)
				return h.WatchdogRuns() != want || h.Up() && s.Hosts[h.ID].Watchdog.Armed() != want
			})
		})
		return ok
	})
}

// cutEveryPath takes the network, the stores and the BMCs from all hosts, or gives them back.
func (d *desk) cutEveryPath(cut bool) {
	for _, h := range d.Hosts() {
		d.Silence(h, cut)
		d.CutFromBMCs(h, cut)
	}
}

func (d *desk) outlastsSwitchOutage(length time.Duration) {
	d.cutEveryPath(true)
	d.Sleep(length)
	d.cutEveryPath(false)
	noReset(d.Cluster)
}

func (d *desk) recoversPulledPlug(h *sim.Host, limit time.Duration) {
	d.untilOnlyArmed(d.Hosts()...)
	pulled := d.Now()
	h.PowerOff(true)
	d.Recovered(limit, h.N())
	d.t.Log("recovered after", d.Now()-pulled)
	byTime(d.Cluster, h)
}

// An upgrade finds the store on DRBD, while the watchdogs are armed.
func TestWatchdogStopsIfNoStoreCanFeedIt(t *testing.T) {
	whenReady(t, withWatchdogs(3), func(d *desk) {
		d.untilOnlyArmed(d.Hosts()...)
		d.MirrorStores(true)
		d.untilOnlyArmed()
		d.expect("haven status --verbose", 0, "on standby because its heartbeat stores are on DRBD")
		for _, h := range d.Hosts() {
			d.Isolate(h, true)
		}
		d.Sleep(2 * time.Minute)
		noReset(d.Cluster)
	})
}

func TestDisarmStopsWatchdogs(t *testing.T) {
	whenReady(t, withWatchdogs(3), func(d *desk) {
		d.expect("haven disarm --reason switch", 0, "All watchdogs are stopped", "!RESET")
		if slices.ContainsFunc(d.Hosts(), (*sim.Host).WatchdogRuns) {
			d.Broken("disarm has returned while a watchdog runs")
		}
		d.outlastsSwitchOutage(20 * time.Second)
		killFor(d.Cluster, d.Master(), 2*time.Second)
		for range 200 {
			d.Sleep(50 * time.Millisecond)
			if slices.ContainsFunc(d.Hosts(), (*sim.Host).WatchdogRuns) {
				d.Broken("a new master or a new agent has armed a watchdog")
				return
			}
		}
		once(d.Cluster, 1, 1, 2, 3)
		d.expect("haven hosts {host}", 0, "on standby, because recovery is disarmed")
		d.expect("haven arm", 0)
		d.recoversPulledPlug(d.Follower(), 30*time.Second)
	})
}

func TestDisarmNamesRunningWatchdogs(t *testing.T) {
	for fix, fault := range map[string]func(*desk){
		"Its agent does not report": func(d *desk) { d.Isolate(d.h, true) },
		"For the cause":             func(d *desk) { d.h.HolderDown(true) },
	} {
		t.Run(fix, func(t *testing.T) {
			whenReady(t, withWatchdogs(3), func(d *desk) {
				fault(d)
				d.expect("haven disarm --reason switch", 0, "could not stop the watchdog of {host}.* "+fix, "!All watchdogs", "!"+string(d.at.ID))
			})
		})
	}
}

// endsWithStoppedWatchdog waits for the end of a host's agent. A wait for a reset would not show a watchdog that still
// runs, because the helper feeds it while a store answers.
func (d *desk) endsWithStoppedWatchdog(h *sim.Host, limit time.Duration) {
	d.Until("the end of the agent", limit, func() bool { return !h.Up() })
	if noReset(d.Cluster); h.WatchdogRuns() {
		d.Broken("P12: the agent of %s has ended, and its watchdog runs", h.ID)
	}
}

func TestEndingAgentStopsWatchdog(t *testing.T) {
	for name, fault := range map[string]func(*desk) *sim.Host{
		"full disk": func(d *desk) *sim.Host {
			d.at.FillDisk(true)
			return d.at
		},
		"hung disk": func(d *desk) *sim.Host {
			d.at.HangDisk(true)
			return d.at
		},
		"full disk of a follower at an election": func(d *desk) *sim.Host {
			d.h.FillDisk(true)
			killFor(d.Cluster, d.at, time.Second)
			return d.h
		},
	} {
		for _, hosts := range []int{2, 3} {
			t.Run(fmt.Sprintf("%s, %d hosts", name, hosts), func(t *testing.T) {
				whenReady(t, withWatchdogs(hosts), func(d *desk) {
					h := fault(d)
					d.endsWithStoppedWatchdog(h, 2*time.Minute)
					h.FillDisk(false)
					h.HangDisk(false)
					d.untilOnlyArmed(d.Hosts()...)
					once(d.Cluster, 1, h.N())
				})
			})
		}
	}
}

// The master of two hosts can announce the stop only on the store, and its agent cannot start again.
func TestEndingAgentWaitsForStalledStore(t *testing.T) {
	whenReady(t, installed(2, setup.Plan{Watchdog: true, PatientWatchdog: true}), func(d *desk) {
		d.AllStores(sim.StoreHangs)
		d.at.FillDisk(true)
		d.Sleep(time.Minute)
		d.AllStores("")
		d.endsWithStoppedWatchdog(d.at, time.Minute)
	})
}

// The ledger still has the deadline, because only a heartbeat could withdraw it.
func TestWithdrawnWatchdogIsNoProof(t *testing.T) {
	whenReady(t, withWatchdogs(3), func(d *desk) {
		d.at, d.h = d.h, d.at
		d.h.FillDisk(true)
		d.Sleep(time.Minute)
		declaredBound(d.Cluster, d.h, 19*time.Second)
		d.expect("haven hosts {host}", 0, "Watchdog stopped")
		d.expect("haven plan --fail {host} --cause mains-lost", 0, "NO VM would restart", "its agent has ended")
		sim.Kill(d.h.BMC)
		d.h.Freeze(true)
		d.Sleep(2 * time.Minute)
		once(d.Cluster, 1, d.h.N())
	})
}

func TestWatchdogStopsWhenNobodyCouldTakeOver(t *testing.T) {
	for name, c := range map[string]struct {
		hosts int
		leave func(*sim.Host)
	}{
		"the other host is shut down": {2, (*sim.Host).ShutDown},
		"the other host is dead":      {2, func(h *sim.Host) { h.PowerOff(false) }},
		"the other host is unplugged": {2, func(h *sim.Host) { h.PowerOff(true) }},
		"no quorum would be left":     {3, (*sim.Host).ShutDown},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, withWatchdogs(c.hosts), func(d *desk) {
				c.leave(d.h)
				d.untilOnlyArmed()
				d.outlastsSwitchOutage(20 * time.Second)
				once(d.Cluster, 1, d.at.N())
				d.expect("haven status --verbose", 0, "on standby because", "!fencing.watchdog")
				d.h.PowerOn()
				d.untilOnlyArmed(d.Hosts()...)
			})
		})
	}
}

func TestMaintenanceStopsWatchdogs(t *testing.T) {
	whenReady(t, withWatchdogs(2), func(d *desk) {
		d.expect("haven maintenance on {host} --migrate --reason firmware", 0)
		d.untilOnlyArmed()
		d.outlastsSwitchOutage(20 * time.Second)
		d.expect("haven maintenance off {host}", 0)
		d.recoversPulledPlug(d.at, 40*time.Second)
	})
}

func TestPatientWatchdogOutlastsSwitchReboot(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			if testing.Short() && hosts > 2 {
				t.Skip("a long variant")
			}
			whenReady(t, installed(hosts, setup.Plan{Watchdog: true, PatientWatchdog: true}), func(d *desk) {
				d.outlastsSwitchOutage(7 * time.Minute) // Every port is two minutes late.
				once(d.Cluster, 1, 1, 2)
				d.recoversPulledPlug(d.Master(), 9*time.Minute)
			})
		})
	}
}

// The last host has no master that could put it on standby.
func TestLastHostStopsItsWatchdog(t *testing.T) {
	for _, master := range []bool{false, true} {
		t.Run(fmt.Sprint("it was the master: ", master), func(t *testing.T) {
			whenReady(t, withWatchdogs(3), func(d *desk) {
				d.untilOnlyArmed(d.Hosts()...)
				d.CompareWithPlainLibvirt()
				if master {
					d.h = d.Master()
				}
				for _, h := range d.allBut(d.h) {
					h.PowerOff(true)
				}
				d.Until("a stopped watchdog", 15*time.Second, func() bool { return !d.h.WatchdogRuns() })
				d.outlastsSwitchOutage(time.Minute)
				for _, h := range d.allBut(d.h) {
					h.PowerOn()
				}
				d.untilOnlyArmed(d.Hosts()...)
			})
		})
	}
}

// A host that is only cut off from the master still sees the others' heartbeats, and they may need its reset.
func TestIsolatedHostKeepsItsWatchdog(t *testing.T) {
	whenReady(t, withWatchdogs(3), func(d *desk) {
		d.untilOnlyArmed(d.Hosts()...)
		d.Isolate(d.h, true)
		d.Sleep(time.Minute)
		cutAllCables(d.Cluster, d.h, d.h.N())
	})
}

// The others have only lost their store, so the host is wrong to think that it is the last. Its heartbeat has
// withdrawn the deadline that the ledger still holds, so they must not count on a reset (P2).
func TestMistakenLastHostGivesNoProof(t *testing.T) {
	whenReady(t, withWatchdogs(3), func(d *desk) {
		d.untilOnlyArmed(d.Hosts()...)
		d.Isolate(d.h, true)
		for _, h := range d.allBut(d.h) {
			d.Store(h, sim.StoreHangs)
		}
		d.Until("a stopped watchdog", 20*time.Second, func() bool { return !d.h.WatchdogRuns() })
		sim.Kill(d.h.BMC)
		d.Silence(d.h, true)
		for _, h := range d.allBut(d.h) {
			d.Store(h, "")
		}
		d.Sleep(3 * time.Minute)
		stillWaits(d.Cluster, d.h, "")
	})
}
