package sim_test

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

func withMigrationKeys(keys string) func(string) string {
	return func(yaml string) string {
		return strings.Replace(yaml, "\nhosts:", "\nmigration: {"+keys+"}\nhosts:", 1)
	}
}

// fragment starts vm4 to vm8, so that the large one on d.h can fail over only after two migrations.
func fragment(d *desk) {
	n := 3
	for _, h := range d.Hosts() {
		sizes := []uint64{3600, 3600}
		if h == d.h {
			sizes = []uint64{12500}
		}
		h.Machine.Memory(16384)
		h.Machine.MoveTakes(4 * time.Second)
		for _, mib := range sizes {
			n++
			if _, err := h.Machine.UserStart(world.XML(sim.VMID(n), fmt.Sprint("vm", n), mib)); err != nil {
				d.Broken("start vm%d: %v", n, err)
			}
		}
	}
	d.Until("a proposal", time.Minute, func() bool { return len(rebalanceOf(d.Cluster).Moves) == 2 })
}

func rebalanceOf(c *sim.Cluster) (v client.Rebalance) {
	if m := c.Master(); m == nil || c.Ask(m, client.PathRebalance, &v) != nil {
		return client.Rebalance{}
	}
	return v
}

func isCommand[T ledger.Command](e sim.Event) bool { _, ok := e.Command.(T); return ok }

// migrationsBegun counts the attempts to migrate any VM.
func migrationsBegun(c *sim.Cluster) (n int) {
	c.Ledger(func(s *ledger.State) {
		for _, vm := range s.VMs {
			if vm.Migration != nil {
				n += vm.Migration.N
			}
		}
	})
	return n
}

func awaitEightVMs(d *desk) {
	for n := 1; n <= 8; n++ {
		d.Until(fmt.Sprint("vm", n), time.Minute, func() bool { return len(d.World.RunsOn(sim.VMID(n))) == 1 })
	}
}

func wantMigrations(c *sim.Cluster, want int) {
	if got := migrationsBegun(c); got != want {
		c.Broken("%d migrations were begun, want %d", got, want)
	}
}

// TestRebalanceOnRequest follows the advice for lack of room, with the default settings.
func TestRebalanceOnRequest(t *testing.T) {
	atDesk(t, nil, func(d *desk) {
		fragment(d)
		d.at = d.h // not the master
		d.await([]any{client.CauseNoCapacity}, true)
		d.expect("haven status", 0, "2 live migrations would make room", "Try 'haven rebalance'")
		out := d.expect("haven rebalance", 0, `because if {host} failed, vm\d would find no host`)
		d.expect("haven rebalance --apply --plan typo", cli.ExitRefused, "not the current proposal")
		d.expect("haven rebalance --cancel", cli.ExitRefused, "no rebalance is running")
		wantMigrations(d.Cluster, 0)
		d.expect(regexp.MustCompile(`haven rebalance --apply.*`).FindString(out), 0, "Migration 2 of 2", "finished after 2 migrations")
		d.await([]any{client.CauseNoCapacity, client.CauseVMsUnchecked}, false)
		d.expect("haven rebalance --apply", 0, "No migration is needed")
		d.expect("haven audit", 0, "started a rebalance", `migrated vm\d from`)
		wantMigrations(d.Cluster, 2)
		once(d.Cluster, 1, 4, 5, 6, 7, 8)
		d.h.PowerOff(false)
		awaitEightVMs(d)
	})
}

func TestRebalanceSurvivesTheMaster(t *testing.T) {
	for name, after := range map[string]func(sim.Event) bool{
		"approved": isCommand[ledger.ApproveRebalance], "migrating": isCommand[ledger.BeginMigration], "arrived": isCommand[ledger.MoveVM],
	} {
		if testing.Short() && name != "migrating" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			atDesk(t, nil, func(d *desk) {
				fragment(d)
				m := d.at
				d.at = d.h
				d.Once(after, func(sim.Event) {
					d.After(50*time.Millisecond, m.KillAgent)
					d.After(8*time.Second, m.StartAgent)
				})
				d.expect("haven rebalance --apply --wait", 0, "finished after 2 migrations")
				d.await([]any{client.CauseNoCapacity}, false)
				once(d.Cluster, 1, 4, 5, 6, 7, 8)
			})
		})
	}
}

// TestRebalanceStops disturbs a run during its first migration.
func TestRebalanceStops(t *testing.T) {
	for name, script := range map[string]func(*desk, client.RebalanceMove){
		"cancelled": func(d *desk, first client.RebalanceMove) {
			d.expect("haven rebalance --apply", cli.ExitRefused, "already running")
			d.expect("haven rebalance --cancel", 0)
			d.Sleep(10 * time.Second)
			d.expect("haven rebalance", 0, "stopped after 0 of 2 migrations: .* cancelled it", first.Name)
			wantMigrations(d.Cluster, 1)
		},
		"the next move is no longer allowed": func(d *desk, first client.RebalanceMove) {
			d.expect(fmt.Sprintf("haven vm set %s allowed_hosts=%s", rebalanceOf(d.Cluster).Run.Moves[1].Name, first.From), 0)
			d.expect("haven rebalance --wait", cli.ExitFailed, "stopped after 1 of 2 migrations: .*allowed hosts")
			wantMigrations(d.Cluster, 1)
		},
		"the migration keeps failing": func(d *desk, first client.RebalanceMove) {
			d.Until("the end", 3*time.Minute, func() bool {
				d.Host(first.To).Machine.BreakMigration(first.VM)
				return rebalanceOf(d.Cluster).Run.State == client.RebalanceStopped
			})
			d.expect("haven rebalance", 0, "in 3 attempts", "failed migration: "+first.Name, "2 live migrations")
			wantMigrations(d.Cluster, 3)
		},
		"the target dies": func(d *desk, first client.RebalanceMove) {
			d.at = d.h
			d.Host(first.To).PowerOff(false)
			d.Sleep(time.Minute)
			d.expect("haven rebalance", 0, "stopped after 0 of 2 .* is off")
			awaitEightVMs(d)
		},
	} {
		if testing.Short() && name != "cancelled" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			atDesk(t, nil, func(d *desk) {
				fragment(d)
				d.expect("haven rebalance --apply", 0, "haven rebalance --wait")
				if d.Until("a migration", time.Minute, func() bool { return migrationsBegun(d.Cluster) == 1 }) {
					script(d, rebalanceOf(d.Cluster).Run.Moves[0])
				}
			})
		})
	}
}

func TestRebalanceModes(t *testing.T) {
	for mode, migrations := range map[string]int{"off": 0, "suggest": 0, "auto": 3} {
		if testing.Short() && mode == "off" {
			continue
		}
		t.Run(mode, func(t *testing.T) {
			atDesk(t, func(s *sim.Scenario) { s.Config = withMigrationKeys("failback_delay: 10s, rebalance: " + mode) }, func(d *desk) {
				fragment(d)
				d.Sleep(20 * time.Second)
				wantMigrations(d.Cluster, 0)
				d.Sleep(2 * time.Minute)
				wantMigrations(d.Cluster, migrations)
				if mode == "auto" { // By then the hosts have measured their load, so that a spread is possible too.
					moves := rebalanceOf(d.Cluster).Run.Moves
					if moves[0].Goal != "failover" || moves[1].Goal != "failover" || moves[2].Goal != "spread" {
						d.Broken("the migrations are %+v", moves)
					}
				}
				if st := get[client.Status](d.Cluster, "/v1/status"); (st.Rebalance != "") != (mode == "suggest") {
					d.Broken("the status says %q", st.Rebalance)
				}
			})
		})
	}
}

// TestRebalanceLoad: a peak moves nothing, lasting load moves one VM, and then nothing moves any more.
func TestRebalanceLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("half an hour of virtual time")
	}
	t.Parallel()
	var busy atomic.Bool
	measure := func(h *sim.Host, deps *agent.Deps) {
		c, ticks := usage.Counters{CPUs: 16, AvailableMiB: 1 << 20}, map[haven.VMID]uint64{}
		deps.Hypervisor.Usage = func(context.Context) (usage.Counters, error) {
			c.Total, c.VMs = c.Total+16, map[haven.VMID]uint64{}
			for _, id := range h.Machine.Present() {
				cpus := uint64(1)
				if busy.Load() && (id == sim.VMID(1) || id == sim.VMID(4)) {
					cpus = 7
				}
				c.Busy, c.VMs[id] = c.Busy+cpus, ticks[id]+cpus
			}
			maps.Copy(ticks, c.VMs)
			return c, nil
		}
	}
	run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 6, Config: withMigrationKeys("failback_delay: 10s, rebalance: auto"), Wrap: measure, Script: func(c *sim.Cluster) {
		c.Calm(4 * time.Minute)
		busy.Store(true)
		c.Calm(7 * time.Minute)
		replaceMaster(c)
		c.Sleep(2 * time.Minute)
		wantMigrations(c, 0)
		c.Sleep(17 * time.Minute)
		wantMigrations(c, 1)
		if v := rebalanceOf(c); v.Run == nil || v.Run.Moves[0].Goal != "load" || len(v.Moves)+len(v.Remaining) > 0 {
			c.Broken("at the end: %+v", v)
		}
		once(c, 1, 1, 4)
	}})
}
