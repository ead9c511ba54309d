package sim_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// withSecondDatastore has vm4 on the first host, alone on a datastore without a heartbeat store.
func withSecondDatastore(script func(*sim.Cluster)) sim.Scenario {
	return sim.Scenario{Seed: 1, VMs: 4, Datastores: []sim.Datastore{{Store: 1}, {}}, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		untilListed(c, time.Minute, client.CauseVMsUnchecked, "")
		script(c)
	}}
}

// storageShowsWithin is how long a change of storage may take to reach the status.
const storageShowsWithin = 12 * time.Second

// slowStorageShowsWithin is the same for slow storage. Two rounds of the survey start a probe each, and
// the third reports the result. A round takes 3.8 s, and readiness is updated every 2 s.
const slowStorageShowsWithin = 3*3800*time.Millisecond + 2*time.Second

// untilListed waits until the status has a cause at a level, or with an empty level not at all.
func untilListed(c *sim.Cluster, limit time.Duration, cause client.Cause, level client.ProblemLevel) (st client.Status, found client.ReadinessProblem) {
	c.Until("the cause "+string(cause)+" at the level '"+string(level)+"'", limit, func() bool {
		var err error
		if st, err = c.Status(c.At(1)); err != nil || st.Stale {
			return false
		}
		found = client.ReadinessProblem{}
		if i := slices.IndexFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool { return p.Cause == cause }); i >= 0 {
			found = st.Readiness.Problems[i]
		}
		return found.Level == level
	})
	return st, found
}

// plannedTarget returns where the plan for the first host's failure puts vm4.
func plannedTarget(c *sim.Cluster) haven.HostID {
	var plan struct{ VMs []client.PlannedVM }
	err := c.Ask(c.Master(), "/v1/plan?fail="+string(c.At(1).ID), &plan)
	for _, vm := range plan.VMs {
		if vm.VM == sim.VMID(4) {
			return vm.To
		}
	}
	c.Broken("the plan lacks vm4: %+v, %v", plan, err)
	return ""
}

func TestStorageFaultOnAllOtherHosts(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes of simulated time")
	}
	run(t, withSecondDatastore(func(c *sim.Cluster) {
		set := func(f sim.StoreFault) { c.BreakDatastore(c.At(2), 2, f); c.BreakDatastore(c.At(3), 2, f) }
		for _, fault := range []sim.StoreFault{sim.StoreHangs, sim.StoreFails, sim.StoreReadOnly, sim.StoreUnmounted} {
			for _, planned := range []bool{false, true} {
				if set(fault); planned && plannedTarget(c) != "" {
					c.Broken("the plan names a target whose datastore %s", fault)
				}
				if st, p := untilListed(c, storageShowsWithin, client.CauseNoSuitableHost, client.LevelBlocking); st.Healthy || !strings.HasSuffix(p.Detail, "start vm4") {
					c.Broken("a datastore that %s: healthy is %v with %+v", fault, st.Healthy, p)
				}
				set("")
				c.Sleep(storageShowsWithin)
				if st, _ := c.Status(c.At(1)); !st.Healthy || plannedTarget(c) == "" {
					c.Broken("after the repair of a datastore that %s: %s", fault, st.Sentence)
				}
			}
		}
	}))
}

func TestVMFailsOverFromAHostThatLostItsMount(t *testing.T) {
	t.Parallel()
	run(t, withSecondDatastore(func(c *sim.Cluster) {
		home, vm := c.At(1), sim.VMID(4)
		c.BreakDatastore(home, 2, sim.StoreUnmounted)
		home.Machine.UserRedefine(vm) // The master then records the VM's disks again.
		c.Sleep(10 * time.Second)
		home.PowerOff(false)
		c.Until("the restart of vm4", 2*time.Minute, func() bool { return len(c.World.RunsOn(vm)) == 1 })
		c.BreakDatastore(home, 2, "")
	}))
}

// Storage that answers after heartbeat.io_timeout blocks restarts until the timeout is raised, as advised.
func TestSlowStorageNeedsALongerTimeout(t *testing.T) {
	run(t, withSecondDatastore(func(c *sim.Cluster) {
		c.Adopt()
		c.BreakDatastore(c.At(2), 2, sim.StoreLags)
		c.BreakDatastore(c.At(3), 2, sim.StoreLags)
		untilListed(c, slowStorageShowsWithin, client.CauseNoSuitableHost, client.LevelBlocking)
		if _, p := untilListed(c, storageShowsWithin, client.CauseStorageUnusable, client.LevelWarning); !strings.Contains(p.Fix, "heartbeat.io_timeout") {
			c.Broken("slow storage is reported as %+v", p)
		}
		mustChange(c, sim.UseTiming(3*time.Second))
		untilSettled(c)
		untilListed(c, storageShowsWithin, client.CauseNoSuitableHost, "")
		c.At(1).PowerOff(false)
		c.Recovered(time.Minute, 1, 4)
	}))
}

func TestVMThatCannotWriteIsNotHealthy(t *testing.T) {
	run(t, withSecondDatastore(func(c *sim.Cluster) {
		for _, fault := range []sim.StoreFault{sim.StoreFails, sim.StoreReadOnly, sim.StoreHangs} {
			c.BreakDatastore(c.At(1), 2, fault)
			st, _ := untilListed(c, storageShowsWithin, client.CauseVMStorage, client.LevelBlocking)
			if st.Healthy || !strings.Contains(st.Sentence, "/data2") || forecastOf(*st.Readiness, c.At(1)).Hang.Recovers != haven.Yes {
				c.Broken("a datastore that %s: %s %+v", fault, st.Sentence, st.Readiness)
			}
			for name, affected := range map[string]bool{"vm1": false, "vm4": true} {
				var vm client.VMDetail
				if err := c.Ask(c.Master(), "/v1/vms/"+name, &vm); err != nil || (vm.StorageProblem != "") != affected || (vm.Summary.Severity == client.SeverityCritical) != affected {
					c.Broken("%s: %+v, %v", name, vm, err)
				}
			}
			c.Calm(30 * time.Second) // Nothing is fenced or stopped for it.
			c.BreakDatastore(c.At(1), 2, "")
			untilListed(c, storageShowsWithin, client.CauseVMStorage, "")
		}
	}))
}

// A restart goes where the plan said, without first trying the emptier host whose storage is broken.
func TestRestartUsesTheStorageTest(t *testing.T) {
	for _, fault := range []sim.StoreFault{sim.StoreHangs, sim.StoreReadOnly} {
		t.Run(string(fault), func(t *testing.T) {
			run(t, withSecondDatastore(func(c *sim.Cluster) {
				if c.Master() == c.At(1) {
					restartAgent(c, c.At(1))
					untilHealthy(c)
				}
				epoch := func() (e haven.Epoch) {
					c.Ledger(func(s *ledger.State) { e = s.VMs[sim.VMID(4)].Epoch })
					return e
				}
				c.At(3).Machine.Memory(4096)
				c.BreakDatastore(c.At(2), 2, fault)
				st, _ := untilListed(c, storageShowsWithin, client.CauseStorageUnusable, client.LevelWarning)
				before, planned := epoch(), plannedTarget(c)
				c.At(1).PowerOff(false)
				c.Recovered(time.Minute, 1, 4)
				if at := c.World.RunsOn(sim.VMID(4)); !st.Healthy || !slices.Equal(at, []haven.HostID{planned}) || epoch() != before+1 {
					c.Broken("%s vm4 was planned for %q, and runs on %v after %d orders", st.Sentence, planned, at, epoch()-before)
				}
			}))
		})
	}
}

// undecided answers Unknown about every need while on is set.
type undecided struct {
	vms.Needs
	on *atomic.Bool
}

func (u undecided) Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck {
	if u.on.Load() {
		return make([]haven.NeedCheck, len(needs))
	}
	return u.Needs.Check(ctx, needs, home)
}

func TestUncheckedVMsFailTheCheckAfterAMinute(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes of simulated time")
	}
	var on atomic.Bool
	s := withSecondDatastore(func(c *sim.Cluster) {
		on.Store(true)
		plannedTarget(c) // It asks again.
		c.Sleep(50 * time.Second)
		early, _ := untilListed(c, time.Second, client.CauseVMsUnchecked, client.LevelWarning)
		late, _ := untilListed(c, 15*time.Second, client.CauseVMsUnchecked, client.LevelBlocking)
		if !early.Healthy || late.Healthy {
			c.Broken("at first: %s Later: %s", early.Sentence, late.Sentence)
		}
		on.Store(false)
		untilListed(c, 15*time.Second, client.CauseVMsUnchecked, "")
	})
	s.Wrap = func(_ *sim.Host, d *agent.Deps) { d.Hypervisor.Needs = undecided{d.Hypervisor.Needs, &on} }
	run(t, s)
}

// noStorageTest makes an agent answer the storage test with "not found", as older ones do.
type noStorageTest struct{ storagewatch.Host }

func (noStorageTest) Locate(context.Context, []storagewatch.Disk) ([]storagewatch.Location, error) {
	return nil, haven.ErrNotFound
}

func TestAgentsWithoutStorageTest(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes of simulated time")
	}
	s := withSecondDatastore(func(c *sim.Cluster) {
		c.Sleep(70 * time.Second)
		if st, _ := c.Status(c.At(1)); !st.Healthy || plannedTarget(c) == "" {
			c.Broken("%s", st.Sentence)
		}
	})
	s.Wrap = func(_ *sim.Host, d *agent.Deps) {
		d.Hypervisor.Storage = storagewatch.New(noStorageTest{}, d.Live.IOTimeout)
	}
	run(t, s)
}

func TestStatusWarns(t *testing.T) {
	stopHelper := func(c *sim.Cluster) func() { return c.KillHelper(c.At(2)) }
	tests := []struct {
		name         string
		noHeartbeats bool
		cause        client.Cause
		hosts        int
		fault        func(*sim.Cluster) (repair func())
	}{
		{"stopped helper", false, client.CauseHelperDown, 1, stopHelper},
		{"stopped helper without a store", true, client.CauseHelperDown, 1, stopHelper},
		{"store that was never written", false, client.CauseStoreUnusable, 3, func(c *sim.Cluster) func() {
			for _, h := range c.Hosts() {
				c.FirstStore(h, sim.StoreReadOnly)
				restartAgent(c, h)
			}
			return func() { c.AllStores("") }
		}},
		{"boot without a datastore", false, client.CauseStorageUnusable, 1, func(c *sim.Cluster) func() {
			c.At(2).PowerOff(false)
			c.BreakDatastore(c.At(2), 2, sim.StoreUnmounted)
			c.At(2).PowerOn()
			c.Sleep(30 * time.Second)
			return func() { c.BreakDatastore(c.At(2), 2, "") }
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := withSecondDatastore(func(c *sim.Cluster) {
				untilListed(c, time.Second, tt.cause, "")
				repair := tt.fault(c)
				if _, p := untilListed(c, 20*time.Second, tt.cause, client.LevelWarning); len(p.Hosts) != tt.hosts || !slices.Contains(p.Hosts, c.At(2).ID) {
					c.Broken("%+v", p)
				}
				repair()
				untilListed(c, 20*time.Second, tt.cause, "")
			})
			s.Stores, s.NoHeartbeats, s.Datastores = 2, tt.noHeartbeats, []sim.Datastore{{}, {}}
			run(t, s)
		})
	}
}

// A fresh status finds storage that has only just hung, and only the VM on it is not ready.
func TestFreshCheckTestsStorage(t *testing.T) {
	run(t, withSecondDatastore(func(c *sim.Cluster) {
		c.BreakDatastore(c.At(2), 2, sim.StoreHangs)
		c.BreakDatastore(c.At(3), 2, sim.StoreHangs)
		var st client.Status
		if err := c.Ask(c.Master(), "/v1/status?fresh=true", &st); err != nil || st.Healthy {
			c.Broken("%s (%v)", st.Sentence, err)
		}
		for name, want := range map[string]haven.Tri{"vm1": haven.Yes, "vm4": haven.No} {
			var vm client.VMDetail
			if err := c.Ask(c.Master(), "/v1/vms/"+name, &vm); err != nil || vm.Readiness == nil || vm.Readiness.Hang != want || vm.Readiness.PowerLoss != haven.No {
				c.Broken("%s: %+v, %v", name, vm.Readiness, err)
			}
		}
	}))
}
