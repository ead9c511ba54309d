package sim_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

const fullRoll = "haven roll --run " + sim.Upgrade + " --reboot --check " + sim.HealthCheck

// whenReady runs a script on a cluster that allows the simulator's programs, once failover is ready.
func whenReady(t *testing.T, setUp func(*sim.Scenario), script func(*desk)) {
	t.Helper()
	atDesk(t, func(s *sim.Scenario) {
		s.Config = func(yaml string) string {
			return yaml + fmt.Sprintf("allowed_programs: [%s, %s]\n", sim.Upgrade, sim.HealthCheck)
		}
		if setUp != nil {
			setUp(s)
		}
	}, func(d *desk) {
		d.untilReady()
		script(d)
	})
}

// poll is Until for a condition that costs a request.
func (d *desk) poll(what string, limit time.Duration, ok func() bool) {
	d.Until(what, limit, func() bool {
		d.Sleep(time.Second)
		return ok()
	})
}

func (d *desk) untilReady() {
	d.poll("readiness", 5*time.Minute, func() bool {
		st, err := d.Status(d.at)
		open := true
		d.Ledger(func(s *ledger.State) { open = len(s.OpenIncidents()) > 0 })
		return err == nil && st.Readiness != nil && st.Readiness.State == client.ReadinessReady && !open
	})
}

// wantHome checks that each VM runs on its first host, that no host is in maintenance, and how many
// VMs Haven has booted.
func (d *desk) wantHome(starts int) {
	for n := 1; n <= 3; n++ {
		if at := d.World.RunsOn(sim.VMID(n)); !slices.Equal(at, []haven.HostID{d.At(n).ID}) {
			d.Broken("vm%d runs on %v", n, at)
		}
	}
	d.Ledger(func(s *ledger.State) {
		for _, h := range s.Hosts {
			if h.Maintenance != nil {
				d.Broken("%s is in maintenance", h.ID)
			}
		}
	})
	if got, fenced := d.Count(sim.StartCall), d.Count(sim.BMCOff); got != starts || fenced > 0 {
		d.Broken("%d starts and %d power-offs, want %d and none", got, fenced, starts)
	}
}

func (d *desk) wantPrograms(n int) {
	if got := d.Count(sim.ProgramRuns); got != n {
		d.Broken("%d programs ran, want %d", got, n)
	}
}

// killMasterAt kills the master right after the k-th command that matches. It returns their count.
func (d *desk) killMasterAt(k int, kill func(*sim.Host), matches func(ledger.Command) bool) *atomic.Int64 {
	var count atomic.Int64
	d.On(func(e sim.Event) {
		if e.What == sim.Commit && e.Refused == nil && matches(e.Command) && count.Add(1) == int64(k) {
			kill(d.Host(e.Host))
		}
	})
	return &count
}

func (d *desk) crashAgent(m *sim.Host) {
	m.KillAgent()
	d.After(4*time.Second, m.StartAgent)
}

func isOneOf(kinds ...string) func(ledger.Command) bool {
	return func(c ledger.Command) bool { return slices.Contains(kinds, ledger.Kind(c)) }
}

// eachStep runs a test for each of n steps in the nightly run, and otherwise for the sample.
func eachStep(t *testing.T, name string, n, sample int, test func(t *testing.T, k int)) {
	for k := 1; k <= n; k++ {
		if *flagSeeds > 0 || k == sample {
			t.Run(fmt.Sprintf("%s-%d", name, k), func(t *testing.T) { test(t, k) })
		}
	}
}

func TestMasterDiesDuringRoll(t *testing.T) {
	const steps = 1 + 3*(7+4) // Each host has seven steps, and two migrations of two entries.
	ofRoll := isOneOf("begin-roll", "advance-roll", "begin-migration", "move-vm")
	finish := func(d *desk) {
		d.haven(fullRoll+" --detach", false) // Its answer may die with the master.
		d.poll("the end of the roll", 20*time.Minute, func() bool {
			var r ledger.RollProgress
			d.Ledger(func(s *ledger.State) {
				if s.Rollout != nil && len(s.OpenIncidents()) == 0 {
					r = s.Rollout.RollProgress
				}
			})
			if r.State == ledger.RollPaused {
				d.at = d.Master()
				d.expect("haven roll status", 0, "has an incident")
				d.haven("haven roll resume --detach", false)
			}
			return r.State == ledger.RollDone
		})
		d.wantPrograms(6)
	}
	eachStep(t, "agent", steps, 5, func(t *testing.T, k int) {
		whenReady(t, nil, func(d *desk) {
			count := d.killMasterAt(k, d.crashAgent, ofRoll)
			finish(d)
			d.wantHome(0)
			if boots := len(d.Since(time.Second, "power-on")); boots != 3 || count.Load() < steps {
				d.Broken("%d reboots in %d steps", boots, count.Load())
			}
		})
	})
	eachStep(t, "host", steps, 0, func(t *testing.T, k int) {
		whenReady(t, func(s *sim.Scenario) { s.Unsettled = false }, func(d *desk) {
			d.killMasterAt(k, func(m *sim.Host) {
				d.After(0, func() { m.PowerOff(false) })
				d.After(20*time.Second, m.PowerOn)
			}, ofRoll)
			finish(d)
		})
	})
}

// The plan names no target, and counts the migrations that the roll then makes.
func TestRollMakesTheMigrationsOfItsPlan(t *testing.T) {
	vms := 60
	if testing.Short() {
		vms = 12
	}
	whenReady(t, func(s *sim.Scenario) { s.Hosts, s.VMs = 4, vms }, func(d *desk) {
		var migrations atomic.Int64
		d.On(func(e sim.Event) {
			if _, begins := e.Command.(ledger.BeginMigration); begins && e.What == sim.Commit && e.Refused == nil {
				migrations.Add(1)
			}
		})
		d.expect("haven roll --reboot --dry-run", 0, fmt.Sprintf("The plan has %d migrations: %d away and %[2]d back", 2*vms, vms), "!migrates to kvm")
		d.expect("haven roll --reboot", 0, "4 of 4 hosts completed")
		if got := migrations.Load(); got != int64(2*vms) {
			d.Broken("%d migrations, want %d", got, 2*vms)
		}
		d.wantHome(0)
	})
}

func TestRollFaults(t *testing.T) {
	for name, script := range map[string]func(*desk){
		"failing program": rollWithFailingProgram, "unmovable VM": rollWithUnmovableVM, "host does not return": rollWithLostHost,
		"second host dies": rollWithSecondFailure, "pause and cancel": rollCancelled, "unprotected VM": rollWithUnprotectedVM,
		"host hangs in its drain": rollWithHungHost, "migration fails": rollWithFailingMigration,
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "failing program" && name != "unmovable VM" {
				t.Skip("the nightly run plays this")
			}
			whenReady(t, nil, script)
		})
	}
}

func rollWithFailingProgram(d *desk) {
	d.expect("haven roll --run /bin/other", cli.ExitRefused, "not in allowed_programs")
	d.expect("haven roll --run upgrade", cli.ExitFailed, "absolute path")
	d.expect("haven roll --reboot --hosts kvm-9", cli.ExitRefused, `no host "kvm-9"`)
	d.expect("haven roll resume", cli.ExitRefused, "no roll is in progress")
	boot := d.h.Boot()
	d.h.BreakServices(sim.ServiceFaults{Failing: sim.Upgrade})
	d.expect(fullRoll+" --hosts {host}", cli.ExitFailed, "paused at {host}, step run", "exit status 1", "journalctl -u haven-roll-", "haven roll resume")
	d.expect(fullRoll, cli.ExitRefused, "is paused")
	d.expect("haven status", 0, "A roll is paused", "!maintenance off")
	if d.wantPrograms(1); d.h.Boot() != boot {
		d.Broken("the host rebooted after the failure")
	}
	d.h.BreakServices(sim.ServiceFaults{Failing: sim.HealthCheck})
	d.expect("haven roll resume", cli.ExitFailed, "step check")
	d.expect("haven roll skip", 0, "{host} skipped")
	d.expect("haven audit", 0, "started a roll", "skipped a step of the roll")
	d.wantPrograms(3)
	d.wantHome(0)
}

func rollWithUnmovableVM(d *desk) {
	d.expect("haven vm set {vm} allowed_hosts={host}", 0)
	d.expect("haven roll --reboot --dry-run", cli.ExitFailed, "migrates to another host and back", "the quorum needs", "{vm} cannot migrate", "--stop {vm}")
	d.expect("haven roll --reboot", cli.ExitRefused, "--stop {vm}")
	d.expect("haven roll --reboot --stop vm9", cli.ExitRefused, `no VM "vm9"`)
	d.wantHome(0)
	d.expect("haven roll --reboot --hosts {host} --stop {vm}", 0, "1 of 1 host completed")
	d.wantHome(1)
}

func rollWithUnprotectedVM(d *desk) {
	d.expect("haven vm unprotect {vm}", 0)
	d.Sleep(10 * time.Second)
	d.expect("haven roll --reboot --dry-run", 0, "{vm} migrates to")
	d.expect(fullRoll, 0, "3 of 3 hosts completed")
	d.wantHome(0)
}

func rollWithLostHost(d *desk) {
	d.h.BreakServices(sim.ServiceFaults{StaysOff: true})
	d.expect("haven roll --reboot --boot-timeout 1m", cli.ExitFailed, "paused at {host}, step reboot", "timed out")
	d.expect("haven roll skip", cli.ExitFailed, "step prepare", "no majority", "haven maintenance off {host}")
	d.h.PowerOn()
	d.expect("haven maintenance off {host}", 0)
	d.expect("haven roll resume", 0, "2 of 3 hosts completed")
	d.wantHome(0)
}

func rollWithSecondFailure(d *desk) {
	other := d.Hosts()[slices.IndexFunc(d.Hosts(), func(h *sim.Host) bool { return h != d.at && h != d.h })]
	boot := d.h.Boot()
	d.Once(sim.Is(sim.ProgramRuns), func(sim.Event) { d.After(0, func() { other.PowerOff(false) }) })
	d.expect("haven roll --reboot --hosts {host} --run "+sim.HealthCheck, cli.ExitFailed, string(other.ID)+" has an incident")
	d.Recovered(time.Minute, other.N())
	if d.h.Boot() != boot {
		d.Broken("the host rebooted although the quorum needed it")
	}
	other.PowerOn()
	d.untilReady()
	d.expect("haven roll resume", 0, "1 of 1 host completed")
	d.wantPrograms(1)
}

func rollWithHungHost(d *desk) {
	d.h.Machine.Deaf(true)
	d.After(5*time.Second, func() { d.h.Freeze(true) })
	d.expect("haven roll --reboot --hosts {host} --stop {vm}", cli.ExitFailed, "step prepare", "{host} has an incident")
	d.Recovered(time.Minute, d.h.N())
}

func rollWithFailingMigration(d *desk) {
	d.h.Machine.MoveTakes(2 * time.Second)
	off := d.On(func(e sim.Event) {
		if m, begins := e.Command.(ledger.BeginMigration); begins {
			d.After(time.Second, func() { d.Host(m.Migration.To).Machine.BreakMigration(d.vm()) })
		}
	})
	d.expect(fullRoll+" --hosts {host}", cli.ExitFailed, "step drain", "{vm} could not migrate")
	d.wantPrograms(0)
	off()
	d.expect("haven roll resume", 0)
	d.wantHome(0)
}

func rollCancelled(d *desk) {
	d.h.Machine.MoveTakes(5 * time.Second)
	d.expect(fullRoll+" --hosts {host} --detach", 0)
	d.Sleep(3 * time.Second)
	d.expect("haven maintenance off {host}", cli.ExitRefused, "haven roll pause")
	d.expect("haven status", 0, "3 of 3 protected VMs running", "!maintenance off", "!would not work")
	d.expect("haven roll pause", 0, "paused at {host}, step drain")
	d.Sleep(20 * time.Second)
	d.expect("haven roll status", 0, "{host} paused during its drain; 1 VM not back yet")
	d.expect("haven roll cancel", 0, "cancelled", "!stays in maintenance")
	d.Sleep(30 * time.Second)
	d.expect("haven roll status", 0, "{host} cancelled during its drain", "!not back yet")
	d.wantPrograms(0)
	d.wantHome(0)
}
