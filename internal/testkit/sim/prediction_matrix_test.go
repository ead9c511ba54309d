package sim_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// doctor speaks only of the loss of mains.
func (tr trial) doctor() []promise {
	if tr.how != sim.MainsLoss {
		return nil
	}
	var report doctor.Report
	p := promise{source: "doctor", vms: protectedOn(tr.c, tr.victim), why: fmt.Sprint(tr.ask("/v1/doctor", &report))}
	for _, f := range report.Findings {
		if f.Check == "power-loss" && (len(f.Hosts) == 0 || slices.Contains(f.Hosts, tr.victim.ID)) && p.recovers != haven.No {
			p.recovers, p.why = haven.TriOf(f.Weight == doctor.OK), f.Found
		}
	}
	return []promise{p}
}

// condition is one aspect of a situation: a way to set the cluster up, a fault, or both.
type condition struct {
	name  string
	setUp func(*sim.Scenario)
	fault func(c *sim.Cluster, victim *sim.Host)
}

func mustOperate(c *sim.Cluster, path string) {
	if err := c.Operate(path, client.Act{By: "test", Reason: "test"}); err != nil {
		c.Broken("%s: %v", path, err)
	}
}

// onOthers is a fault of all hosts but the victim.
func onOthers(fault func(*sim.Cluster, *sim.Host)) func(*sim.Cluster, *sim.Host) {
	return func(c *sim.Cluster, victim *sim.Host) {
		for _, h := range c.Hosts() {
			if h != victim {
				fault(c, h)
			}
		}
	}
}

func matrixProofs() []condition {
	return []condition{
		{name: "BMC"},
		{name: "dead BMC", fault: func(_ *sim.Cluster, h *sim.Host) { sim.Kill(h.BMC) }},
		{name: "outlets", setUp: func(s *sim.Scenario) { s.Supplies = 2 }},
		{name: "watchdog", setUp: func(s *sim.Scenario) { s.Watchdogs, s.FastWatchdogs = true, true }},
		{name: "storage cut", setUp: func(s *sim.Scenario) { s.Cuts = true }},
		{name: "no device", setUp: func(s *sim.Scenario) { configure(s, replaced("levels: [[bmc]]", "levels: []")) }},
	}
}

func matrixStates() []condition {
	return []condition{
		{name: "armed"},
		{name: "disarmed", fault: func(c *sim.Cluster, _ *sim.Host) { mustOperate(c, "/v1/disarm") }},
		{name: "maintenance", fault: func(c *sim.Cluster, h *sim.Host) { mustOperate(c, "/v1/hosts/"+string(h.ID)+"/maintenance") }},
		{name: "action none", setUp: func(s *sim.Scenario) { configure(s, fencingOf("action: none")) }},
		{name: "limit reached", setUp: func(s *sim.Scenario) { configure(s, fencingOf("action: off\n  limit: {count: 1, window: 1h}")) }, fault: useUpLimit},
		{name: "no store", setUp: func(s *sim.Scenario) { s.NoHeartbeats = true }},
		{name: "stores down", fault: func(c *sim.Cluster, _ *sim.Host) { c.AllStores(sim.StoreFails) }},
		{name: "libvirt hangs elsewhere", fault: func(c *sim.Cluster, h *sim.Host) { otherThan(c, h).HangLibvirt(true) }},
	}
}

// useUpLimit has another host fenced, if it can be, and brings it back.
func useUpLimit(c *sim.Cluster, victim *sim.Host) {
	h := otherThan(c, victim)
	c.Silence(h, true)
	c.Sleep(time.Minute)
	c.Silence(h, false)
	h.PowerOn()
}

// situation is a cluster in which one host is about to fail.
type situation struct {
	conditions []condition
	how        sim.Failure
	master     bool // it is the master that fails
	// restarts is whether all its VMs come back. Unknown leaves that to the comparison.
	restarts haven.Tri
}

func (s situation) name() (name string) {
	for _, k := range s.conditions {
		name += k.name + "/"
	}
	return name + string(s.how)
}

// survivorSituations are those in which the master is fine, and the hosts that would be left may not be.
func survivorSituations() (all []situation) {
	add := func(k condition, master bool, restarts haven.Tri) {
		all = append(all, situation{[]condition{k}, sim.Hang, master, restarts})
	}
	add(condition{name: "only the master reaches the BMCs", fault: onOthers(func(c *sim.Cluster, h *sim.Host) { c.CutFromBMCs(h, true) })}, true, haven.No)
	add(condition{name: "a voter's Raft disk hangs", fault: func(c *sim.Cluster, _ *sim.Host) { c.Follower().HangDisk(true) }}, true, haven.No)
	add(condition{name: "one survivor cannot send to the other", fault: func(c *sim.Cluster, _ *sim.Host) {
		c.CutOneWay(c.Follower(), otherThan(c, c.Follower()), true)
	}}, true, haven.No)
	add(condition{name: "the third host is stuck in its shutdown", fault: func(c *sim.Cluster, victim *sim.Host) {
		for _, h := range c.Hosts() {
			if h == victim || h == c.Master() {
				continue
			}
			if err := h.Agent().Announce(context.Background(), haven.LeaveShutdown); err != nil {
				c.Broken("announce the shutdown: %v", err)
			}
		}
	}}, false, haven.Yes)
	add(condition{name: "no store and block devices", setUp: func(s *sim.Scenario) { s.NoHeartbeats, s.Datastores = true, []sim.Datastore{{Block: true}} }}, false, haven.No)
	add(condition{"its visible writes have ended", withFilesAndBlockDevices, loseNetworkAndThenFiles}, false, haven.No)
	add(condition{
		name: "no survivor has the bridge", setUp: func(s *sim.Scenario) { s.VMs = 6 },
		fault: onOthers(func(c *sim.Cluster, h *sim.Host) { c.RemoveBridge(h, true) }),
	}, false, haven.No)
	for n := 1; n <= 2; n++ {
		for _, f := range []sim.StoreFault{sim.StoreHangs, sim.StoreFails, sim.StoreReadOnly, sim.StoreUnmounted, sim.StoreLags} {
			if n == 1 && f == sim.StoreLags {
				continue // It also holds the heartbeats. While they drop out, the documented answer is "unknown".
			}
			setUp := func(s *sim.Scenario) { s.VMs, s.Datastores = 6, append(s.Datastores, sim.Datastore{}) }
			add(condition{
				fmt.Sprintf("datastore %d %s on all survivors", n, f), setUp,
				onOthers(func(c *sim.Cluster, h *sim.Host) { c.BreakDatastore(h, n, f) }),
			}, false, haven.No)
			add(condition{
				fmt.Sprintf("datastore %d %s on one survivor", n, f), setUp,
				func(c *sim.Cluster, h *sim.Host) { c.BreakDatastore(otherThan(c, h), n, f) },
			}, false, haven.Unknown)
		}
	}
	onlyWatchdog := func(s *sim.Scenario) {
		s.Watchdogs, s.FastWatchdogs = true, true
		configure(s, replaced("levels: [[bmc]]", "levels: []"))
	}
	differentStore := func(c *sim.Cluster, h *sim.Host) { c.Store(h, sim.StoreSecond) }
	add(condition{name: "it has a different store", fault: differentStore}, true, haven.Yes)
	add(condition{"its watchdog relies on a different store", onlyWatchdog, differentStore}, true, haven.No)
	add(condition{name: "the master has a different store", fault: func(c *sim.Cluster, _ *sim.Host) { differentStore(c, c.Master()) }}, false, haven.No)
	add(condition{name: "a survivor has a different store", fault: func(c *sim.Cluster, h *sim.Host) { differentStore(c, otherThan(c, h)) }}, false, haven.No)
	disksApart := condition{name: "disks apart", setUp: func(s *sim.Scenario) { s.Datastores = []sim.Datastore{{}} }}
	withWitness := condition{name: "a witness", setUp: func(s *sim.Scenario) { s.Hosts, s.Witnesses, s.VMs = 2, 1, 4 }}
	onNFS := condition{name: "NFS", setUp: func(s *sim.Scenario) { s.NFS, s.Leases = true, 90*time.Second }}
	storeDown := condition{name: "the store fails", fault: func(c *sim.Cluster, _ *sim.Host) { c.AllStores(sim.StoreFails) }}
	survivorsLoseStore := condition{name: "the survivors lose the store", fault: onOthers(func(c *sim.Cluster, h *sim.Host) { c.Store(h, sim.StoreFails) })}
	for _, conditions := range [][]condition{
		{disksApart, withWitness, storeDown},
		{disksApart, withWitness, survivorsLoseStore},
		{disksApart, withWitness, onNFS, survivorsLoseStore},
		{disksApart, survivorsLoseStore},
	} {
		all = append(all, situation{conditions: conditions, how: sim.PowerLoss, restarts: haven.Yes})
	}
	add(condition{name: "the NFS server runs FreeBSD", setUp: func(s *sim.Scenario) { s.NFS, s.FreeBSD, s.Leases = true, true, 2*time.Minute }}, false, haven.Yes)
	nfs3 := func(s *sim.Scenario) { s.NFS, s.Leases, s.Config = true, sim.NoLease, sim.WithLockRelease }
	add(condition{name: "lock_release works", setUp: nfs3}, false, haven.Yes)
	add(condition{"lock_release is broken", nfs3, onOthers(func(c *sim.Cluster, h *sim.Host) { c.BreakLockRelease(h, true) })}, false, haven.No)
	return all
}

// TestPredictionMatrix asks status, plan, what-if, drill, capacity and doctor about a failure, and then makes it happen.
func TestPredictionMatrix(t *testing.T) {
	short := map[string]haven.Tri{ // and whether the VMs restart
		"BMC/armed/hung":                        haven.Yes,
		"BMC/no store/hung":                     haven.Yes,
		"outlets/armed/mains-lost":              haven.Yes,
		"watchdog/action none/mains-lost":       haven.Yes,
		"watchdog/maintenance/mains-lost":       haven.No,
		"outlets/action none/power-lost":        haven.Yes,
		"BMC/disarmed/power-lost":               haven.No,
		"only the master reaches the BMCs/hung": haven.No,
		"a voter's Raft disk hangs/hung":        haven.No,
		"it has a different store/hung":         haven.Yes,
		"its visible writes have ended/hung":    haven.No,
	}
	all := survivorSituations()
	for _, proof := range matrixProofs() {
		for _, state := range matrixStates() {
			for _, how := range []sim.Failure{sim.Hang, sim.PowerLoss, sim.MainsLoss} {
				all = append(all, situation{conditions: []condition{proof, state}, how: how})
			}
		}
	}
	for _, s := range all {
		restarts, listed := short[s.name()]
		if delete(short, s.name()); listed {
			s.restarts = restarts
		}
		if testing.Short() && !listed || race.Enabled && s.name() != "BMC/armed/hung" {
			continue
		}
		t.Run(s.name(), func(t *testing.T) {
			t.Parallel()
			run(t, s.scenario())
		})
	}
	if len(short) > 0 {
		t.Errorf("no such situations: %v", short)
	}
}

func (s situation) scenario() sim.Scenario {
	scenario := sim.Scenario{Seed: 1, VMs: 3, Datastores: []sim.Datastore{{Store: 1}}, PlainHelpers: true, Unsettled: true, Script: s.play}
	for _, k := range s.conditions {
		if k.setUp != nil {
			k.setUp(&scenario)
		}
	}
	return scenario
}

func (s situation) play(c *sim.Cluster) {
	tr := trial{c, c.Follower(), s.how}
	if s.master {
		tr.victim = c.Master()
	}
	for _, k := range s.conditions {
		if k.fault != nil {
			k.fault(c, tr.victim)
		}
	}
	c.Sleep(noticedWithin)
	promises := slices.Concat(tr.promises(), tr.doctor())
	vms := protectedOn(c, tr.victim)
	if len(vms) == 0 {
		c.Broken("%s has no VM left", tr.victim.ID)
	}
	if s.restarts != haven.Unknown {
		promises = append(promises, promise{source: "this test", vms: vms, recovers: s.restarts})
	}
	o := tr.fail()
	broken := slices.ContainsFunc(s.conditions, func(k condition) bool { return k.fault != nil })
	for _, p := range promises {
		if broken && p.leavesOpen() {
			continue
		}
		if wrong := o.contradicts(p); wrong != "" {
			c.Broken("%s", wrong)
		}
	}
}
