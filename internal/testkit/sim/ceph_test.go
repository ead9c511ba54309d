package sim_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// converged is three hosts that run Ceph, with the settings of 'haven init'.
func converged(plan setup.Plan) func(*sim.Scenario) {
	return func(s *sim.Scenario) {
		installed(3, plan)(s)
		s.Ceph = true
		new(cephProgram).onEveryHost(s)
	}
}

// cephSite is a desk at such a cluster, with the messages that its people get.
type cephSite struct {
	*desk
	box      *mailbox
	watchdog bool
}

// onCeph plays a script with and without the watchdog. d.h is a follower or the master.
func onCeph(t *testing.T, script func(cephSite)) {
	t.Helper()
	for _, watchdog := range []bool{false, true} {
		for _, role := range []string{"follower", "master"} {
			if testing.Short() && watchdog != (role == "master") {
				continue
			}
			t.Run(fmt.Sprintf("%s, watchdog %t", role, watchdog), func(t *testing.T) {
				box := &mailbox{}
				whenReady(t, func(s *sim.Scenario) {
					s.Wrap, s.Seed = box.wrap, seeds(1)[0]
					converged(setup.Plan{Watchdog: watchdog})(s)
				}, func(d *desk) {
					if watchdog {
						d.untilOnlyArmed(d.Hosts()...)
					}
					if role == "master" {
						d.at, d.h = d.h, d.at
					}
					d.Sleep(3 * time.Minute)
					box.take()
					d.CompareWithPlainLibvirt()
					script(cephSite{d, box, watchdog})
				})
			})
		}
	}
}

// wantStall waits for the next stall of Ceph and its end, and checks its length.
func (d *desk) wantStall(least, most time.Duration) {
	d.Until("a stall", 3*time.Minute, d.CephStalls)
	began := d.Now()
	d.Until("the end of the stall", most, func() bool { return !d.CephStalls() })
	if took := d.Now() - began; took < least {
		d.Broken("Ceph stalled for only %s, want %s", took, least)
	}
}

func TestCephDependsOnTheHosts(t *testing.T) {
	const grace, detected, peered = 20 * time.Second, 47 * time.Second, 7 * time.Second
	for name, script := range map[string]func(*desk){
		"a dead host stalls the others, and its return pauses them": func(d *desk) {
			d.h.PowerOff(true)
			d.Sleep(time.Second)
			if hosts, _ := d.Truth(); hosts[d.at.ID].Storage {
				d.Broken("%s still has its storage", d.at.ID)
			}
			d.wantStall(grace, detected)
			d.h.PowerOn()
			d.Until("its agent", time.Minute, d.h.Up)
			if d.CephStalls() {
				d.Broken("its OSD has started before its agent")
			}
			d.wantStall(time.Second/2, peered)
		},
		"a clean stop needs no grace": func(d *desk) {
			d.Hosts()[1].Halt()
			d.wantStall(time.Second, peered)
		},
		"that of the leading monitor needs an election": func(d *desk) {
			d.Hosts()[0].Halt()
			d.wantStall(15*time.Second, 15*time.Second+peered)
		},
		"a short loss of the network ends with it": func(d *desk) {
			d.Store(d.h, sim.StoreHangs)
			d.After(5*time.Second, func() { d.Store(d.h, "") })
			d.wantStall(4*time.Second, 6*time.Second)
		},
		"one host is not enough": func(d *desk) {
			for _, h := range d.allBut(d.at) {
				d.Store(h, sim.StoreHangs)
			}
			d.After(2*time.Minute, func() { d.Store(d.h, "") })
			d.wantStall(2*time.Minute+grace, 2*time.Minute+detected)
		},
	} {
		t.Run(name, func(t *testing.T) { whenReady(t, converged(setup.Plan{}), script) })
	}
}

// falseAlarm matches what is wrong to say while Ceph merely detects a dead host.
var falseAlarm = regexp.MustCompile(`unstable|Shared storage is down|repair the storage|storage has failed|lost its storage|no heartbeat store`)

// wantQuietMessages checks that people got at most that many messages, and no false alarm.
func (s cephSite) wantQuietMessages(most int) {
	s.Sleep(lastMessageWithin)
	messages := s.box.take()
	for _, e := range messages {
		if len(messages) > most || falseAlarm.MatchString(showMessage(e)) {
			s.Broken("one of %d messages: %s", len(messages), showMessage(e))
		}
	}
}

// spareOthers returns a check that no host but d.h has been reset or powered off since.
func (d *desk) spareOthers() (check func()) {
	boots := func() (all []string) {
		for _, h := range d.allBut(d.h) {
			all = append(all, string(h.Boot()))
		}
		return all
	}
	before := boots()
	return func() {
		if !slices.Equal(boots(), before) {
			d.Broken("the other hosts are in the boots %v, want %v", boots(), before)
		}
	}
}

func TestCephHostFails(t *testing.T) {
	for name, fail := range map[string]func(*desk){"switched off": switchHostOff, "hangs": freezeHost, "unplugged": unplugHost} {
		t.Run(name, func(t *testing.T) {
			onCeph(t, func(s cephSite) {
				wantOthersSpared := s.spareOthers()
				fail(s.desk)
				s.wantStall(20*time.Second, time.Minute)
				if name == "unplugged" && !s.watchdog { // Nothing can prove that it is off.
					s.Calm(time.Minute)
					s.follow(confirmHost, true)
				}
				s.Recovered(15*time.Second, s.h.N())
				s.wantQuietMessages(3)
				s.h.PowerOn()
				s.untilRejoined(s.h)
				s.Sleep(2 * time.Minute) // Its OSD returns.
				s.untilReady()
				s.wantQuietMessages(1)
				s.expect("haven status", 0, "!unstable")
				s.wantCount(sim.StartCall, 1)
				wantOthersSpared()
			})
		})
	}
}

// Ceph's default timers can stall the stores for 46 s. That is the host's own failure, and no outage to wait out.
func TestLongestCephStallDelaysNoPowerOff(t *testing.T) {
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		new(cephProgram).onEveryHost(s)
	}, func(d *desk) {
		d.h.Freeze(true)
		d.AllStores(sim.StoreHangs)
		d.Sleep(50 * time.Second)
		d.AllStores("")
		d.Recovered(15*time.Second, d.h.N())
	})
}

// A host whose port is late after a reboot of the switch gets its two minutes, although Ceph goes on without it.
func TestCephHostWithLateSwitchPortIsSpared(t *testing.T) {
	for name, cut := range map[string]func(*desk, *sim.Host, bool){
		"one switch": (*desk).Silence,
		"the others lose only Ceph's network": func(d *desk, h *sim.Host, on bool) {
			d.Store(h, map[bool]sim.StoreFault{true: sim.StoreHangs}[on])
		},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, converged(setup.Plan{}), func(d *desk) {
				d.CompareWithPlainLibvirt()
				d.Silence(d.h, true)
				for _, h := range d.allBut(d.h) {
					cut(d, h, true)
				}
				d.Sleep(45 * time.Second)
				for _, h := range d.allBut(d.h) {
					cut(d, h, false)
				}
				d.Calm(115 * time.Second)
				d.Silence(d.h, false)
				d.Calm(time.Minute)
			})
		})
	}
}

// Each loss and return of a host stalls the storage of the others, which is no dropout of theirs.
func TestCephStallsMakeNoHostUnstable(t *testing.T) {
	whenReady(t, converged(setup.Plan{}), func(d *desk) {
		for _, d.h = range d.Hosts() {
			d.h.PowerOff(false)
			d.wantStall(20*time.Second, time.Minute)
			d.h.PowerOn()
			d.wantStall(time.Second/2, 10*time.Second)
			d.Sleep(20 * time.Second)
			d.expect("haven status --verbose", 0, "!unstable")
		}
	})
}

// A stall that outlasts Ceph's timers needs a person, although it began with the failure of a host.
func TestLastingStallAfterHostFailureIsReported(t *testing.T) {
	var box mailbox
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		s.Wrap = box.wrap
	}, func(d *desk) {
		d.AllStores(sim.StoreHangs)
		d.h.Freeze(true)
		d.Sleep(45 * time.Second)
		d.expect("haven status", 0, "Shared storage has paused", "!repair the storage")
		d.Sleep(45 * time.Second)
		d.expect("haven status", 0, "Shared storage is down", "repair the storage")
		if sent := box.take(); !slices.ContainsFunc(sent, func(e notify.Event) bool { return strings.Contains(adviceIn(e), "repair the storage") }) {
			d.Broken("no message asks for the repair: %+v", sent)
		}
	})
}

func TestCephHostLosesOneNetwork(t *testing.T) {
	for name, network := range map[string]struct {
		cut    func(*desk)
		status string
	}{
		"Ceph's":     {func(d *desk) { d.Store(d.h, sim.StoreHangs) }, "{host} lost its storage"},
		"management": {func(d *desk) { d.Isolate(d.h, true) }, "{host} is cut off from the network"},
	} {
		t.Run(name, func(t *testing.T) {
			onCeph(t, func(s cephSite) {
				network.cut(s.desk)
				s.Calm(18 * time.Second)
				s.expect("haven status", 0, "!Shared storage is down", "!paused: shared storage", "!repair the storage server")
				s.Calm(5 * time.Minute)
				s.expect("haven status", 0, network.status, "!storage is down")
				s.HealAll()
				s.Calm(2 * time.Minute)
				s.untilReady()
				s.expect("haven status", 0, "!unstable")
				s.wantCount(sim.WatchdogFired, 0)
			})
		})
	}
}

func TestCephStartsAfterHaven(t *testing.T) {
	for name, stop := range map[string]func(*desk){
		"blackout": func(d *desk) { d.cycleMains() },
		"cluster shutdown": func(d *desk) {
			if err := d.Operate(client.PathShutdown, client.Act{Reason: "battery low"}); err != nil {
				d.Broken("shutdown: %v", err)
			}
			d.blackout(d.Hosts()...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onCeph(t, func(s cephSite) {
				stop(s.desk)
				s.h.PowerOn()
				s.powerReturns(s.allBut(s.h)...)
				s.untilReady()
				s.expect("haven status", 0, "!unstable")
				s.expectPowerCommands(0, 0)
				s.wantCount(sim.WatchdogFired, 0)
				s.wantCount(sim.StartCall, 3)
			})
		})
	}
}

// TestCephSiteSeeds is TestSiteSeeds for three hosts that are their own storage.
func TestCephSiteSeeds(t *testing.T) {
	plans := []setup.Plan{{}, {Watchdog: true}, {Watchdog: true, PatientWatchdog: true}}
	failedWithoutGuests := []uint64{
		271385019, // The report that announced a shutdown had no list of VMs, and the status blamed libvirt.
	}
	for _, seed := range seedsAnd(3, failedWithoutGuests...) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bootTakes := []time.Duration{4 * time.Second, 45 * time.Second}[seed/3%2]
			whenReady(t, func(s *sim.Scenario) {
				converged(plans[seed%3])(s)
				s.Seed, s.Unsettled, s.Logs = seed, false, true
				s.BootTakes, s.Chips = bootTakes, drawChips(seed)
				s.GuestNetwork = !slices.Contains(failedWithoutGuests, seed)
				checkStatus(t, s, seed%5 < 2)
				checkMessages(t, s)
			}, func(d *desk) {
				s := site{desk: d, seed: seed, r: rand.New(rand.NewPCG(seed, 102)), bootTakes: bootTakes, noStartIsDue: d.CompareWithPlainLibvirt(), noRolls: true}
				s.drawServers()
				s.playWithGuests(func(s site) {
					s.play(append(s.hostEvents(), s.switchReboots, s.powerFails, s.upsShutsDown, s.hostStaysDown, s.hostStaysDown, s.cephNetworkFails, s.cephNetworkFails))
					if s.oneIn(3) {
						s.agentDies()
					}
				})
			})
		})
	}
}

// hostStaysDown switches a host off, unplugs it or hangs it, for longer than a failover takes.
func (s site) hostStaysDown() {
	h := s.anyHost()
	switch s.r.IntN(3) {
	case 0:
		h.PowerOff(false)
	case 1:
		h.PowerOff(true)
	default:
		s.hang(h)
	}
	s.Sleep(s.between(time.Minute, 12*time.Minute))
	h.Freeze(false)
	h.PowerOn()
}

// cephNetworkFails takes only Ceph's network from some hosts or all.
func (s site) cephNetworkFails() {
	hosts := s.someHosts()
	if s.oneIn(4) {
		hosts = s.Hosts()
	}
	s.oneByOne(hosts, time.Second, func(h *sim.Host) { s.Store(h, sim.StoreHangs) })
	s.Sleep(s.between(5*time.Second, 5*time.Minute))
	s.oneByOne(hosts, time.Minute, func(h *sim.Host) { s.Store(h, "") })
}
