package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// restartAfter is the time that the tests on this page give a host to return from a shutdown.
const restartAfter = 2 * time.Minute

// withShortRestartAfter runs a script with the settings of 'haven init', but for restartAfter.
func withShortRestartAfter(t *testing.T, hosts int, script func(*desk)) {
	t.Helper()
	atDesk(t, installed(hosts, setup.Plan{}), func(d *desk) {
		d.expect("haven config set response.shutdown.restart_after="+restartAfter.String(), 0)
		d.Sleep(30 * time.Second)
		script(d)
	})
}

func (d *desk) rebootWithPOST(length time.Duration, guests sim.GuestAction) {
	d.h.SetHardware(sim.Hardware{POST: length})
	d.h.RebootInOrder(guests)
}

func (d *desk) wantOnlyOn(h *sim.Host) {
	if at := d.World.RunsOn(d.vm()); !slices.Equal(at, []haven.HostID{h.ID}) {
		d.Broken("the VM runs on %v, want %s", at, h.ID)
	}
}

func TestHostThatStoppedItsGuestsKeepsItsPower(t *testing.T) {
	for name, tt := range map[string]struct {
		hosts  int
		begin  func(*desk)
		guests sim.GuestAction
	}{
		"three hosts":      {hosts: 3},
		"two hosts":        {hosts: 2},
		"the master":       {hosts: 3, begin: func(d *desk) { d.at, d.h = d.h, d.at }},
		"suspended guests": {hosts: 3, guests: sim.SuspendGuests},
		"a new master":     {hosts: 5, begin: func(d *desk) { d.After(restartAfter-5*time.Second, d.restartMaster) }},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "three hosts" {
				t.Skip("it is left to the long tests")
			}
			withShortRestartAfter(t, tt.hosts, func(d *desk) {
				if tt.begin != nil {
					tt.begin(d)
				}
				d.rebootWithPOST(2*restartAfter, tt.guests)
				d.Calm(restartAfter - 30*time.Second)
				d.expect("haven status", 0, "keeps its power")
				d.untilRunsElsewhere(time.Minute)
				d.Sleep(10 * time.Second)
				d.expect("haven status", 0, "!came back", "!confirmed off")
				d.expect("haven explain {vm}", 0, "stopped its guests", "!came back")
				d.untilRejoined(d.h)
				d.Calm(time.Minute)
				d.wantCount(sim.BMCOff, 0)
				d.wantCount(sim.StartCall, 1)
			})
		})
	}
}

// The agent's final heartbeat lists the VM, so only the helper's can confirm later that the host does not have it.
func TestVMFailsOverAgainDuringALongReboot(t *testing.T) {
	withShortRestartAfter(t, 5, func(d *desk) {
		d.rebootWithPOST(time.Hour, sim.ShutDownGuests)
		d.untilRunsElsewhere(restartAfter + 30*time.Second)
		d.Sleep(10 * time.Second)
		second := d.Host(d.World.RunsOn(d.vm())[0])
		second.PowerOff(false)
		d.Until("the second restart", time.Minute, func() bool { return len(d.World.RunsOn(d.vm())) == 1 })
		d.wantCount(sim.BMCOff, 0)
	})
}

func TestHostThatHangsAfterStoppingItsGuestsKeepsItsPower(t *testing.T) {
	withShortRestartAfter(t, 3, func(d *desk) {
		d.h.StopServices(sim.ShutDownGuests)
		d.untilRunsElsewhere(restartAfter + 30*time.Second)
		d.Calm(2 * time.Minute)
		d.wantCount(sim.BMCOff, 0)
	})
}

// A user migrates the VM by hand, and the source's agent stops before it can report the outcome.
func TestHostThatShutsDownDuringAMigrationKeepsItsPower(t *testing.T) {
	for name, tt := range map[string]struct {
		transfer time.Duration
		starts   int
	}{
		"the VM arrives":         {7500 * time.Millisecond, 0},
		"the guest is shut down": {time.Minute, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withShortRestartAfter(t, 3, func(d *desk) {
				d.After(0, func() {
					_ = d.World.Migrate(d.vm(), d.h.Machine, d.at.Machine, tt.transfer, 100*time.Millisecond) // It may fail.
				})
				d.Sleep(4 * time.Second)
				d.rebootWithPOST(time.Hour, sim.ShutDownGuests)
				d.Sleep(restartAfter + 2*time.Minute)
				d.wantCount(sim.BMCOff, 0)
				d.wantCount(sim.StartCall, tt.starts)
				if freed := commitsOf[ledger.FreeVM](d); len(freed) == 0 {
					d.Broken("the last heartbeat did not free the VM")
				}
				d.Ledger(func(s *ledger.State) {
					if vm := s.VMs[d.vm()]; vm.Owner == d.h.ID || vm.Phase != ledger.PhaseOwned {
						d.Broken("the VM is %s by %s", vm.Phase, vm.Owner)
					}
				})
			})
		})
	}
}

// P1: the VM leaves the cluster when the agent can no longer report that. An empty last heartbeat must not start it again.
func TestVMTakenOutsideDuringAShutdownIsNotRestarted(t *testing.T) {
	withShortRestartAfter(t, 3, func(d *desk) {
		d.After(0, func() { d.rebootWithPOST(time.Hour, sim.ShutDownGuests) })
		d.Sleep(1500 * time.Millisecond) // The migration then ends between the agent and the helper.
		d.TakeOutside(d.h, d.h.N(), false)
		d.Sleep(restartAfter + 2*time.Minute)
		d.wantCount(sim.BMCOff, 0)
		d.wantCount(sim.StartCall, 0)
		d.Ledger(func(s *ledger.State) {
			if vm := s.VMs[d.vm()]; !vm.MayRunOutsideCluster() {
				d.Broken("the VM is %s, with hold %+v", vm.Phase, vm.Hold)
			}
		})
	})
}

func TestHostIsFencedWithoutAnEmptyLastHeartbeat(t *testing.T) {
	for name, shutDown := range map[string]func(*desk){
		"it lists the VM": func(d *desk) { d.rebootWithPOST(time.Hour, sim.LeaveGuests) },
		"it is incomplete": func(d *desk) {
			d.After(time.Second, func() { d.h.HangLibvirt(true) })
			d.rebootWithPOST(time.Hour, sim.ShutDownGuests)
		},
		"it is from before the VM started": func(d *desk) {
			d.expect("haven vm shutdown {vm} --wait", 0)
			d.Sleep(5 * time.Second)
			d.h.KillHelper()
			d.expect("haven vm start {vm} --wait", 0)
			d.Sleep(10 * time.Second)
			d.wantOnlyOn(d.h)
			d.rebootWithPOST(time.Hour, sim.LeaveGuests)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withShortRestartAfter(t, 3, func(d *desk) {
				shutDown(d)
				d.Until("the power-off", restartAfter+2*time.Minute, func() bool { return d.Count(sim.BMCOff) > 0 })
				d.untilRunsElsewhere(time.Minute)
				for _, e := range commitsOf[ledger.FreeVM](d) {
					d.Broken("the VM was freed without a proof: %s", e.Text)
				}
			})
		})
	}
}

// The host returns at each moment around the deadline. The checker finds a VM that runs twice, or that resumes old memory.
func TestHostReturnsAtTheDeadline(t *testing.T) {
	for late := -7 * time.Second; late <= time.Second; late += time.Second {
		if testing.Short() && late != -4*time.Second {
			continue
		}
		t.Run(late.String(), func(t *testing.T) {
			withShortRestartAfter(t, 3, func(d *desk) {
				d.rebootWithPOST(restartAfter+late, sim.SuspendGuests)
				d.Recovered(restartAfter+time.Minute, d.h.N())
				d.untilRejoined(d.h)
				d.Calm(30 * time.Second)
				d.wantCount(sim.BMCOff, 0)
			})
		})
	}
}

// The host boots without its agent and its helper, so its last heartbeat stays on the store.
func TestStartByHandAfterTheLastHeartbeatHoldsTheRestart(t *testing.T) {
	withShortRestartAfter(t, 3, func(d *desk) {
		d.h.BreakConfig(true)
		d.rebootWithPOST(20*time.Second, sim.ShutDownGuests)
		d.Sleep(40 * time.Second)
		if !d.h.Machine.UserStartDefined(d.vm()) { // as with the guard's override
			d.Broken("the VM did not start")
		}
		d.Calm(restartAfter + time.Minute)
		d.wantOnlyOn(d.h)
		d.expect("haven status", 0, "may have been started there again")
	})
}

func TestSavedMemoryIsResumed(t *testing.T) {
	for name, script := range map[string]func(*desk){
		"a reboot": func(d *desk) { d.rebootWithPOST(30*time.Second, sim.SuspendGuests) },
		"another host is preferred": func(d *desk) {
			setPolicy(d.Cluster, d.h.N(), haven.Policy{PreferredHosts: []haven.HostID{d.at.ID}})
			d.rebootWithPOST(30*time.Second, sim.SuspendGuests)
		},
		"in maintenance": func(d *desk) {
			d.expect("haven maintenance on {host}", 0)
			d.rebootWithPOST(30*time.Second, sim.SuspendGuests)
			d.Calm(4 * time.Minute)
			d.expect("haven vms {vm} --verbose", 0, "memory is saved there")
			d.expect("haven maintenance off {host}", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withShortRestartAfter(t, 3, func(d *desk) {
				script(d)
				d.Recovered(time.Minute, d.h.N())
				if !d.h.Machine.Resumed(d.vm()) {
					d.Broken("the VM was booted on %v", d.World.RunsOn(d.vm()))
				}
			})
		})
	}
}

// Another host starts the VM, and fails before it can report that. The ledger's last host is then still the one that has
// the saved memory.
func TestMemoryIsNotResumedAfterAnUnreportedStart(t *testing.T) {
	withShortRestartAfter(t, 5, func(d *desk) {
		target := d.allBut(d.h)[slices.IndexFunc(d.allBut(d.h), func(h *sim.Host) bool { return h != d.at })]
		setPolicy(d.Cluster, d.h.N(), haven.Policy{AllowedHosts: []haven.HostID{d.h.ID, target.ID}})
		d.Once(func(e sim.Event) bool { return e.What == sim.StartCall && e.VM == d.vm() }, func(sim.Event) {
			d.After(0, func() { d.Silence(target, true) })
			d.After(time.Second, func() { target.PowerOff(false) })
		})
		d.rebootWithPOST(2*restartAfter, sim.SuspendGuests)
		d.untilRunsElsewhere(restartAfter + 30*time.Second)
		d.Sleep(30 * time.Second)
		d.Ledger(func(s *ledger.State) {
			if last := s.VMs[d.vm()].LastHost; last != d.h.ID {
				d.Broken("the start on %s was reported", last)
			}
		})
		d.Recovered(2*restartAfter, d.h.N())
		if d.wantOnlyOn(d.h); d.h.Machine.Resumed(d.vm()) {
			d.Broken("the VM resumed its old memory")
		}
	})
}
