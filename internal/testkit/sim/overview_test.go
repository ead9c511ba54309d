package sim_test

import (
	"encoding/json"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/cost"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// onMap returns a host of the map as the agent at answers it.
func onMap(c *sim.Cluster, at, host *sim.Host) (h client.MapHost) {
	var m client.Map
	if c.Ask(at, client.PathMap, &m) == nil {
		if i := slices.IndexFunc(m.Hosts, func(h client.MapHost) bool { return h.Host == host.ID }); i >= 0 {
			return m.Hosts[i]
		}
	}
	return h
}

func shows(h client.MapHost, state client.HostState, vms client.RunState, paths ...client.PathState) bool {
	return h.State == state && !slices.ContainsFunc(h.VMs, func(vm client.MapVM) bool { return vm.State != vms }) &&
		slices.EqualFunc(h.Paths, paths, func(p client.MapPath, want client.PathState) bool { return p.State == want })
}

// The map follows a loss of mains without claiming more than is known, and the outage is still
// on record under the next master.
func TestMapAndDowntimeFollowAFailure(t *testing.T) {
	const ok, down, none = client.PathOK, client.PathDown, client.PathNone
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Stores: 2, Script: func(c *sim.Cluster) {
		master, victim := c.Master(), c.Follower()
		c.Until("a healthy host on the map", time.Minute, func() bool {
			h := onMap(c, victim, victim)
			return len(h.VMs) == 1 && h.Load.MemoryMiB > 0 && shows(h, client.HostUp, client.RunRunning, ok, ok, ok, ok, none)
		})
		vm := onMap(c, master, victim).VMs[0]

		c.FirstStore(victim, sim.StoreHangs)
		c.Until("one hung store", time.Minute, func() bool {
			return shows(onMap(c, master, victim), client.HostUp, client.RunRunning, ok, down, ok, ok, none)
		})
		c.HealAll()
		c.Sleep(10 * time.Second)

		failed := time.Now()
		victim.PowerOff(true)
		c.Until("a host that is down, and not off", 3*time.Minute, func() bool {
			h := onMap(c, master, victim)
			return len(h.VMs) == 1 && shows(h, client.HostDown, client.RunUnknown, down, down, down, down, none)
		})
		c.ConfirmDead(victim)
		var to haven.HostID
		c.Until("the VM on another host", time.Minute, func() bool {
			at := c.World.RunsOn(vm.VM)
			if len(at) != 1 {
				return false
			}
			to = at[0]
			return slices.ContainsFunc(onMap(c, master, c.Host(to)).VMs, func(v client.MapVM) bool {
				return v.VM == vm.VM && v.State == client.RunRunning && v.From == victim.ID
			})
		})
		took := time.Since(failed)
		if h := onMap(c, master, victim); h.State != client.HostOff || len(h.VMs) != 0 {
			c.Broken("after the restart the map has %+v", h)
		}

		master.KillAgent()
		c.Until("a new master", time.Minute, func() bool { return c.Master() != nil && c.Master() != master })
		var d client.Downtime
		if err := c.Ask(c.Master(), client.PathDowntime, &d); err != nil || len(d.VMs) != 1 || len(d.VMs[0].Outages) != 1 {
			c.Broken("downtime: %+v, %v", d, err)
			return
		}
		o := d.VMs[0].Outages[0]
		if d.VMs[0].VM != vm.VM || d.VMs[0].Down || o.Cause != "host-failed" || o.Host != victim.ID || o.To != to || o.Incident == "" ||
			(took-o.Duration.Duration()).Abs() > 3*time.Second {
			c.Broken("%s was down for %s; the history has %+v", vm.Name, took, d.VMs[0])
		}
		if err := c.Ask(c.Master(), client.PathDowntime+"?vm=nobody", &d); err == nil {
			c.Broken("an unknown VM has a history")
		}
	}})
}

// With -args -scale 200 it prints what the master spends on the map and on a what-if.
func TestOverviewCost(t *testing.T) {
	hosts, err := strconv.Atoi(*flagScale)
	if err != nil {
		t.Skip("it takes minutes: -args -scale HOSTS")
	}
	sim.Play(t, sim.Scenario{Seed: 1, Hosts: hosts, VMs: hosts * vmsPerHost, Unsettled: true, Unwatched: true, Script: func(c *sim.Cluster) {
		c.Sleep(5 * time.Second)
		for _, path := range []string{client.PathMap, "/v1/hosts/" + string(c.Follower().ID) + "/what-if"} {
			var answer json.RawMessage
			begun := cost.CPU()
			if err := c.Ask(c.Master(), path, &answer); err != nil {
				t.Error(err)
			}
			t.Logf("%s: %d KiB, at most %s of CPU: %.200s", path, len(answer)>>10, cost.CPU()-begun, answer)
		}
	}})
}
