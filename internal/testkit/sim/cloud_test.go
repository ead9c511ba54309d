package sim_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/vmrestart"
)

// cloudScenario is a cluster with a cloud manager, whose calls time out after 5 s.
func cloudScenario(keys string, script func(c *sim.Cluster, victim *sim.Host)) sim.Scenario {
	return sim.Scenario{
		Seed: 1, PlainHelpers: true, Script: func(c *sim.Cluster) { script(c, c.Follower()) },
		Config: func(yaml string) string {
			return "platform: {type: nova, clouds_file: /sim/clouds.yaml, timeout: 5s" + keys + "}" + yaml
		},
	}
}

func boot(c *sim.Cluster, h *sim.Host, names ...string) (servers []*sim.Server) {
	for _, name := range names {
		servers = append(servers, c.Cloud().Boot(h, vmrestart.Guest{Name: name}))
	}
	return servers
}

// latestIncident returns the newest incident of a host as operators see it.
func latestIncident(c *sim.Cluster, h *sim.Host) client.Incident {
	var all []client.Incident
	if m := c.Master(); m != nil && c.Ask(m, "/v1/incidents", &all) == nil {
		if i := slices.IndexFunc(all, func(in client.Incident) bool { return in.Host == h.ID }); i >= 0 {
			return all[i]
		}
	}
	return client.Incident{}
}

func incidentIs(c *sim.Cluster, h *sim.Host, what string, is func(*ledger.Incident) bool) {
	c.Until(what, 5*time.Minute, func() (found bool) {
		c.Ledger(func(s *ledger.State) {
			for _, in := range s.Incidents {
				found = found || in.Host == h.ID && is(in)
			}
		})
		return found
	})
}

func takenOver(c *sim.Cluster, h *sim.Host) {
	incidentIs(c, h, "the end of the takeover", func(in *ledger.Incident) bool { return !in.Open() && in.TakeoverOutcome != "" })
}

func heldFor(c *sim.Cluster, h *sim.Host, reason, words string) {
	incidentIs(c, h, "the hold "+reason+": "+words, func(in *ledger.Incident) bool {
		return in.Hold.Reason == reason && strings.Contains(in.Hold.Detail, words)
	})
}

func called(c *sim.Cluster, step vmrestart.Step, want ...string) {
	if got := c.Cloud().Calls(step); !slices.Equal(got, want) {
		c.Broken("calls of %s: %v, want %v", step, got, want)
	}
}

func running(c *sim.Cluster, servers ...*sim.Server) {
	c.Until("guests that run once", 5*time.Minute, func() bool {
		return !slices.ContainsFunc(servers, func(s *sim.Server) bool { return len(c.World.RunsOn(s.VM)) != 1 })
	})
}

func returns(c *sim.Cluster, h *sim.Host) {
	h.PowerOn()
	c.Until("a host that is not marked down", 2*time.Minute, func() bool { return !c.Cloud().Marked(h) })
}

// firstEvacuation gives the first evacuation call a fate, and runs then when it leaves.
func firstEvacuation(c *sim.Cluster, fate sim.Transit, then func()) {
	var used atomic.Bool
	c.Cloud().Break(sim.CloudFaults{Transit: func(call vmrestart.Call) sim.Transit {
		if call.Step != sim.Evacuate || used.Swap(true) {
			return sim.Transit{}
		}
		c.After(0, then)
		return fate
	}})
}

// A master that has no report from a host finds the writes of its guests only through the ledger.
func TestLedgerHasAGuestSoonAfterItsStart(t *testing.T) {
	run(t, cloudScenario("", func(c *sim.Cluster, h *sim.Host) {
		for n := 1; n <= 5; n++ {
			boot(c, h, fmt.Sprint("guest", n))
			c.Until("the guest's disks in the ledger", time.Second, func() (recorded bool) {
				c.Ledger(func(s *ledger.State) {
					guests := s.Hosts[h.ID].Guests
					recorded = len(guests) == n && !slices.ContainsFunc(guests, func(g ledger.Guest) bool { return g.SHA == "" })
				})
				return recorded
			})
		}
	}))
}

func TestCloudRecoversGuests(t *testing.T) {
	s := cloudScenario(", parallel: 1", func(c *sim.Cluster, victim *sim.Host) {
		var servers []*sim.Server
		for _, g := range []vmrestart.Guest{
			{Name: "stopped", Stopped: true, Priority: "highest"},
			{Name: "plain"},
			{Name: "ha", HA: new(true)},
			{Name: "db", Priority: "High"},
			{Name: "router", System: true},
			{Name: "no-ha", HA: new(false)},
			{Name: "image", ImageDisk: true},
		} {
			servers = append(servers, c.Cloud().Boot(victim, g))
		}
		untilBlocked(c, client.CausePlatformImageDisks)
		var vm client.VMDetail
		if err := c.Ask(c.Master(), "/v1/vms/db", &vm); err != nil || vm.RecoveredBy != haven.ManagerNova || vm.Domain != servers[3].Domain {
			c.Broken("db is %+v: %v", vm, err)
		}
		var drill client.Drill
		if err := c.Ask(c.Master(), "/v1/drill?fail="+string(victim.ID), &drill); err != nil {
			c.Broken("drill: %v", err)
		} else if vms := drill.Walks[0].VMs; len(vms) != 8 || vms[1].Name != "router" || vms[1].RecoveredBy != haven.ManagerNova || vms[0].To == "" {
			c.Broken("the drill has %+v", vms)
		}
		var w client.WhatIf
		if err := c.Ask(c.Master(), "/v1/hosts/"+string(victim.ID)+"/what-if", &w); err != nil ||
			!strings.Contains(w.Cases[0].Summary, "would recover 4 guests in its own time; 2 unprotected VMs") || w.Cases[2].Outcome != client.OutcomeBlocked {
			c.Broken("what-if: %+v, %v", w, err)
		}
		if vms := onMap(c, c.Master(), victim).VMs; len(vms) < 7 || vms[0].Name != "db" || vms[0].Manager != haven.ManagerNova || vms[0].Unprotected {
			c.Broken("the map has %+v", vms)
		}
		victim.Freeze(true)
		takenOver(c, victim)
		c.Recovered(time.Second, victim.N())
		called(c, sim.Evacuate, "router", "db", "ha", "plain", "stopped")
		running(c, servers[1:5]...)
		results := map[string]string{}
		for _, v := range latestIncident(c, victim).VMs {
			results[v.Name] = v.Phase
		}
		if results["db"] != "recovered" || results["no-ha"] != "excluded" || results["image"] != "left" || c.Cloud().MostAtOnce() != 1 {
			c.Broken("results %v, %d at once", results, c.Cloud().MostAtOnce())
		}
		c.Sleep(10 * time.Second)
		called(c, sim.ForceUp)
		returns(c, victim)
		running(c, servers[6])
		called(c, vmrestart.StepRestart, "image")
		called(c, sim.ForceDown, string(victim.ID))
	})
	s.VMs = 3
	run(t, s)
}

func TestCloud(t *testing.T) {
	for name, script := range map[string]func(c *sim.Cluster, victim *sim.Host){
		"a server group goes in turn": func(c *sim.Cluster, victim *sim.Host) {
			for i := range 4 {
				c.Cloud().Boot(victim, vmrestart.Guest{Name: fmt.Sprint(i), Groups: []string{fmt.Sprint(i % 2)}})
			}
			victim.PowerOff(false)
			if takenOver(c, victim); c.Cloud().MostAtOnce() != 2 {
				c.Broken("%d at once", c.Cloud().MostAtOnce())
			}
		},
		"the manager is down, slow and rate-limiting": func(c *sim.Cluster, victim *sim.Host) {
			web := boot(c, victim, "web")
			c.Cloud().Break(sim.CloudFaults{Err: errors.New("connection refused")})
			untilBlocked(c, client.CausePlatformLogin)
			victim.PowerOff(false)
			heldFor(c, victim, haven.HoldPlatform, "connection refused")
			c.Cloud().Break(sim.CloudFaults{Delay: time.Minute})
			heldFor(c, victim, haven.HoldPlatform, "deadline exceeded")
			c.Cloud().Break(sim.CloudFaults{Err: vmrestart.RateLimited{After: 40 * time.Second}})
			heldFor(c, victim, haven.HoldPlatform, "rate limited")
			c.Cloud().Break(sim.CloudFaults{})
			c.Calm(15 * time.Second)
			called(c, sim.ForceDown)
			running(c, web...)
		},
		"no valid host": func(c *sim.Cluster, victim *sim.Host) {
			web := boot(c, victim, "web")
			c.Cloud().Break(sim.CloudFaults{NoHost: true})
			victim.PowerOff(false)
			heldFor(c, victim, haven.HoldPlatform, "No valid host")
			takenOver(c, victim)
			called(c, sim.Evacuate, "web", "web", "web", "web")
			returns(c, victim)
			running(c, web...)
		},
		"an operator's flag stays": func(c *sim.Cluster, victim *sim.Host) {
			boot(c, victim, "web")
			c.Cloud().MarkDown(victim)
			victim.PowerOff(false)
			takenOver(c, victim)
			victim.PowerOn()
			c.Sleep(40 * time.Second)
			called(c, sim.Evacuate, "web")
			called(c, sim.ForceUp)
		},
		"disarmed": func(c *sim.Cluster, victim *sim.Host) {
			web := boot(c, victim, "web")
			c.Once(committed[ledger.ProveDead], func(sim.Event) {
				c.After(0, func() { _ = c.Operate("/v1/disarm", client.Act{By: "op", Reason: "test", Now: true}) })
			})
			c.Cloud().Break(sim.CloudFaults{Delay: time.Second})
			victim.PowerOff(false)
			heldFor(c, victim, haven.HoldDisarmed, "")
			c.Sleep(10 * time.Second)
			called(c, sim.ForceDown)
			_ = c.Operate("/v1/arm", client.Act{By: "op", Reason: "test"})
			running(c, web...)
		},
		"competing HA": func(c *sim.Cluster, victim *sim.Host) {
			c.Cloud().Break(sim.CloudFaults{Problems: []vmrestart.PlatformProblem{{Kind: "competing-ha", Host: string(victim.ID), Text: "on", Blocking: true}}})
			r := untilBlocked(c, client.CausePlatformCompetes)
			if forecastOf(r, victim).Hang.Recovers != haven.No || forecastOf(r, c.Master()).Hang.Recovers != haven.Yes {
				c.Broken("%+v", r.Hosts)
			}
		},
		"no power-on by hand during the takeover": func(c *sim.Cluster, victim *sim.Host) {
			boot(c, victim, "web")
			victim.PowerOff(false)
			c.Until("an evacuation", time.Minute, func() bool { return len(c.Cloud().Calls(sim.Evacuate)) > 0 })
			if _, err := c.FenceOn(c.Master(), victim, client.Act{By: "op", Reason: "test"}); err == nil || !strings.Contains(err.Error(), "being recovered") {
				c.Broken("fence on: %v", err)
			}
		},
		"no proof": func(c *sim.Cluster, victim *sim.Host) {
			web := boot(c, victim, "web")
			victim.PowerOff(true)
			c.Sleep(30 * time.Second)
			called(c, sim.ForceDown)
			confirmUntilTaken(c, victim)
			running(c, web...)
		},
		"a newer boot": func(c *sim.Cluster, victim *sim.Host) {
			web := boot(c, victim, "web")
			c.Cloud().Boot(victim, vmrestart.Guest{Name: "stopped", Stopped: true})
			victim.PowerOff(true)
			c.Sleep(15 * time.Second)
			victim.PowerOn()
			running(c, web...)
			takenOver(c, victim)
			called(c, sim.ForceDown)
			called(c, vmrestart.StepRestart, "web")
		},
		"the host boots without its agent": func(c *sim.Cluster, victim *sim.Host) {
			boot(c, victim, "web")
			c.Cloud().Break(sim.CloudFaults{Err: errors.New("down")})
			victim.PowerOff(false)
			heldFor(c, victim, haven.HoldPlatform, "down")
			victim.KillAgent()
			victim.PowerOn()
			c.Sleep(10 * time.Second)
			c.Cloud().Break(sim.CloudFaults{})
			heldFor(c, victim, haven.HoldMaybeElsewhere, "is still active")
			c.Sleep(20 * time.Second)
			called(c, sim.ForceDown)
		},
		"a guest that is present on another host": func(c *sim.Cluster, victim *sim.Host) {
			servers, other := boot(c, victim, "moved", "web"), c.Master()
			if err := c.World.Migrate(servers[0].VM, victim.Machine, other.Machine, 0, 0); err != nil {
				c.Broken("%v", err)
			}
			victim.PowerOff(false)
			heldFor(c, victim, haven.HoldMaybeElsewhere, "moved is present on host "+string(other.ID))
			other.Machine.UserStop(servers[0].VM, false)
			takenOver(c, victim)
			called(c, sim.Evacuate, "web", "moved")
		},
		"a crashing guest": func(c *sim.Cluster, victim *sim.Host) {
			servers := boot(c, victim, "web", "off")
			c.Sleep(3 * time.Second)
			victim.Machine.UserStop(servers[1].VM, false)
			for range 4 {
				running(c, servers[0])
				c.Sleep(3 * time.Second)
				victim.Machine.UserStop(servers[0].VM, true)
			}
			c.Sleep(70 * time.Second)
			called(c, vmrestart.StepRestart, "web", "web", "web")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, cloudScenario("", script))
		})
	}
}

// A call without a reply is repeated only if it never arrives, whoever is master by then.
func TestCloudCallWithoutReply(t *testing.T) {
	for name, fate := range map[string]sim.Transit{"taken": {NoReply: true}, "lost": {Lost: true}, "late": {Late: 9 * time.Second}} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, master killed %t", name, killed), func(t *testing.T) {
				t.Parallel()
				s := cloudScenario("", func(c *sim.Cluster, victim *sim.Host) {
					web, master := boot(c, victim, "web"), c.Master()
					firstEvacuation(c, fate, func() {
						if killed {
							master.KillAgent()
							master.StartAgent()
						}
					})
					victim.PowerOff(false)
					takenOver(c, victim)
					running(c, web...)
					c.Sleep(10 * time.Second)
					called(c, sim.Evacuate, "web")
				})
				run(t, s)
			})
		}
	}
}

func TestCloudHostIsPoweredOnLast(t *testing.T) {
	s := cloudScenario(", parallel: 1", func(c *sim.Cluster, victim *sim.Host) {
		boot(c, victim, "a", "b")
		victim.Freeze(true)
		c.Until("the power-on", time.Minute, func() bool { return c.Count(sim.BMCOn) > 0 })
		called(c, sim.Evacuate, "a", "b")
		c.Until("a host that is not marked down", time.Minute, func() bool { return !c.Cloud().Marked(victim) })
	})
	platform := s.Config
	s.Config = func(yaml string) string { return platform(replaced("action: off", "action: reboot")(yaml)) }
	run(t, s)
}

// A storage cut frees the plain VMs that it covers. Guests wait until the host is proved dead.
func TestCloudStorageCutIsNoProof(t *testing.T) {
	s := cloudScenario("", func(c *sim.Cluster, victim *sim.Host) {
		web := boot(c, victim, "web")
		c.Sleep(25 * time.Second)
		sim.Kill(victim.BMC)
		victim.Freeze(true)
		c.Until("a storage cut", time.Minute, func() bool { return c.Count(sim.CutSent) > 0 })
		heldFor(c, victim, haven.HoldFenceBlocked, "")
		called(c, sim.ForceDown)
		victim.PowerOff(true)
		confirmUntilTaken(c, victim)
		takenOver(c, victim)
		running(c, web...)
	})
	s.Cuts, s.PoolApart, s.VMs = true, true, 3
	run(t, s)
}

func TestCloudSwappedNames(t *testing.T) {
	s := cloudScenario("", func(c *sim.Cluster, _ *sim.Host) {
		dead, alive := c.At(1), c.At(2)
		boot(c, alive, "web")
		untilBlocked(c, client.CausePlatformHost)
		dead.PowerOff(false)
		heldFor(c, dead, haven.HoldPlatform, "check hosts.kvm-1.platform_name")
		called(c, sim.ForceDown)
	})
	platform := s.Config
	s.Config = func(yaml string) string {
		return platform(strings.NewReplacer("kvm-1: {", "kvm-1: {platform_name: kvm-2, ", "kvm-2: {", "kvm-2: {platform_name: kvm-1, ").Replace(yaml))
	}
	run(t, s)
}

// The master's agent is killed after each ledger entry of a takeover and of the host's return.
func TestCloudMasterKilledAfterEachStep(t *testing.T) {
	play := func(t *testing.T, k int) int {
		t.Helper()
		var entries, last atomic.Uint64
		run(t, cloudScenario("", func(c *sim.Cluster, victim *sim.Host) {
			servers := boot(c, victim, "a", "b")
			c.On(func(e sim.Event) {
				switch e.Command.(type) {
				case ledger.ProveDead, ledger.ListGuests, ledger.BeginPlatformCall, ledger.EndPlatformCall, ledger.SettleGuest, ledger.EndTakeover, ledger.ClearMark:
					if last.Swap(e.Index) != e.Index && entries.Add(1) == uint64(k) {
						c.Host(e.Host).KillAgent()
						c.After(time.Second, c.Host(e.Host).StartAgent)
					}
				}
			})
			victim.PowerOff(false)
			takenOver(c, victim)
			running(c, servers...)
			returns(c, victim)
			if calls := c.Cloud().Calls(sim.Evacuate); len(calls) != len(servers) {
				c.Broken("evacuations: %v", calls)
			}
		}))
		return int(entries.Load())
	}
	steps := play(t, 0)
	if steps < 10 {
		t.Fatalf("a takeover of only %d ledger entries", steps)
	}
	for k := 1; k <= steps+2; k++ {
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			t.Parallel()
			play(t, k)
		})
	}
}

// Hosts and masters fail at random while the manager loses, delays and refuses calls.
func TestCloudSeeds(t *testing.T) {
	for _, seed := range seeds(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := cloudScenario(", parallel: 2", func(c *sim.Cluster, _ *sim.Host) { cloudChaos(c, rand.New(rand.NewPCG(seed, 25))) })
			s.Seed, s.Hosts, s.VMs = seed, 4, 4
			run(t, s)
		})
	}
}

func cloudChaos(c *sim.Cluster, r *rand.Rand) {
	var servers []*sim.Server
	for i := range 8 {
		servers = append(servers, c.Cloud().Boot(c.At(1+i%4), vmrestart.Guest{Name: fmt.Sprint("guest", i), Groups: []string{fmt.Sprint(i % 3)}}))
	}
	var mu sync.Mutex
	fates := rand.New(rand.NewPCG(r.Uint64(), 0))
	transit := func(call vmrestart.Call) sim.Transit {
		if call.Step == vmrestart.StepRestart {
			return sim.Transit{} // Haven gives up after three.
		}
		mu.Lock()
		defer mu.Unlock()
		return []sim.Transit{{}, {}, {Lost: true}, {NoReply: true}, {Late: time.Duration(1+fates.IntN(9)) * time.Second}}[fates.IntN(5)]
	}
	for range 2 {
		victim := c.At(1 + r.IntN(4))
		if r.IntN(2) == 0 {
			victim.Freeze(true)
		} else {
			victim.PowerOff(false)
		}
		for range 2 + r.IntN(8) {
			errs := []error{nil, nil, nil, errors.New("bad gateway"), vmrestart.RateLimited{After: 3 * time.Second}}
			c.Cloud().Break(sim.CloudFaults{Transit: transit, Err: errs[r.IntN(len(errs))], NoHost: r.IntN(8) == 0})
			c.Sleep(time.Duration(1+r.IntN(8000)) * time.Millisecond)
			if m := c.Master(); m != nil && r.IntN(4) == 0 {
				m.KillAgent()
				c.After(time.Second, m.StartAgent)
			}
		}
		c.Cloud().Break(sim.CloudFaults{Transit: transit})
		incidentIs(c, victim, "a proof", func(in *ledger.Incident) bool { return in.Proof != nil && victim.Boot() == "" })
		victim.PowerOn()
		c.Sleep(10 * time.Second)
		running(c, servers...)
		returns(c, victim)
	}
}
