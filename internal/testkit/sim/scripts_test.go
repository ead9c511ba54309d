package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

// once fails the run unless each VM was started exactly starts times, including the start by its user.
func once(c *sim.Cluster, starts int, vms ...int) {
	for _, n := range vms {
		if got := c.World.Starts(sim.VMID(n)); got != starts {
			c.Broken("vm%d was started %d times, want %d", n, got, starts)
		}
	}
}

// commands fails the run unless exactly want power commands were sent.
func commands(c *sim.Cluster, want int) {
	if got := c.Count(sim.BMCOff); got != want {
		c.Broken("%d power commands were sent, want %d", got, want)
	}
}

// within fails the run if more than limit has passed since the given time.
func within(c *sim.Cluster, what string, since, limit time.Duration) {
	if d := c.Now() - since; d > limit {
		c.Broken("%s took %s, want at most %s", what, d, limit)
	}
}

// verdict waits until the host's incident has one of the wanted verdicts.
func verdict(c *sim.Cluster, h *sim.Host, limit time.Duration, want ...haven.Verdict) {
	c.Until(fmt.Sprintf("a verdict %v of %s", want, h.ID), limit, func() bool { return slices.Contains(want, c.Verdict(h)) })
}

// vmHeld waits until VM n has a hold that contains the given text.
func vmHeld(c *sim.Cluster, n int, words string) {
	c.Until(fmt.Sprintf("vm%d to be held: %s", n, words), 3*time.Minute, func() (is bool) {
		c.Ledger(func(s *ledger.State) {
			vm := s.VMs[sim.VMID(n)]
			is = vm != nil && strings.Contains(vm.Hold.Detail, words)
		})
		return is
	})
}

// agentless boots a host without its agent, and starts its VM there by hand.
func agentless(c *sim.Cluster) *sim.Host {
	h := c.Follower()
	h.ShutDown()
	h.KillAgent()
	h.PowerOn()
	c.UserStart(h, h.N())
	vmHeld(c, h.N(), "started by hand on "+string(h.ID))
	return h
}

// unreachable is a libvirt that returns no information while it is down.
type unreachable struct {
	vms.Hypervisor
	down *atomic.Bool
}

func (u unreachable) Inventory(ctx context.Context) (haven.Inventory, error) {
	if u.down.Load() {
		return haven.Inventory{Why: "no connection"}, nil
	}
	return u.Hypervisor.Inventory(ctx)
}

// withoutLibvirtd has the second host return from a site-wide power cut without libvirt. dormant is
// whether the agent knows that libvirt is stopped. The host's VM must wait in both cases (P1).
func withoutLibvirtd(dormant bool, meanwhile func(*sim.Cluster)) sim.Scenario {
	var down atomic.Bool
	return sim.Scenario{VMs: 3, Wrap: func(h *sim.Host, d *agent.Deps) {
		if h.N() != 2 {
			return
		}
		d.Hypervisor.Libvirt = unreachable{d.Hypervisor.Libvirt, &down}
		d.Hypervisor.Dormant = func(context.Context) ([]haven.VMID, error) {
			if !dormant || !down.Load() {
				return nil, haven.ErrUnavailable
			}
			return []haven.VMID{sim.VMID(2)}, nil
		}
	}, Script: func(c *sim.Cluster) {
		for _, h := range c.Hosts() {
			h.PowerOff(true)
		}
		down.Store(true)
		c.Sleep(5 * time.Second)
		for _, h := range c.Hosts() {
			h.PowerOn()
		}
		vmHeld(c, 2, string(c.At(2).ID)+" cannot list its VMs (no connection): start or restart libvirtd there")
		c.Sleep(time.Minute)
		meanwhile(c)
		once(c, 1, 2)
		down.Store(false)
		c.Until("its own VM to run", time.Minute, func() bool { return len(c.World.RunsOn(sim.VMID(2))) == 1 })
	}}
}

// smallDisk is a journal on a disk that may be full, and counts the alarms about that.
type smallDisk struct {
	vmrestart.Journal
	notices.Notifier
	full   atomic.Bool
	alarms atomic.Int32
}

func (d *smallDisk) room() error {
	if d.full.Load() {
		return errors.New("no space left on device")
	}
	return nil
}

func (d *smallDisk) Save(s vmrestart.JournalState) error {
	if err := d.room(); err != nil {
		return err
	}
	return d.Journal.Save(s)
}

func (d *smallDisk) Run(context.Context) {}

func (d *smallDisk) Notify(e notify.Event) {
	if e.Kind == notify.KindDataDir {
		d.alarms.Add(1)
	}
}

// fullDirectory crashes a VM on a host whose disk is too full to save an order.
func fullDirectory() sim.Scenario {
	var disk smallDisk
	return sim.Scenario{VMs: 3, Wrap: func(h *sim.Host, d *agent.Deps) {
		if h.N() == 2 {
			disk.Journal = d.Journal
			d.Journal, d.Room, d.Notifier = &disk, disk.room, &disk
		}
	}, Script: func(c *sim.Cluster) {
		h := c.At(2)
		disk.full.Store(true)
		c.Sleep(time.Minute)
		h.Machine.UserStop(sim.VMID(2), true)
		c.Until("vm2 to run elsewhere", time.Minute, func() bool { return len(c.World.RunsOn(sim.VMID(2))) == 1 })
		if n := disk.alarms.Load(); n != 1 {
			c.Broken("%d alarms, want 1", n)
		}
		disk.full.Store(false)
		c.Sleep(time.Minute)
		c.At(3).PowerOff(false)
		c.Until("the host to take VMs again", time.Minute, func() bool {
			return slices.Contains(slices.Concat(c.World.RunsOn(sim.VMID(2)), c.World.RunsOn(sim.VMID(3))), h.ID)
		})
	}}
}

// noQuorum reports whether an agent says that its partition has no quorum.
func noQuorum(c *sim.Cluster, h *sim.Host) bool {
	const words = "sees 2 of 4 hosts and 1 of 3 voters, and no master"
	st, err := c.Status(h)
	if err != nil { // The agent has no ledger, so its own state is in the error.
		return strings.Contains(err.Error(), words)
	}
	return slices.ContainsFunc(st.Holds, func(hold haven.Hold) bool {
		return hold.Reason == haven.HoldNoQuorum && strings.Contains(hold.Detail, words)
	})
}

// begins reports whether a power-off was just decided.
func begins(e sim.Event) bool {
	_, ok := e.Command.(ledger.BeginFence)
	return ok && e.What == sim.Commit && e.Refused == nil
}

// announcesPowerOff reports whether the last commit before a power-off has just been made.
func announcesPowerOff(e sim.Event) bool {
	note, ok := e.Command.(ledger.NoteIncident)
	return ok && note.SendingAttempt > 0 && e.What == sim.Commit && e.Refused == nil
}

// masterIsCutOffAt isolates the master at a step of fencing a hung host. Only the next master may switch that host off.
func masterIsCutOffAt(step func(sim.Event) bool) sim.Scenario {
	return sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		h, m := c.Follower(), c.Master()
		var cut atomic.Bool
		c.Once(step, func(sim.Event) { c.After(0, func() { c.Isolate(m, true); cut.Store(true) }) })
		off := c.On(func(e sim.Event) {
			if e.What == sim.BMCOff && e.By == m.ID {
				c.Broken("P3: %s sent a power-off without a majority that says that it leads", m.ID)
			}
		})
		defer off()
		h.Freeze(true)
		c.Recovered(2*time.Minute, h.N())
		if !cut.Load() {
			c.Broken("the step of fencing was not seen")
		}
		commands(c, 1)
		once(c, 2, h.N())
	}}
}

// TestScripts plays one fault each (the scenarios of the lab, and more), and
// then heals it: P1 to P7.
func TestScripts(t *testing.T) {
	for i, tt := range []struct {
		name string
		s    sim.Scenario
	}{
		{"power cut of a slave", sim.Scenario{VMs: 6, Script: func(c *sim.Cluster) {
			h, begun := c.Follower(), c.Now()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N(), h.N()+3)
			within(c, "recovery", begun, 4*time.Second)
			commands(c, 0)
			c.Calm(time.Minute)
			once(c, 2, h.N(), h.N()+3)
		}}},
		{"hosts are off for planned work, and another one hangs", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			off := 0
			for n := 5; off < 2; n-- {
				if h := c.At(n); h != c.Master() {
					h.ShutDown()
					off++
				}
			}
			c.Sleep(time.Minute) // Their BMCs report them off.
			var h *sim.Host
			for n := 1; h == nil; n++ {
				if c.At(n) != c.Master() {
					h = c.At(n)
				}
			}
			h.Freeze(true)
			c.Recovered(time.Minute, h.N())
		}}},
		{"one of three hosts is off for planned work, and another one hangs", sim.Scenario{Hosts: 3, Witnesses: 1, VMs: 3, Script: func(c *sim.Cluster) {
			c.At(1).ShutDown()
			c.Sleep(time.Minute)
			c.At(2).Freeze(true)
			c.Recovered(time.Minute, 2)
		}}},
		{"power cut of the master's host", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h, begun := c.Master(), c.Now()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			within(c, "recovery", begun, 8*time.Second)
			commands(c, 0)
			c.Calm(time.Minute)
			once(c, 2, h.N())
		}}},
		{"quick boot after a power cut", sim.Scenario{VMs: 3, BootTakes: time.Second, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			h.PowerOn()
			c.Calm(20 * time.Second)
			c.Ledger(func(s *ledger.State) {
				if why := s.Hosts[h.ID].Power.Distrust; why != "" {
					c.Broken("the board told the truth and is distrusted: %s", why)
				}
			})
		}}},
		{"kernel hang", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h, begun := c.Follower(), c.Now()
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			within(c, "recovery", begun, 25*time.Second)
			commands(c, 1)
			c.Calm(time.Minute)
			once(c, 2, h.N())
		}}},
		{"master is cut off with the decision to fence", masterIsCutOffAt(begins)},
		{"master is cut off just before the power-off", masterIsCutOffAt(announcesPowerOff)},
		{"kernel hang of the master", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Master()
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			commands(c, 1)
			once(c, 2, h.N())
		}}},
		{"stall of a host", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			for range 5 {
				h.Freeze(true)
				c.Calm(6 * time.Second)
				h.Freeze(false)
				c.Calm(10 * time.Second)
			}
		}}},
		{"agent killed", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.KillAgent()
			c.Calm(time.Minute)
			verdict(c, h, time.Second, haven.VerdictAgentDown)
		}}},
		{"master's agent killed", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Master()
			h.KillAgent()
			c.Calm(time.Minute)
			verdict(c, h, time.Second, haven.VerdictAgentDown)
		}}},
		{"management network of one cut", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Isolate(h, true)
			c.Calm(time.Minute)
			verdict(c, h, time.Second, haven.VerdictIsolated, haven.VerdictPartitioned)
		}}},
		{"management network of the master cut", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Master()
			c.Isolate(h, true)
			c.Calm(time.Minute)
			verdict(c, h, time.Second, haven.VerdictIsolated, haven.VerdictPartitioned)
		}}},
		{"one hears nobody", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.Deafen(c.Follower(), true, true)
			c.Calm(time.Minute)
		}}},
		{"one is heard by nobody", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.Deafen(c.Follower(), false, true)
			c.Calm(time.Minute)
		}}},
		{"master hears nobody", sim.Scenario{VMs: 5, Hosts: 5, Script: func(c *sim.Cluster) {
			c.Deafen(c.Master(), true, true)
			c.Calm(time.Minute)
		}}},
		{"storage of one hangs", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Store(h, sim.StoreHangs)
			c.Calm(time.Minute)
			verdict(c, h, time.Second, haven.VerdictStorageLost)
		}}},
		{"storage of the master hangs", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.Store(c.Master(), sim.StoreHangs)
			c.Calm(time.Minute)
		}}},
		{"storage hangs for all", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.AllStores(sim.StoreHangs)
			c.Calm(2 * time.Minute)
		}}},
		{"storage fails for all", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.AllStores(sim.StoreFails)
			c.Calm(2 * time.Minute)
		}}},
		{"storage dies and then a network", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.AllStores(sim.StoreHangs)
			c.Sleep(20 * time.Second)
			c.Isolate(c.Follower(), true)
			c.Calm(2 * time.Minute)
		}}},
		{"storage hangs for all, and a host loses its power", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.AllStores(sim.StoreHangs)
			c.Sleep(20 * time.Second)
			h := c.Follower()
			h.PowerOff(false)
			c.Sleep(time.Minute)
			commands(c, 0)
		}}},
		{"late and torn writes", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.Store(c.At(1), sim.StoreLags)
			c.Store(c.At(2), sim.StoreTears)
			c.Calm(time.Minute)
			c.Store(c.At(1), sim.StoreTears)
			c.Store(c.At(2), sim.StoreSlow)
			c.Calm(time.Minute)
		}}},
		{"mains cut: the board is dead too", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.PowerOff(true)
			c.Calm(3 * time.Minute) // no proof, no start
			verdict(c, h, time.Second, haven.VerdictFailed)
		}}},
		{"mains cut, and an operator says so", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.PowerOff(true)
			c.Calm(time.Minute)
			c.ConfirmDead(h)
			c.Recovered(20*time.Second, h.N())
			once(c, 2, h.N())
		}}},
		{"partition with a minority master", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			m, s := c.Master(), c.Follower()
			c.Partition([]*sim.Host{m, s}, true)
			c.Calm(time.Minute)
			if n := c.Master(); n == nil || n == m || n == s {
				c.Broken("the majority has no master")
			}
		}}},
		{"partition of network and storage", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			m := c.Master()
			c.Partition([]*sim.Host{m}, true)
			c.Store(m, sim.StoreHangs)
			c.Recovered(2*time.Minute, m.N()) // after a power-off
			commands(c, 1)
			once(c, 2, m.N())
		}}},
		{"half of the hosts have no quorum", sim.Scenario{Hosts: 4, VMs: 4, Script: func(c *sim.Cluster) {
			c.Until("three of the four vote", 3*time.Minute, func() bool { return len(c.Voters()) == 3 })
			m, voters := c.Master(), c.Voters()
			apart := make([]*sim.Host, 2) // a non-voter and a voter
			for _, h := range c.Hosts() {
				switch {
				case !slices.Contains(voters, h.ID):
					apart[0] = h
				case h != m:
					apart[1] = h
				}
			}
			c.Partition(apart, true)
			c.Until("the side without a quorum says so", 40*time.Second, func() bool { return noQuorum(c, apart[0]) && noQuorum(c, apart[1]) })
			if noQuorum(c, m) {
				c.Broken("the side with a master says that it has no quorum")
			}
			c.Calm(time.Minute)
			c.HealAll()
			c.Until("nobody says so any more", 40*time.Second, func() bool { return !noQuorum(c, apart[0]) && !noQuorum(c, apart[1]) })
		}}},
		{"no quorum", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			m := c.Master()
			for _, h := range c.Hosts() {
				if h != m {
					h.PowerOff(false)
				}
			}
			c.Calm(3 * time.Minute)
		}}},
		{"all power off and on", sim.Scenario{VMs: 6, Script: func(c *sim.Cluster) {
			for _, h := range c.Hosts() {
				h.PowerOff(true)
			}
			c.Sleep(30 * time.Second)
			for _, h := range c.Hosts() {
				h.PowerOn()
			}
			c.Recovered(3*time.Minute, 1, 2, 3, 4, 5, 6)
			once(c, 2, 1, 2, 3, 4, 5, 6)
			commands(c, 0)
		}}},
		{"power-down cap", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			hung := 0
			for _, h := range c.Hosts() {
				if h == c.Master() || hung == 4 {
					continue
				}
				hung++
				h.Freeze(true)
				c.Sleep(50 * time.Second)
				h.PowerOn() // after the power-off
				h.Freeze(false)
				c.Sleep(30 * time.Second)
			}
			commands(c, 3)
		}}},
		{"mass failure", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			n := 0
			for _, h := range c.Hosts() {
				if h != c.Master() && n < 2 {
					n++
					c.Store(h, sim.StoreHangs)
				}
			}
			m := c.Master()
			for _, h := range c.Hosts() {
				if h != m && n < 5 {
					n++
					c.Isolate(h, true)
				}
			}
			c.Calm(2 * time.Minute)
		}}},
		{"board that lies off about a live host", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Lie(h, haven.PowerOff)
			c.Calm(2 * time.Minute)
			c.Isolate(h, true)
			c.Calm(2 * time.Minute)
		}}},
		{"board begins to lie while its host is cut off", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Isolate(h, true)
			c.Lie(h, haven.PowerOff)
			c.Calm(2 * time.Minute)
		}}},
		{"host comes back while it is fenced, and then its board lies", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.SlowBMC(h, time.Second, 0, 0, 9)
			h.Freeze(true)
			c.Until("a power command", time.Minute, func() bool { return c.Count(sim.BMCOff) > 0 })
			h.Freeze(false)
			c.Sleep(time.Second)
			c.Lie(h, haven.PowerOff)
			c.Sleep(time.Minute)
			once(c, 1, h.N())
		}}},
		{"board that says on for ever", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Lie(h, haven.PowerOn)
			h.PowerOff(false)
			c.Sleep(3 * time.Minute)
			if got := c.World.Starts(sim.VMID(h.N())); got != 1 {
				c.Broken("a VM was started without a proof")
			}
		}}},
		{"master has no way to the boards, and a host hangs", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.CutFromBMCs(c.Master(), true)
			c.Calm(time.Minute)
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			commands(c, 1)
			once(c, 2, h.N())
		}}},
		{"master has no way to the boards, and a host loses its power", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.CutFromBMCs(c.Master(), true)
			c.Calm(2 * time.Minute)
			begun := c.Now()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			within(c, "recovery", begun, 6*time.Second)
			commands(c, 0)
			once(c, 2, h.N())
		}}},
		{"master loses its ways to boards and stores right after a host hung", sim.Scenario{VMs: 5, Hosts: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.Freeze(true)
			c.Sleep(5 * time.Second)
			c.CutFromBMCs(c.Master(), true)
			c.Store(c.Master(), sim.StoreHangs)
			c.Recovered(3*time.Minute, h.N())
			commands(c, 1)
			once(c, 2, h.N())
		}}},
		{"slow, late and forgetful board", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.SlowBMC(h, 2*time.Second, 8*time.Second, 4*time.Second, 1)
			h.Freeze(true)
			c.Recovered(3*time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"returning host with autostart", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.Machine.Autostart(sim.VMID(h.N()), true)
			c.Until("autostart taken over", time.Minute, func() bool { return c.Count(sim.What(world.Autostart)) > 0 })
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			h.PowerOn()
			c.Until("stale definition set aside", time.Minute, func() bool { return c.Count(sim.What(world.SetAside)) > 0 })
			c.Calm(20 * time.Second)
			once(c, 2, h.N())
		}}},
		{"lost data directory", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.KillAgent()
			h.LoseData()
			c.Sleep(5 * time.Second)
			h.StartAgent()
			c.Calm(time.Minute)
		}}},
		{"lost data directory of the master", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Master()
			h.KillAgent()
			h.LoseData()
			c.Sleep(5 * time.Second)
			h.StartAgent()
			c.Calm(time.Minute)
		}}},
		{"raft disk of the master hangs", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Master()
			h.HangDisk(true)
			c.Calm(time.Minute)
			if m := c.Master(); m == nil || m == h {
				c.Broken("the master did not step aside")
			}
		}}},
		{"VM stopped, crashed and started by its user", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			c.At(1).Machine.UserStop(sim.VMID(1), false)
			c.At(2).Machine.UserStop(sim.VMID(2), true)
			c.Until("crashed VM running again", time.Minute, func() bool { return len(c.World.RunsOn(sim.VMID(2))) == 1 })
			c.Calm(20 * time.Second)
			once(c, 1, 1)
			once(c, 2, 2)
			c.At(1).PowerOff(false)
			c.Sleep(20 * time.Second)
			once(c, 1, 1) // stopped stays stopped
			c.At(1).PowerOn()
			c.Sleep(20 * time.Second)
			c.UserStart(c.At(1), 1)
			c.Calm(10 * time.Second)
			c.At(1).PowerOff(false)
			c.Sleep(20 * time.Second)
			once(c, 3, 1)
		}}},
		{"migration", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			err := c.World.Migrate(sim.VMID(1), c.At(1).Machine, c.At(2).Machine, 5*time.Second, 500*time.Millisecond)
			if err != nil {
				c.Broken("%v", err)
			}
			c.Calm(10 * time.Second)
			c.Ledger(func(s *ledger.State) {
				if o := s.VMs[sim.VMID(1)].Owner; o != c.At(2).ID {
					c.Broken("owner after migration is %s", o)
				}
			})
			c.At(2).PowerOff(false)
			c.Sleep(20 * time.Second)
			if at := c.World.RunsOn(sim.VMID(1)); len(at) != 1 {
				c.Broken("migrated VM runs on %v after its host died", at)
			}
		}}},
		{"migration without the definition", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			if err := c.World.MigrateBare(sim.VMID(1), c.At(1).Machine, c.At(2).Machine, 5*time.Second, 500*time.Millisecond); err != nil {
				c.Broken("%v", err)
			}
			c.Calm(10 * time.Second)
			c.At(2).Machine.UserStop(sim.VMID(1), true)
			c.Sleep(20 * time.Second)
			if at := c.World.RunsOn(sim.VMID(1)); len(at) != 1 {
				c.Broken("P7: the VM crashed after its migration, and runs on %v", at)
			}
		}}},
		{"source dies while migrating", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			var wg sync.WaitGroup
			wg.Go(func() {
				_ = c.World.Migrate(sim.VMID(1), c.At(1).Machine, c.At(2).Machine, 5*time.Second, 500*time.Millisecond)
			})
			c.Sleep(4 * time.Second)
			c.At(1).PowerOff(false)
			c.Sleep(30 * time.Second)
			wg.Wait()
		}}},
		{"source dies right after the switch-over", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			var wg sync.WaitGroup
			wg.Go(func() {
				_ = c.World.Migrate(sim.VMID(1), c.At(1).Machine, c.At(2).Machine, 5*time.Second, 500*time.Millisecond)
			})
			c.Sleep(5*time.Second + 100*time.Millisecond)
			c.At(1).PowerOff(false)
			c.Sleep(30 * time.Second)
			wg.Wait()
			once(c, 1, 1)
		}}},
		{"migration to a host that boots", sim.Scenario{Hosts: 4, VMs: 4, BootTakes: 20 * time.Second, Script: func(c *sim.Cluster) {
			m := c.Master()
			h := c.Follower()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			h.PowerOn() // libvirt is up long before the agent.
			c.Sleep(2 * time.Second)
			if err := c.World.Migrate(sim.VMID(m.N()), m.Machine, h.Machine, 3*time.Second, 500*time.Millisecond); err != nil {
				c.Broken("%v", err)
			}
			c.Calm(10 * time.Second)
			once(c, 1, m.N())
		}}},
		{"source dies after a migration to a host that boots", sim.Scenario{Hosts: 5, VMs: 5, BootTakes: 20 * time.Second, Script: func(c *sim.Cluster) {
			m := c.Master()
			h := c.Follower()
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			h.PowerOn()
			c.Sleep(2 * time.Second)
			var wg sync.WaitGroup
			wg.Go(func() {
				_ = c.World.Migrate(sim.VMID(m.N()), m.Machine, h.Machine, 3*time.Second, 500*time.Millisecond)
			})
			c.Sleep(3*time.Second + 200*time.Millisecond)
			m.PowerOff(false)
			c.Sleep(12 * time.Second)
			wg.Wait()
			once(c, 1, m.N())
		}}},
		{"target dies right after a migration", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			var wg sync.WaitGroup
			wg.Go(func() {
				_ = c.World.Migrate(sim.VMID(1), c.At(1).Machine, c.At(2).Machine, 5*time.Second, 100*time.Millisecond)
			})
			c.Sleep(5*time.Second + 2*time.Millisecond)
			c.At(2).PowerOff(false)
			c.Sleep(40 * time.Second)
			wg.Wait()
			if at := c.World.RunsOn(sim.VMID(1)); len(at) != 1 {
				c.Broken("the VM runs on %v", at)
			}
		}}},
		{"target dies while starting", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.StartCall), func(e sim.Event) {
				c.After(100*time.Millisecond, func() { c.Host(e.Host).PowerOff(false) })
			})
			h.PowerOff(false)
			c.Sleep(20 * time.Second)
		}}},
		{"target dies while starting, five hosts", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.StartCall), func(e sim.Event) {
				c.After(100*time.Millisecond, func() { c.Host(e.Host).PowerOff(false) })
			})
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"libvirt of the target hangs during the order", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			var target *sim.Host
			c.Once(sim.Is(sim.StartCall), func(e sim.Event) {
				target = c.Host(e.Host)
				c.After(0, func() { c.Host(e.Host).HangLibvirt(true) })
			})
			h.PowerOff(false)
			c.Sleep(2 * time.Minute)
			once(c, 1, h.N()) // neither there nor anywhere else
			target.HangLibvirt(false)
			c.Recovered(30*time.Second, h.N())
			once(c, 2, h.N())
			if at := c.World.RunsOn(sim.VMID(h.N())); !slices.Contains(at, target.ID) {
				c.Broken("the VM runs on %v, its order went to %s", at, target.ID)
			}
		}}},
		{"target refuses to start", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.StartCall), func(e sim.Event) {
				c.After(0, func() { c.Host(e.Host).Machine.Refuse(errors.New("no such machine type")) })
			})
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"agent of the target dies with the order", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.OrderSaved), func(e sim.Event) {
				c.Host(e.Host).KillAgent()
				c.After(10*time.Second, c.Host(e.Host).StartAgent)
			})
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"agent of the target dies in the start", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.StartCall), func(e sim.Event) {
				c.After(50*time.Millisecond, c.Host(e.Host).KillAgent)
				c.After(10*time.Second, c.Host(e.Host).StartAgent)
			})
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"target loses its data directory with the order", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.OrderSaved), func(e sim.Event) {
				c.Host(e.Host).KillAgent()
				c.After(time.Second, c.Host(e.Host).LoseData)
				c.After(5*time.Second, c.Host(e.Host).StartAgent)
			})
			h.PowerOff(false)
			c.Sleep(time.Minute)
			once(c, 1, h.N()) // nobody knows what became of the order
			c.Ledger(func(s *ledger.State) {
				if vm := s.VMs[sim.VMID(h.N())]; vm.Hold.Reason != haven.HoldOrderUnknown {
					c.Broken("the order is held by %q, want %s", vm.Hold.Reason, haven.HoldOrderUnknown)
				}
			})
		}}},
		{"master dies between off and proof", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.Once(sim.Is(sim.BMCOff), func(e sim.Event) {
				c.Host(e.By).KillAgent()
				c.After(20*time.Second, c.Host(e.By).StartAgent)
			})
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"master's host dies between order and report", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			m := c.Master()
			c.Once(sim.Is(sim.OrderSaved), func(e sim.Event) {
				c.After(0, func() { m.PowerOff(false) })
			})
			h.PowerOff(false)
			c.Recovered(2*time.Minute, h.N(), m.N())
		}}},
		{"master is cut off between order and confirmation", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			m := c.Master()
			// There is most room on the others, so the order is not the master's own.
			c.UserStart(m, 6)
			c.Sleep(5 * time.Second)
			c.Once(sim.Is(sim.OrderSaved), func(e sim.Event) {
				c.After(0, func() { c.Isolate(m, true) })
			})
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"target is cut off with the order", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			c.UserStart(c.Master(), 6)
			c.Sleep(5 * time.Second)
			c.Once(sim.Is(sim.OrderSaved), func(e sim.Event) {
				c.After(0, func() { c.Isolate(c.Host(e.Host), true) })
			})
			h.PowerOff(false)
			c.Sleep(time.Minute)
			once(c, 1, h.N()) // it may not start it, and nobody else may
			c.Ledger(func(s *ledger.State) {
				if vm := s.VMs[sim.VMID(h.N())]; vm.Hold.Reason != haven.HoldOrderUnknown {
					c.Broken("the order is held by %q, want %s", vm.Hold.Reason, haven.HoldOrderUnknown)
				}
			})
		}}},
		{"planned work on one host, and the master's dies", sim.Scenario{Hosts: 5, VMs: 5, Config: configured("{shutdown: {restart_after: 0s}}"), Script: func(c *sim.Cluster) {
			h, m := c.Follower(), c.Master()
			h.ShutDown()
			c.Calm(time.Minute)
			h.PowerOff(true) // The host is unplugged, so its BMC is down too.
			c.Calm(10 * time.Minute)
			if v := c.Verdict(h); v != "" {
				c.Broken("planned work became an incident: %s", v)
			}
			begun := c.Now()
			m.PowerOff(false)
			c.Recovered(time.Minute, m.N())
			within(c, "recovery", begun, 8*time.Second)
			once(c, 1, h.N())
			h.PowerOn()
			c.Recovered(time.Minute, h.N())
			if at := c.World.RunsOn(sim.VMID(h.N())); !slices.Equal(at, []haven.HostID{h.ID}) {
				c.Broken("the VM that stayed with %s runs on %v", h.ID, at)
			}
			commands(c, 0)
		}}},
		{"witness, and a hang while the only reader of its beats is started anew", sim.Scenario{Hosts: 2, Witnesses: 1, VMs: 2, Script: func(c *sim.Cluster) {
			c.Sleep(16 * time.Minute) // A host that booted before may only be slow to boot.
			reader, h := c.At(1), c.At(2)
			reader.KillAgent()
			h.Freeze(true)
			c.Sleep(2 * time.Second)
			reader.StartAgent()
			c.Recovered(2*time.Minute, 2)
			once(c, 2, 2)
		}}},
		{"all power cut, and the agent of one host does not start again", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := c.At(2)
			h.KillAgent()
			for _, o := range c.Hosts() {
				o.PowerOff(true)
			}
			c.Sleep(5 * time.Second)
			for _, o := range c.Hosts() {
				o.PowerOn()
			}
			c.Recovered(5*time.Minute, 2)
			once(c, 2, 1, 2, 3)
			commands(c, 0)
		}}},
		{"all hosts shut down, and one stops in its firmware", sim.Scenario{VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.ShutDown()
			var others []int
			for _, o := range c.Hosts() {
				if o != h {
					o.PowerOff(true)
					others = append(others, o.N())
				}
			}
			c.Sleep(time.Minute)
			for _, o := range c.Hosts() {
				o.PowerOn()
			}
			h.Freeze(true)
			c.Until("the other hosts' VMs to run", 5*time.Minute, func() bool {
				return !slices.ContainsFunc(others, func(n int) bool { return len(c.World.RunsOn(sim.VMID(n))) != 1 })
			})
			commands(c, 0)
		}}},
		{"a host is rebooted in good order, and its agent does not start again", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := c.Follower()
			h.ShutDown()
			h.KillAgent()
			h.PowerOn()
			c.Recovered(5*time.Minute, h.N())
			other := c.Master()
			other.PowerOff(false)
			c.Recovered(2*time.Minute, other.N())
			commands(c, 0)
		}}},
		{"all power cut, and one host stops in its firmware", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			for _, h := range c.Hosts() {
				h.PowerOff(true)
			}
			c.Sleep(5 * time.Second)
			h := c.At(2)
			for _, o := range c.Hosts() {
				o.PowerOn()
			}
			h.Freeze(true)
			c.Sleep(14 * time.Minute) // It may still test its memory.
			commands(c, 0)
			c.Recovered(3*time.Minute, 2)
			c.Until("all VMs to run", time.Minute, func() bool {
				return len(c.World.RunsOn(sim.VMID(1))) == 1 && len(c.World.RunsOn(sim.VMID(3))) == 1
			})
		}}},
		{"a host without its agent dies with a VM that was started by hand", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := agentless(c)
			h.PowerOff(false)
			c.Recovered(2*time.Minute, h.N())
			once(c, 3, h.N())
			commands(c, 0)
		}}},
		{"a host without its agent hangs with a VM that was started by hand, and is unplugged", sim.Scenario{VMs: 3, Script: func(c *sim.Cluster) {
			h := agentless(c)
			h.Freeze(true)
			c.Sleep(time.Minute)
			h.PowerOff(true)
			c.Sleep(time.Minute)
			once(c, 2, h.N()) // Silence proves nothing.
			c.ConfirmDead(h)
			c.Recovered(time.Minute, h.N())
			once(c, 3, h.N())
			m := c.Master() // The confirmation must survive a change of master (P7).
			m.KillAgent()
			c.Sleep(5 * time.Second)
			m.StartAgent()
			c.Sleep(time.Minute)
			for _, at := range c.World.RunsOn(sim.VMID(h.N())) {
				c.Host(at).Machine.UserStop(sim.VMID(h.N()), true)
			}
			c.Recovered(time.Minute, h.N())
			once(c, 4, h.N())
		}}},
		{"a host without its agent hangs with a VM that was started by hand, and the master changes", sim.Scenario{Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
			h := agentless(c)
			h.Freeze(true)
			c.Sleep(10 * time.Second)
			c.Master().KillAgent()
			c.Sleep(time.Minute)
			once(c, 2, h.N()) // P1
			h.PowerOff(false)
			c.Recovered(2*time.Minute, h.N())
		}}},
		{"all power cut, and libvirtd of one host does not start again", withoutLibvirtd(true, func(c *sim.Cluster) {
			once(c, 2, 1, 3)
			c.At(3).PowerOff(false)
			c.Recovered(time.Minute, 3)
			c.Ledger(func(s *ledger.State) {
				if tried := s.VMs[sim.VMID(3)].Attempts; len(tried) > 0 {
					c.Broken("a host without libvirtd was tried: %+v", tried)
				}
			})
		})},
		{"all power cut, and libvirtd of one host hangs at its start", withoutLibvirtd(false, func(c *sim.Cluster) {
			once(c, 1, 1, 3)
		})},
		{"the data directory of a host is full", fullDirectory()},
		{"three hosts without their witness, and a hang", sim.Scenario{Hosts: 3, Witnesses: 1, VMs: 3, Script: func(c *sim.Cluster) {
			c.At(4).PowerOff(false)
			c.Until("the three hosts to vote", 5*time.Minute, func() bool {
				v := c.Voters()
				return len(v) == 3 && !slices.Contains(v, "vote-1")
			})
			h := c.Follower()
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"two hosts without their witness say what would happen", sim.Scenario{Hosts: 2, Witnesses: 1, VMs: 2, Unsettled: true, Script: func(c *sim.Cluster) {
			c.At(3).PowerOff(false)
			c.Sleep(time.Minute)
			st, err := c.Status(c.Master())
			if err != nil || st.Capacity == nil || !strings.Contains(st.Capacity.Sentence, "1 of 3 voters would be left") {
				c.Broken("without the witness: %+v, %v", st.Capacity, err)
			}
		}}},
		{"witness", sim.Scenario{Hosts: 2, Witnesses: 1, VMs: 2, Script: func(c *sim.Cluster) {
			h := c.At(1)
			h.PowerOff(false)
			c.Recovered(time.Minute, h.N())
			once(c, 2, h.N())
		}}},
		{"witness, and a hang", sim.Scenario{Hosts: 2, Witnesses: 1, VMs: 2, Script: func(c *sim.Cluster) {
			h := c.At(1)
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			once(c, 2, h.N())
		}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if race.Enabled && i%12 != 0 {
				t.Skip("a sample is enough under the race detector")
			}
			t.Parallel()
			tt.s.Seed = 1
			run(t, tt.s)
		})
	}
}
