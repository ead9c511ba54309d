package sim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestSiteSeeds plays events that hit a site of slow servers or some of its hosts, often during planned
// work, and checks P12 beside the other rules.
func TestSiteSeeds(t *testing.T) {
	failedWithoutGuests := []uint64{
		7,         // The source of a migration loses power, and the VM is down although its target has a copy.
		72,        // The master of two hosts alone loses its cables, which is no outage of the other.
		108,       // A kernel starts half a second before its power-off.
		158,       // The master keeps its quorum with two of five hosts, because two others no longer vote.
		840074,    // The status blamed the master's BMC for a minute after its switch had returned.
		208210136, // A power-on waits for a quorum, and commits only after its host has booted.
		208215065, // An operator resets the power-off limit, and Haven then fences a fourth host.
		208215081, // No host boots by itself after a blackout during maintenance.
		270104211, // P12: an operator confirmed a host off a second after Haven's own power-off.
		270110380, // The operator ends a maintenance while the only host that could give a quorum is in its POST.
		270110489, // P12: a cluster shutdown ended by itself, and a host that still booted was powered off.
		271195022, // A host that booted later took over the messages, and waited 90 s again.
		270110573, // P12: the same after a blackout during a roll, with a storage lease.
		270120134, // The last message asked for a command that the status had dropped minutes ago.
		271255011, // P12: an operator ended a maintenance after a power cut, and the host was powered off in its POST.
		271285059, // A cluster shutdown came before the message that there was a master again.
		271365165, // The only host that ran hung, so that nobody could power it off.
		271620018, // A BMC's test timed out just after the network had returned, and its retest came 30 s later.
		271660007, // P12: two hosts that were in their POST lost their votes during a cluster shutdown.
		271700038, // The agent that had reported the lost quorum ended on a full disk, and nobody reported the end.
		271215006, // Each "haven vm retry" began the delay of the message about the failed start again.
	}
	failedBefore := []uint64{
		280102006, // Critical messages waited for their retry for minutes after the network had returned.
		280102215, // The status advised migrating a VM from a host whose agent was down.
		280102296, // A VM stayed on a failing host, because a false alarm had moved it from the only other one.
	}
	playSites(t, seedsAnd(3, append(failedBefore, failedWithoutGuests...)...), failedWithoutGuests, true, func(s site) {
		s.drawServers()
		s.playWithGuests(func(s site) {
			s.playWithParts(func(s site) { s.play(append(s.siteEvents(), s.hostEvents()...)) })
			if s.oneIn(3) {
				s.agentDies()
			}
		})
	})
}

// TestInstantSiteSeeds is TestSiteSeeds for hosts without a POST, such as virtual machines.
func TestInstantSiteSeeds(t *testing.T) {
	failedWithoutGuests := []uint64{
		47,        // P12: no VM started from a busy NAS.
		108,       // The status blamed the only host whose storage worked.
		154,       // The status blamed the storage for an agent that hung on its system disk.
		255,       // The status blamed a BMC that had its power back.
		278,       // P12: after an interrupted migration, a VM waited for a silent host that was neither end.
		7069,      // P12: power returned during a cluster shutdown, and the wait for a missing host began late.
		270104006, // The advised retry was refused while Haven's own retry was in progress.
	}
	playSites(t, seedsAnd(0, failedWithoutGuests...), failedWithoutGuests, false, func(s site) {
		s.playWithGuests(func(s site) { s.play(s.siteEvents()) })
	})
}

// playSites plays each seed. Those in withoutGuests found bugs with VMs that had no network and hosts that had no
// sensors, and stay as they were.
func playSites(t *testing.T, seeds, withoutGuests []uint64, faultyChips bool, play func(site)) {
	t.Helper()
	plans := []setup.Plan{{}, {Watchdog: true}, {}, {Watchdog: true, PatientWatchdog: true}}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bootTakes := []time.Duration{4 * time.Second, 45 * time.Second}[seed/12%2]
			whenReady(t, func(s *sim.Scenario) {
				plan := plans[seed%4]
				plan.Lease = drawsLeases(seed)
				installed([]int{2, 3, 5}[seed%3], plan)(s)
				s.NoBMCs = plan.Lease && seed/48%2 == 0
				s.Seed, s.Unsettled, s.Logs = seed, false, true
				s.BootTakes = bootTakes
				s.GuestNetwork = !slices.Contains(withoutGuests, seed)
				s.Sensors = s.GuestNetwork
				if faultyChips {
					s.Chips = drawChips(seed)
				}
				checkStatus(t, s, seed%5 < 2) // In the others, P12 must hold without an operator.
				checkMessages(t, s)
			}, func(d *desk) {
				if drawsLeases(seed) {
					d.untilOnlyLeased(d.Hosts()...)
				}
				play(site{
					desk: d, seed: seed, r: rand.New(rand.NewPCG(seed, 12)), bootTakes: bootTakes,
					noStartIsDue: d.CompareWithPlainLibvirt(), sensors: !slices.Contains(withoutGuests, seed),
				})
			})
		})
	}
}

// drawsLeases gives storage leases to half of the sites with more than two hosts, which is a third of all. The seeds
// that found bugs without leases stay as they were.
func drawsLeases(seed uint64) bool {
	return seed%3 != 0 && seed/24%2 == 1 && !slices.Contains([]uint64{840074, 208215065, 47, 278, 270104006}, seed)
}

func (s site) siteEvents() []func() {
	return []func(){s.switchReboots, s.switchReboots, s.nasReboots, s.nasIsSlow, s.systemDiskFails, s.powerFails, s.powerFails, s.upsShutsDown, s.upsShutsDown}
}

func (s site) play(events []func()) {
	endWork := s.beginWork()
	if s.afterWorkBegins != nil {
		s.afterWorkBegins()
	}
	for range 1 + s.r.IntN(3)/2 {
		s.Sleep(s.between(time.Second, 40*time.Second))
		s.sitAtMaster()
		events[s.r.IntN(len(events))]()
	}
	s.awaitStarts()
	endWork()
	s.awaitStarts()
}

// sitAtMaster moves the operator to the master, if there is one.
func (s site) sitAtMaster() {
	if m := s.Master(); m != nil {
		s.at = m
	}
}

// switchOnForAQuorum switches hosts on by hand, and resets those that hang, if most of them are down, so that there
// can be no master.
func (s site) switchOnForAQuorum() {
	down := slices.DeleteFunc(slices.Clone(s.Hosts()), func(h *sim.Host) bool { return (h.Boot() != "" && !h.Frozen()) || h.Booting() })
	if s.Master() != nil || len(down) <= len(s.Hosts())/2 {
		return
	}
	for _, h := range down {
		if h.Frozen() {
			h.PowerOff(false)
		}
		h.PowerOn()
	}
	s.awaitStarts()
}

// beginWork begins planned work in two of three seeds, and returns what ends it.
func (s site) beginWork() (end func()) {
	s.h = s.anyHost()
	command := func(line string) {
		s.switchOnForAQuorum()
		if s.Master() == nil && slices.ContainsFunc(s.Hosts(), (*sim.Host).Booting) {
			s.awaitStarts()
		}
		s.Until("a master", 2*time.Minute, func() bool { return s.Master() != nil })
		s.sitAtMaster()
		s.haven(line, false) // The event may have made it unnecessary.
	}
	work := s.r.IntN(8)
	if s.pinned && work > 0 { // The other kinds of work empty a host.
		return func() {}
	}
	switch work {
	case 0:
		s.expect("haven disarm --reason work", 0)
		return func() { command("haven arm") }
	case 1:
		s.expect("haven maintenance on {host} --migrate", 0)
		return func() { command("haven maintenance off {host}") }
	case 2:
		s.expect("haven maintenance on {host} --migrate", 0)
		s.Until("an empty host", time.Minute, func() bool { return len(s.h.Machine.Present()) == 0 })
		s.h.Halt()
		return func() { s.h.PowerOn(); command("haven maintenance off {host}") }
	case 3, 4:
		if s.noRolls {
			break
		}
		s.expect(fullRoll+" --detach", 0)
		return func() {
			active := false
			s.Ledger(func(l *ledger.State) { active = l.Rollout.Active() })
			if active {
				command("haven roll cancel")
			}
		}
	}
	return func() {}
}

func TestLateSwitchPort(t *testing.T) {
	// reboot takes the one switch down for 90 s. All ports but that of d.h then return.
	reboot := func(d *desk) {
		d.CompareWithPlainLibvirt()
		for _, h := range d.Hosts() {
			d.Silence(h, true)
		}
		d.Sleep(90 * time.Second)
		for _, h := range d.allBut(d.h) {
			d.Silence(h, false)
		}
	}
	for name, script := range map[string]func(*desk){
		"it is not powered off": func(d *desk) {
			reboot(d)
			d.Calm(time.Minute)
			d.expect("haven status", 0, "has not returned", "stops waiting for {host}", "!presumed down")
			d.Calm(50 * time.Second)
			d.Silence(d.h, false)
			d.Calm(20 * time.Second)
			d.h.Freeze(true) // It is back, so this failure is its own.
			d.Recovered(20*time.Second, d.h.N())
		},
		"the wait ends": func(d *desk) {
			reboot(d)
			d.Recovered(150*time.Second, d.h.N())
		},
		"a proof does not wait": func(d *desk) {
			reboot(d)
			d.Calm(30 * time.Second)
			d.h.PowerOff(false)
			d.Recovered(15*time.Second, d.h.N())
		},
	} {
		for _, hosts := range []int{2, 3} {
			t.Run(fmt.Sprintf("%s, %d hosts", name, hosts), func(t *testing.T) { whenReady(t, installed(hosts, setup.Plan{}), script) })
		}
	}
}

// The new master has booted during the outage, so only the start-up grace protects the late host. The
// outdated gossip of a host that was merely cut off must not end it.
func TestOldGossipDoesNotEndTheGrace(t *testing.T) {
	whenReady(t, installed(5, setup.Plan{}), func(d *desk) {
		d.CompareWithPlainLibvirt()
		for _, h := range d.Hosts() {
			d.Silence(h, true)
		}
		for _, h := range d.Hosts()[:3] {
			h.PowerOff(true)
			d.Silence(h, false)
			d.After(10*time.Second, h.PowerOn)
		}
		d.Sleep(18 * time.Second)
		d.Silence(d.At(4), false)
		d.Sleep(time.Minute)
		d.expect("haven status", 0, "start-up grace")
	})
}

func TestVMsStartFromBusyNAS(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.cycleMains(d.Hosts()...)
		d.DelayStores(time.Second)
		d.Recovered(sim.StartsWithin, 1, 2, 3)
	})
}

// The extra report that announces a shutdown must not replace the host's list of VMs with none.
func TestVMsStayKnownAfterAnAnnouncement(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.After(0, d.h.ShutDown)
		for range 50 {
			d.Sleep(10 * time.Millisecond)
			if _, status := d.haven("haven status", false); strings.Contains(status, "unknown state") {
				d.Broken("a VM is in an unknown state:\n%s", status)
				break
			}
		}
		d.Until("the end of the shutdown", time.Minute, func() bool { return !d.h.HasPower() })
	})
}

func TestHostInShutdownRelaysAPowerOff(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		master := d.Master()
		others := d.allBut(master)
		d.CutFromBMCs(master, true)
		d.Sleep(5 * time.Minute) // A BMC that falls silent together with its host would delay the power-off.
		if err := others[0].Agent().Announce(context.Background(), haven.LeaveShutdown); err != nil {
			d.Broken("announce the shutdown: %v", err)
		}
		d.Sleep(5 * time.Second)
		others[1].Freeze(true)
		d.Recovered(time.Minute, others[1].N())
	})
}
