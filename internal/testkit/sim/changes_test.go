package sim_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestChangesDuringFaults changes timing, stores, actions, devices and passwords during random faults.
func TestChangesDuringFaults(t *testing.T) {
	for _, seed := range seeds(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := sim.Scenario{Seed: seed, Hosts: 3 + int(seed%3), VMs: 5, Stores: 2, Watchdogs: seed%2 == 0, PlainHelpers: true}
			s.Script = func(c *sim.Cluster) {
				c.Adopt()
				mustChange(c, sim.UseStores(1))
				t.Logf("%d changes", c.ChangeAtRandom(8*time.Second, sim.Chaos{For: 3 * time.Minute, Every: 20 * time.Second}.Script))
				c.HealAll()
				// What an operator would correct in the end.
				act := set("fencing.action", "off")
				for _, h := range c.Hosts() {
					act.Set["hosts."+string(h.ID)+".fencing.devices.bmc.address"] = h.BMCAddress(1).String()
				}
				c.Until("working settings", 5*time.Minute, func() bool { return c.Change(forced(act)) == nil })
			}
			run(t, s)
		})
	}
}

func set(key, value string) client.SettingsAct {
	return client.SettingsAct{Set: map[string]string{key: value}}
}

func forced(act client.SettingsAct) client.SettingsAct {
	act.Force = true
	return act
}

func mustChange(c *sim.Cluster, act client.SettingsAct) {
	if err := c.Change(act); err != nil {
		c.Broken("the change was refused: %v", err)
	}
}

func mustRefuse(c *sim.Cluster, act client.SettingsAct, want string) {
	if err := c.Change(act); err == nil || !strings.Contains(err.Error(), want) {
		c.Broken("got %v, want a refusal with %q", err, want)
	}
}

func untilSettled(c *sim.Cluster) {
	c.Until("the end of the transition", 30*time.Second, func() bool {
		return !slices.ContainsFunc(c.Hosts(), func(h *sim.Host) bool { return h.Config().Transition() != nil })
	})
}

func wantWaiting(c *sim.Cluster, want string) {
	var s client.Settings
	if err := c.Ask(c.Master(), client.PathConfig, &s); err != nil || !strings.Contains(s.Waiting, want) {
		c.Broken("waiting for %q (%v), want %q", s.Waiting, err, want)
	}
}

func incidentOf(c *sim.Cluster, h *sim.Host) (in ledger.Incident) {
	c.Ledger(func(s *ledger.State) {
		if open := s.Incidents[s.Hosts[h.ID].Incident]; open != nil {
			in = *deepCopy(c, open)
		}
	})
	return in
}

func declaredBy(c *sim.Cluster, h *sim.Host) (w haven.Watchdog) {
	c.Ledger(func(s *ledger.State) { w = s.Hosts[h.ID].Watchdog })
	return w
}

func wantDeclared(c *sim.Cluster, h *sim.Host, stores int) {
	if w := declaredBy(c, h); len(w.Stores) != stores {
		c.Broken("the deadline of %s names %v, want %d stores", h.ID, w.Stores, stores)
	}
}

// untilPowerOff hangs a host, does something meanwhile, and returns how long the power-off took.
func untilPowerOff(c *sim.Cluster, h *sim.Host, meanwhile func()) time.Duration {
	began, offs := c.Now(), c.Count(sim.BMCOff)
	h.Freeze(true)
	meanwhile()
	c.Until("a power-off", 2*time.Minute, func() bool { return c.Count(sim.BMCOff) > offs })
	return c.Now() - began
}

func playChanges(t *testing.T, base sim.Scenario, scripts map[string]func(*sim.Cluster)) {
	t.Helper()
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := base
			s.Seed, s.VMs, s.PlainHelpers = 1, 3, true
			s.Script = func(c *sim.Cluster) { c.Adopt(); script(c) }
			run(t, s)
		})
	}
}

// TestChangeOfTiming guards P2 and P4: a change of timing never shortens a proof that is under way.
func TestChangeOfTiming(t *testing.T) {
	const slow, quick = 5 * time.Second, 500 * time.Millisecond // silences of 35 s and 5.5 s
	playChanges(t, sim.Scenario{}, map[string]func(*sim.Cluster){
		"an earlier suspicion keeps the old silence, and a later one gets the new": func(c *sim.Cluster) {
			mustChange(c, sim.UseTiming(slow))
			untilSettled(c)
			h := c.Follower()
			if took := untilPowerOff(c, h, func() { mustChange(c, sim.UseTiming(quick)) }); took < 34*time.Second {
				c.Broken("powered off after %s", took)
			}
			c.Recovered(time.Minute, h.N())
			untilSettled(c)
			h.PowerOn()
			c.Sleep(30 * time.Second)
			if took := untilPowerOff(c, h, func() {}); took > 15*time.Second {
				c.Broken("powered off after %s", took)
			}
		},
		"a longer silence applies to an open suspicion": func(c *sim.Cluster) {
			if took := untilPowerOff(c, c.Follower(), func() { mustChange(c, sim.UseTiming(slow)) }); took < 34*time.Second {
				c.Broken("powered off after %s", took)
			}
		},
		"an isolated host writes at the old interval, also under a master that restarted": func(c *sim.Cluster) {
			mustChange(c, sim.UseTiming(slow))
			untilSettled(c)
			h := c.Follower()
			c.Isolate(h, true)
			mustChange(c, sim.UseTiming(quick))
			wantWaiting(c, string(h.ID))
			for range 2 {
				m := c.Master()
				m.KillAgent()
				m.StartAgent()
				c.Calm(40 * time.Second)
				if got := c.Master().Config().Detection.Silence; got != 35*time.Second {
					c.Broken("the master's silence is %s", got)
				}
			}
			c.Isolate(h, false)
			c.Calm(20 * time.Second)
			untilSettled(c)
		},
	})
}

// makeEveryStoreNew rolls a change of stores back after an agent restarted. That agent reports the
// original store as added. The isolated host that is returned keeps the transition from ending.
func makeEveryStoreNew(c *sim.Cluster) *sim.Host {
	mustChange(c, sim.UseStores(1))
	untilSettled(c)
	away := c.Follower()
	h := c.At(6 - away.N() - c.Master().N())
	c.Isolate(away, true)
	mustChange(c, sim.UseStores(2))
	c.Calm(5 * time.Second)
	h.KillAgent()
	h.StartAgent()
	c.Calm(15 * time.Second)
	mustChange(c, sim.UseStores(1))
	c.Until("two new stores", 30*time.Second, func() bool {
		cfg := c.Master().Config()
		return cfg.StoreIsNew("store1") && cfg.StoreIsNew("store2")
	})
	return away
}

// TestChangeOfStores guards P1 and P5: silence on a store counts only once every live host has it.
func TestChangeOfStores(t *testing.T) {
	playChanges(t, sim.Scenario{Stores: 2, PoolApart: true}, map[string]func(*sim.Cluster){
		"a host that hung before a store was added is fenced": func(c *sim.Cluster) {
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			h := c.Follower()
			h.Freeze(true)
			mustChange(c, sim.UseStores(1, 2))
			c.Until("a power-off", 20*time.Second, func() bool { return c.Count(sim.BMCOff) > 0 })
		},
		"an isolated host goes on with a removed store": func(c *sim.Cluster) {
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			h := c.Follower()
			c.Isolate(h, true)
			mustChange(c, sim.UseStores(2))
			c.Calm(time.Minute)
			if v := c.Verdict(h); v != haven.VerdictIsolated {
				c.Broken("it is %s", v)
			}
			c.Isolate(h, false)
			c.Calm(20 * time.Second)
			untilSettled(c)
		},
		"a store that is not mounted does not replace one that works": func(c *sim.Cluster) {
			mustChange(c, sim.UseStores(9))
			c.Calm(10 * time.Second)
			wantWaiting(c, "cannot write to store store9")
			h := c.Follower()
			untilPowerOff(c, h, func() {})
			c.Recovered(time.Minute, h.N())
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
		},
		"the transition ends if a host missed the end of the previous one": func(c *sim.Cluster) {
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			h := c.Follower()
			late := c.At(6 - h.N() - c.Master().N())
			c.Isolate(late, true)
			mustChange(c, sim.UseStores(2))
			c.Sleep(2 * time.Second)
			c.Isolate(h, true)
			c.Isolate(late, false)
			c.Until("the master to settle", time.Minute, func() bool { return c.Master().Config().Transition() == nil })
			c.Until("an incident", time.Minute, func() bool { return incidentOf(c, h).ID != "" })
			mustChange(c, sim.UseStores(1, 2))
			c.Isolate(h, false)
			c.Calm(20 * time.Second)
			untilSettled(c)
		},
		"a host that loses power is recovered while every store counts as new": func(c *sim.Cluster) {
			h := makeEveryStoreNew(c)
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			untilSettled(c)
		},
		"an isolated host is left running while every store counts as new": func(c *sim.Cluster) {
			h := makeEveryStoreNew(c)
			c.Store(h, sim.StoreReadOnly)
			c.Calm(time.Minute)
			if v := c.Verdict(h); v != haven.VerdictUnknown {
				c.Broken("it is %s", v)
			}
			c.HealAll()
			c.Calm(20 * time.Second)
			untilSettled(c)
		},
		"the helper keeps a removed store as long as the agent does": func(c *sim.Cluster) {
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			away := c.Follower()
			h := c.At(6 - away.N() - c.Master().N())
			c.Isolate(away, true)
			mustChange(c, sim.UseStores(2))
			c.Calm(10 * time.Second)
			if stores := h.HelperConfig().Heartbeat.Stores; len(stores) != 2 {
				c.Broken("the helper writes to %v", stores)
			}
			h.KillAgent() // It misses the end of the transition.
			c.Isolate(away, false)
			c.Calm(20 * time.Second)
			h.StartAgent()
			c.Until("the helper to settle", 30*time.Second, func() bool { return h.HelperConfig().Transition() == nil })
		},
		"a store cannot be renamed, also in two steps of one transition": func(c *sim.Cluster) {
			renamed := set("heartbeat.stores", "[{name: other, type: dir, path: /store1}]")
			mustRefuse(c, renamed, "in use as store store1")
			c.Isolate(c.Follower(), true)
			mustChange(c, sim.UseStores(2))
			mustRefuse(c, renamed, "in use as store store1")
		},
		"a store cannot be moved": func(c *sim.Cluster) {
			mustRefuse(c, set("heartbeat.stores.0.path", "/elsewhere"), "give the new one another name")
		},
	})
	playChanges(t, sim.Scenario{Stores: 2, Watchdogs: true, PoolApart: true}, map[string]func(*sim.Cluster){
		"the watchdog proves after a store was reached through another path": func(c *sim.Cluster) {
			mustChange(c, set("heartbeat.stores", "[{name: other, type: dir, path: /mnt/store1}]"))
			untilSettled(c)
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			h := c.Follower()
			h.PowerOff(true)
			c.Recovered(40*time.Second, h.N())
		},
		"no deadline names a store that was rolled back": func(c *sim.Cluster) {
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			mustChange(c, sim.UseStores(1, 2, 9))
			h := c.Follower()
			c.Until("a deadline with two stores", 30*time.Second, func() bool { return len(declaredBy(c, h).Stores) == 2 })
			mustChange(c, sim.UseStores(1))
			untilSettled(c)
			wantDeclared(c, h, 1)
			mustChange(c, sim.UseTiming(500*time.Millisecond))
			c.Sleep(5 * time.Second)
			wantDeclared(c, h, 1)
		},
		"no deadline names a store that was removed while the agent restarted": func(c *sim.Cluster) {
			h := c.Follower()
			h.KillAgent()
			mustChange(c, sim.UseStores(1))
			h.SetCache(c.Master().Cache())
			h.StartAgent()
			untilSettled(c)
			wantDeclared(c, h, 1)
		},
		"the watchdog proves right after a store was removed and added again": func(c *sim.Cluster) {
			for _, stores := range [][]int{{1}, {2}, {1}} {
				mustChange(c, sim.UseStores(stores...))
				untilSettled(c)
			}
			h := c.Follower()
			h.PowerOff(true)
			c.Recovered(time.Minute, h.N())
		},
	})
}

// TestChangeOfWatchdog guards P2: whatever the terms become, the host is reset within what it declared.
func TestChangeOfWatchdog(t *testing.T) {
	playChanges(t, sim.Scenario{Watchdogs: true}, map[string]func(*sim.Cluster){
		"longer, shorter, off and on": func(c *sim.Cluster) {
			h := c.Follower()
			for _, step := range []struct {
				terms string
				bound time.Duration
			}{
				{"{device: /dev/watchdog, timeout: 10s, silence: 20s}", 50 * time.Second},
				{"{timeout: 4s, silence: 8s}", 20 * time.Second},
				{`{device: ""}`, 0},
				{"{device: /dev/watchdog, keep_open: true}", 16 * time.Second},
			} {
				mustChange(c, set("fencing.watchdog", step.terms))
				c.Until("the deadline of "+step.terms, 10*time.Second, func() bool { return declaredBy(c, h).Bound == step.bound })
			}
			if n := c.Count(sim.WatchdogFired); n > 0 {
				c.Broken("%d hosts were reset", n)
			}
			c.CutFromBMCs(c.Master(), true)
			h.BMC.SetPassword("unknown")
			c.Silence(h, true)
			c.Recovered(time.Minute, h.N())
		},
	})
}

// TestChangeOfFencing changes a BMC's settings, also during an incident.
func TestChangeOfFencing(t *testing.T) {
	playChanges(t, sim.Scenario{}, map[string]func(*sim.Cluster){
		"settings that do not work are refused": func(c *sim.Cluster) {
			h, other := c.At(2), c.At(3)
			h.BMC.SetPassword("right")
			mustChange(c, sim.UsePassword(h, "right"))
			c.Sleep(time.Second)
			mustRefuse(c, sim.UsePassword(h, "wrong"), "fence device bmc of kvm-2")
			mustRefuse(c, sim.UseBMC(h, h.BMCAddress(3)), "fence device bmc of kvm-2")
			mustRefuse(c, sim.UseBMC(h, other.BMCAddress(2)), "the BMC of kvm-3")
			mustRefuse(c, set("api.port", "7000"), "cannot change in a running cluster")
			mustChange(c, sim.UseBMC(h, h.BMCAddress(2)))
		},
		"a corrected password is tried at once": func(c *sim.Cluster) {
			h := c.Follower()
			mustChange(c, sim.UsePassword(h, "old"))
			h.BMC.SetPassword("new")
			h.Freeze(true)
			c.Until("three failed attempts", 5*time.Minute, func() bool {
				in := incidentOf(c, h)
				_, pending := in.PendingAttempt()
				return len(in.Attempts) == 3 && !pending
			})
			mustChange(c, sim.UsePassword(h, "new"))
			c.Recovered(15*time.Second, h.N())
		},
		"a corrected address ends the attempt at the old one": func(c *sim.Cluster) {
			h := c.Follower()
			mustChange(c, forced(sim.UseBMC(h, h.BMCAddress(3))))
			h.Freeze(true)
			c.Until("an attempt", time.Minute, func() bool { return len(incidentOf(c, h).Attempts) == 1 })
			mustChange(c, sim.UseBMC(h, h.BMCAddress(2)))
			c.Recovered(15*time.Second, h.N())
		},
		"the off of another machine's BMC proves nothing": func(c *sim.Cluster) {
			h := c.Follower()
			other := c.At(6 - h.N() - c.Master().N())
			c.Lie(other, haven.PowerOff)
			mustChange(c, set("fencing.action", "none"))
			h.Freeze(true)
			mustChange(c, forced(sim.UseBMC(h, other.BMCAddress(2))))
			c.Calm(time.Minute)
			mustChange(c, forced(sim.UseBMC(h, h.BMCAddress(1))))
		},
		"the action applies to an open incident": func(c *sim.Cluster) {
			h := c.Follower()
			c.SlowBMC(h, 2*time.Second, 0, 0, 0)
			h.Freeze(true)
			c.Until("an attempt", time.Minute, func() bool { return len(incidentOf(c, h).Attempts) == 1 })
			mustChange(c, set("fencing.action", "none"))
			c.Calm(time.Minute)
			mustChange(c, set("fencing.action", "off"))
			c.Recovered(time.Minute, h.N())
		},
	})
	playChanges(t, sim.Scenario{Cuts: true, PoolApart: true}, map[string]func(*sim.Cluster){
		"a cut that begins during a change keeps its device": func(c *sim.Cluster) {
			h, st := c.Follower(), c.Master().Agent().Settings()
			st.AddGuard(func(context.Context, *settings.Proposal) error {
				h.PowerOff(true)
				c.Recovered(2*time.Minute, h.N())
				return nil
			})
			_, err := st.Change(context.Background(), settings.Request{Unset: []string{"fencing.storage"}, By: "test", Admin: true})
			if err == nil || !strings.Contains(err.Error(), "haven fence readmit") {
				c.Broken("got %v, want a refusal", err)
			}
		},
		"a device that cuts a host off stays": func(c *sim.Cluster) {
			h := c.Follower()
			h.PowerOff(true)
			c.Recovered(2*time.Minute, h.N())
			mustChange(c, forced(set("fencing.devices.pool.username", "other")))
			c.Sleep(5 * time.Second)
			want := c.Master().Config().Hosts[h.ID].StorageFingerprint("pool")
			c.Ledger(func(s *ledger.State) {
				if s.Hosts[h.ID].Power.Storage["pool"] != want {
					c.Broken("a new login cost the device its trust")
				}
			})
			mustRefuse(c, forced(client.SettingsAct{Unset: []string{"fencing.storage"}}), "haven fence readmit "+string(h.ID))
		},
	})
	playChanges(t, sim.Scenario{Watchdogs: true}, map[string]func(*sim.Cluster){
		"poison pills are switched on": func(c *sim.Cluster) {
			mustChange(c, set("fencing", "{poison_pill: true, watchdog: {device: /dev/watchdog, timeout: 4s, silence: 1m}}"))
			c.Sleep(5 * time.Second)
			h := c.Follower()
			h.BMC.SetPassword("unknown")
			c.Isolate(h, true)
			c.Store(h, sim.StoreReadOnly)
			c.Until("the host resets itself", time.Minute, func() bool { return c.Count(sim.PillObeyed) > 0 })
		},
	})
}
