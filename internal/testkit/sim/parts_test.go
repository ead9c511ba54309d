package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery/hardware"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// withSensors plays a script on hosts whose parts have all read good. Its mailbox gets the messages for people.
func withSensors(t *testing.T, hosts, vms int, script func(*partCheck, *mailbox)) {
	t.Helper()
	var box mailbox
	whenReady(t, func(s *sim.Scenario) {
		installed(hosts, setup.Plan{})(s)
		s.VMs, s.Sensors, s.Wrap = vms, true, box.wrap
	}, func(d *desk) {
		k := d.checkParts()
		defer k.stop()
		d.Sleep(partsAreKnownAfter)
		script(k, &box)
	})
}

// wantAboutHardware checks the messages about hardware since the last call. Each must contain its text.
func (b *mailbox) wantAboutHardware(k *partCheck, texts ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var got []string
	for _, e := range b.events {
		if e.Kind == notify.KindHardwareFault || e.Kind == notify.KindHardwareFaultOver {
			got = append(got, showMessage(e))
		}
	}
	k.t.Log(strings.Join(got, "\n"))
	if !slices.EqualFunc(got, texts, func(message, text string) bool { return strings.Contains(message, k.fill(text)) }) {
		k.Broken("the messages are %q, want %q", got, texts)
	}
	b.events = nil
}

func (k *partCheck) untilDegree(h *sim.Host, want haven.Degree, limit time.Duration) {
	k.Until(fmt.Sprintf("the degree %s of %s", want, h.ID), limit, func() bool { return k.hardwareOf(h).Degree() == want })
}

func (k *partCheck) wantOn(vm int, h *sim.Host) {
	if at := k.World.RunsOn(sim.VMID(vm)); !slices.Equal(at, []haven.HostID{h.ID}) {
		k.Broken("vm%d runs on %v, want %s", vm, at, h.ID)
	}
}

func (k *partCheck) slowMigrations(takes time.Duration) {
	for _, h := range k.Hosts() {
		h.Machine.MoveTakes(takes)
	}
}

func TestFailingHostIsEmptiedBeforeItGoesDown(t *testing.T) {
	for name, master := range map[string]bool{"a follower": false, "the master": true} {
		t.Run(name, func(t *testing.T) {
			withSensors(t, 3, 12, func(k *partCheck, box *mailbox) {
				if master {
					k.h, k.at = k.at, k.h
				}
				n := k.h.N()
				k.expect(fmt.Sprintf("haven vm set vm%d priority=highest", n+9), 0)
				k.expect(fmt.Sprintf("haven vm unprotect vm%d --reason test", n+3), 0)
				k.expect("haven hosts {host}", 0, "Hardware: ok", "Fan 4 ok bmc", "bond0 ok kernel")
				began := k.Now()
				k.undisturbed(func() {
					k.fail(k.h, cpuHeat)
					k.untilEmpty(150*time.Second, k.h)
					k.Sleep(began + 3*time.Minute - k.Now())
				})
				moves := k.moves()
				highest := slices.IndexFunc(moves, func(m hardwareMove) bool { return m.vm == sim.VMID(n+9) })
				if len(moves) != 4 || highest > 1 || moves[0].at-began > firstMigrationWithin { // Two VMs migrate at once.
					k.Broken("the fault began at %s, and the migrations are %+v", began, moves)
				}
				k.expect("haven status --nagios", 1, "hardware of {host} is failing")
				k.expect("haven status --check", cli.ExitUnhealthy, `temperature "CPU" is critically high`, "No VM runs there")
				k.expect("haven vm migrate {vm} {host}", cli.ExitRefused, "haven host acknowledge {host}")
				k.expect("haven audit", 0, "from the failing host {host}")
				box.wantAboutHardware(k, "The hardware of {host} is failing")
				k.undisturbed(func() {
					k.h.PowerOff(false)
					k.Sleep(90 * time.Second)
				})
				box.wantAboutHardware(k)
			})
		})
	}
}

func TestDegradedHostIsTheLastChoice(t *testing.T) {
	withSensors(t, 3, 3, func(k *partCheck, box *mailbox) {
		others := k.allBut(k.h)
		victim, sound := others[0], others[1]
		k.at = sound
		k.expect(fmt.Sprintf("haven vm set vm%d preferred_hosts={host}", victim.N()), 0)
		k.h.SetPart(firstFan, haven.PartCritical)
		k.Calm(2 * time.Minute)
		box.wantAboutHardware(k, "haven maintenance on {host} --migrate")
		k.expect("haven hosts", 0, `hardware degraded: fan "Fan 1" has failed`)
		k.expect("haven status --check", 0, "The hardware of {host} is degraded")
		k.expect("haven status --nagios", 1, "{host} is degraded")

		k.expect(fmt.Sprintf("haven maintenance on %s --migrate --wait", victim.ID), 0)
		k.wantOn(victim.N(), sound)
		k.expect(fmt.Sprintf("haven maintenance off %s", victim.ID), 0)
		k.expect(fmt.Sprintf("haven vm migrate vm%d %s --wait", victim.N(), victim.ID), 0)
		k.Sleep(10 * time.Second)
		k.expect(fmt.Sprintf("haven plan --fail %s", victim.ID), 0, string(sound.ID), "!{host}")
		victim.PowerOff(false)
		k.Recovered(time.Minute, victim.N())
		k.wantOn(victim.N(), sound)
	})
}

// The test follows the advice for a degraded host, and then repairs it.
func TestRepairedHostTakesVMsAgain(t *testing.T) {
	withSensors(t, 3, 3, func(k *partCheck, box *mailbox) {
		k.expect("haven config set migration.failback=true", 0)
		k.h.SetPart(firstPSU, haven.PartAbsent)
		k.Calm(2 * time.Minute)
		const advised = "haven maintenance on {host} --migrate --when-possible"
		box.wantAboutHardware(k, advised)
		k.expect(advised, 0)
		k.untilEmpty(time.Minute, k.h)
		k.h.RepairParts()
		k.expect("haven maintenance off {host}", 0)
		k.Calm(hardware.RepairedAfter - time.Minute)
		k.untilEmpty(time.Second, k.h)
		k.Calm(150 * time.Second)
		k.wantOn(k.h.N(), k.h)
		box.wantAboutHardware(k, "Resolved: The hardware of {host} is degraded")
	})
}

func TestFaultAtTheFirstReadingIsOnlyReported(t *testing.T) {
	withSensors(t, 2, 2, func(k *partCheck, box *mailbox) {
		k.h.SetPart(sim.BMCPart(haven.PartTemperature, "Backplane"), haven.PartCritical)
		k.h.SetPart(sim.BMCPart(haven.PartPowerSupply, "PSU 3"), haven.PartAbsent)
		k.Calm(2 * time.Minute)
		box.wantAboutHardware(k, "haven host acknowledge {host}")
		k.expect("haven hosts", 0, "Backplane", "only reported", "!PSU 3", "!failing")
		k.expect("haven host acknowledge {host}", 0, "Acknowledged on {host}", "Backplane")
		k.expect("haven status --nagios", 0)
		k.expect("haven host acknowledge {host}", cli.ExitRefused, "no hardware fault")
	})
}

func TestCommonCauseIsOneMessageAndMovesNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		hosts   int
		trouble func(*partCheck)
		title   string
	}{
		"a hot room":                 {3, func(k *partCheck) { k.heatRoom(k.Hosts(), time.Second) }, "too hot"},
		"two hosts, 2 minutes apart": {2, func(k *partCheck) { k.heatRoom(k.Hosts(), 2*time.Minute) }, "too hot"},
		"three of five, 2 min apart": {5, func(k *partCheck) { k.heatRoom(k.Hosts()[:3], 2*time.Minute) }, "too hot"},
		"a lost feed": {3, func(k *partCheck) {
			for _, h := range k.Hosts() {
				h.SetPart(firstPSU, haven.PartCritical)
			}
		}, "lost a power supply"},
	} {
		t.Run(name, func(t *testing.T) {
			withSensors(t, tt.hosts, tt.hosts, func(k *partCheck, box *mailbox) {
				k.undisturbed(func() {
					tt.trouble(k)
					k.Sleep(4 * time.Minute)
					box.wantAboutHardware(k, tt.title)
					k.expect("haven status", 0, tt.title, "moves no VM")
					for _, h := range k.Hosts() {
						h.RepairParts()
						k.Sleep(30 * time.Second)
					}
					k.Sleep(hardware.RepairedAfter + time.Minute)
					box.wantAboutHardware(k, "Resolved: Most hosts")
				})
			})
		})
	}
}

func TestOneHostIsEmptiedAtATime(t *testing.T) {
	withSensors(t, 5, 10, func(k *partCheck, box *mailbox) {
		k.slowMigrations(20 * time.Second)
		stuck, first, second := k.At(1), k.At(2), k.At(3)
		k.h = stuck
		k.expect("haven vm set vm1 allowed_hosts={host}", 0)
		k.expect("haven vm set vm6 allowed_hosts={host}", 0)
		k.expect("haven vm unprotect vm6 --reason test", 0)
		k.undisturbed(func() {
			k.fail(stuck, ownDisk)
			k.Sleep(10 * time.Second)
			k.fail(first, ownMemory)
			k.fail(second, ownMemory)
			k.untilEmpty(3*time.Minute, first, second)
			k.Sleep(time.Minute)
		})
		if moves := k.moves(); len(moves) != 4 {
			k.Broken("the migrations are %+v", moves)
		}
		k.expect("haven status", 0, "vm1 cannot move: .*only on {host}", "vm6 cannot move: .*only on {host}")
		k.Ledger(func(s *ledger.State) {
			if s.VMs[sim.VMID(6)] != nil {
				k.Broken("the unprotected VM that cannot move is still tracked, so its autostart is off")
			}
		})
	})
}

func TestFlappingSensorMovesNothingTwice(t *testing.T) {
	withSensors(t, 2, 2, func(k *partCheck, _ *mailbox) {
		flap := func(bad, good time.Duration) {
			k.h.SetPart(cpuHeat, haven.PartCritical)
			k.Calm(bad)
			k.h.RepairParts()
			k.Calm(good)
		}
		quiet := k.hardwareOf(k.h).Revision
		flap(25*time.Second, 25*time.Second)
		flap(25*time.Second, 25*time.Second)
		k.mayEmpty(k.h, true)
		if got := k.hardwareOf(k.h).Revision; got != quiet {
			k.Broken("short flaps have caused %d commits", got-quiet)
		}
		flap(firstMigrationWithin, 30*time.Second)
		k.untilEmpty(time.Second, k.h)
		k.mayEmpty(k.h, false)
		k.untilDegree(k.h, haven.DegreeNone, hardware.RepairedAfter)
		k.expect("haven vm migrate {vm} {host} --wait", 0)
		flap(firstMigrationWithin, 30*time.Second)
		k.wantOn(k.h.N(), k.h)
		k.expect("haven status", 0, "within the last week")
	})
}

func TestAcknowledgementStopsTheEmptying(t *testing.T) {
	withSensors(t, 3, 3, func(k *partCheck, _ *mailbox) {
		k.slowMigrations(2 * time.Minute)
		k.fail(k.h, cpuHeat)
		k.Until("a migration", firstMigrationWithin, func() bool { return len(k.moves()) > 0 })
		k.expect("haven host acknowledge {host} --reason 'the sensor is loose'", 0)
		k.mayEmpty(k.h, false)
		restartAgent(k.Cluster, k.Master())
		k.Calm(3 * time.Minute)
		k.wantOn(k.h.N(), k.h)
		k.expect("haven status --check", 0, "!hardware")
		k.expect("haven hosts", 0, "acknowledged by root")
	})
}

// The part must count as changed although this master and this boot have never seen it work.
func TestKnownPartsOutlastTheMasterAndTheBoot(t *testing.T) {
	withSensors(t, 3, 3, func(k *partCheck, _ *mailbox) {
		k.h = k.Master()
		k.h.PowerOff(false)
		k.h.SetPart(firstPSU, haven.PartAbsent)
		k.Recovered(time.Minute, k.h.N())
		k.Sleep(time.Minute) // Its fans stand still meanwhile.
		k.h.PowerOn()
		k.untilDegree(k.h, haven.DegreeDegraded, 2*time.Minute)
		if faults := k.hardwareOf(k.h).Faults; len(faults) != 1 || faults[0].Part.Name != firstPSU.Name {
			k.Broken("the faults are %+v", faults)
		}
	})
}

func TestFailingHostStaysProtected(t *testing.T) {
	for name, fail := range map[string]func(*desk){"it hangs": freezeHost, "it switches itself off": switchHostOff} {
		t.Run(name, func(t *testing.T) {
			withSensors(t, 3, 3, func(k *partCheck, _ *mailbox) {
				k.slowMigrations(2 * time.Minute)
				k.fail(k.h, ownMemory)
				k.Until("a migration", firstMigrationWithin, func() bool { return len(k.moves()) > 0 })
				k.Sleep(10 * time.Second)
				k.expect("haven status", 0, "Haven is migrating its VMs")
				fail(k.desk)
				k.Recovered(time.Minute, k.h.N())
				k.wantCount(sim.StartCall, 1)
			})
		})
	}
}

func TestOperatorCanForbidTheEmptying(t *testing.T) {
	const set = "haven config set response.hardware.action="
	for name, tt := range map[string]struct{ forbid, shows, allow string }{
		"disarmed": {"haven disarm --reason test", "because recovery is disarmed", "haven arm"},
		"report":   {set + "report --reason test", "because response.hardware.action is report", set + "migrate"},
		"off":      {set + "off --reason test", "!hardware", ""},
	} {
		t.Run(name, func(t *testing.T) {
			withSensors(t, 3, 3, func(k *partCheck, _ *mailbox) {
				k.expect(tt.forbid, 0)
				k.h.SetPart(cpuHeat, haven.PartCritical)
				k.Calm(2 * time.Minute)
				k.expect("haven status", 0, tt.shows)
				if tt.allow != "" {
					k.mayEmpty(k.h, true)
					k.expect(tt.allow, 0)
					k.untilEmpty(30*time.Second, k.h)
				}
			})
		})
	}
}
