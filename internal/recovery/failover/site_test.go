package failover_test

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

func noon() time.Time { return time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC) }

// site has all inputs of a prediction.
type site struct {
	s      *ledger.State
	in     recovery.Input
	cfg    recovery.Config
	f      recovery.Facts
	ids    []haven.HostID
	report []func(*failover.Facts)
}

type change = func(*site)

func workingDevice(name string) recovery.Device {
	return recovery.Device{Name: name, BMC: name == "bmc", Tested: true, Trusted: true, Identified: true}
}

// newSite returns healthy hosts, each with a BMC and VMs. The first three vote, and the first is the master. The
// operator has accepted a pulled plug.
func newSite(vms int, ids ...haven.HostID) *site {
	c := &site{
		ids: ids,
		s:   &ledger.State{Level: ledger.Newest, Hosts: map[haven.HostID]*ledger.Host{}, VMs: map[haven.VMID]*ledger.VM{}},
		in:  recovery.Input{Now: noon(), Self: ids[0], Hosts: map[haven.HostID]recovery.HostView{}},
		cfg: recovery.Config{
			Action: haven.ActionOff, PowerOffLimit: fencing.Limit{Count: 2, Window: time.Hour}, AbsenceAge: 2 * time.Second, HasStores: true,
			Hosts:        map[haven.HostID]recovery.HostConfig{},
			WriteTargets: func(vm *ledger.VM) []haven.WriteTarget { return []haven.WriteTarget{{Path: "/srv/" + vm.Name}} },
		},
		f: recovery.Facts{
			Hosts: map[haven.HostID]recovery.HostFacts{}, Voters: ids[:3], Detector: detector.Normal(), Living: len(ids), FailuresLeft: len(ids) / 2,
			Election: time.Second, DiskIdle: 35 * time.Second,
		},
	}
	for _, id := range ids {
		view := recovery.HostView{
			Boot: "boot", Verdict: haven.VerdictHealthy, Connected: true, RawInventory: haven.Inventory{Host: id, Boot: "boot", Complete: true},
			Load: haven.HostLoad{MemoryMiB: 16384, MemoryFreeMiB: 6144, CPUs: 32},
		}
		for n := range vms {
			name := fmt.Sprint(id, "-", n)
			vm := &ledger.VM{ID: haven.VMID(name), Name: name, Owner: id, OwnerBoot: "boot", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, MemoryMiB: 512}
			c.s.VMs[vm.ID], view.RawInventory.VMs = vm, append(view.RawInventory.VMs, haven.VMInfo{ID: vm.ID, State: haven.VMRunning, MemoryMiB: 512})
		}
		c.s.Hosts[id], c.in.Hosts[id] = &ledger.Host{ID: id, Boot: "boot"}, view
		c.cfg.Hosts[id] = recovery.HostConfig{HasFenceDevice: true}
		c.f.Hosts[id] = recovery.HostFacts{Levels: [][]recovery.Device{{workingDevice("bmc")}}, Reached: true, Votes: true, Stores: map[string]haven.Tri{"nfs1": haven.Yes}}
	}
	return c
}

// threeHosts returns a, b and c with two VMs each.
func threeHosts(changes ...change) *site {
	c := newSite(2, "a", "b", "c")
	allOf(changes...)(c)
	return c
}

func (c *site) assess() client.Readiness { return failover.Assess(c.facts()) }

func (c *site) facts() failover.Facts {
	p := recovery.NewPredictor(c.s, c.in, c.cfg, c.f)
	f := failover.Facts{Now: noon(), Master: c.in.Self, Stores: c.f.Detector.Stores, Planned: true, PlugAccepted: true}
	for _, id := range c.ids {
		h := failover.Predicted(p, id)
		h.StoreWorks, h.StoreWhy = c.f.Hosts[id].Stores["nfs1"], "nfs1: gone"
		f.Hosts = append(f.Hosts, h)
	}
	for _, set := range c.report {
		set(&f)
	}
	return f
}

func assess(changes ...change) client.Readiness { return threeHosts(changes...).assess() }

func (c *site) fail(hosts ...haven.HostID) *failover.Failure {
	return failover.PredictFailure(c.s, recovery.NewPredictor(c.s, c.in, c.cfg, c.f), recovery.NewPlanningInput(c.s, c.in, c.cfg), hosts)
}

func allOf(changes ...change) change {
	return func(c *site) {
		for _, set := range changes {
			set(c)
		}
	}
}

// withHostFacts changes the hosts whose one-letter names are given.
func withHostFacts(hosts string, set func(*recovery.HostFacts)) change {
	return func(c *site) {
		for _, name := range hosts {
			h := c.f.Hosts[haven.HostID(name)]
			set(&h)
			c.f.Hosts[haven.HostID(name)] = h
		}
	}
}

func viewOfB(set func(*recovery.HostView)) change {
	return func(c *site) {
		v := c.in.Hosts["b"]
		set(&v)
		c.in.Hosts["b"] = v
	}
}

func withReport(set func(*failover.Facts)) change {
	return func(c *site) { c.report = append(c.report, set) }
}

func onB(set func(*failover.Host)) change {
	return withReport(func(f *failover.Facts) { set(&f.Hosts[1]) })
}

func withSafetyLimit(reason string) change {
	return func(c *site) { c.in.SafetyLimits = []haven.Hold{{Reason: reason, Detail: "the detail"}} }
}

func stranded(hold string) change {
	return onB(func(h *failover.Host) { h.Stranded = []failover.VM{{Name: "db", Hold: hold}} })
}

func levels(l ...[]recovery.Device) change {
	return withHostFacts("abc", func(h *recovery.HostFacts) { h.Levels = l })
}

func wrongPassword(hosts string) change {
	return withHostFacts(hosts, func(h *recovery.HostFacts) { h.Levels[0][0].Failure = fencing.FailureAuth })
}

func storeLost(hosts string) change {
	return func(c *site) {
		for _, name := range hosts {
			id := haven.HostID(name)
			view := c.in.Hosts[id]
			view.Verdict = haven.VerdictStorageLost
			c.in.Hosts[id], c.f.Hosts[id].Stores["nfs1"] = view, haven.No
		}
	}
}

func disarm(c *site)      { c.s.Disarm = &ledger.Disarm{By: "admin"} }
func maintenance(c *site) { c.s.Hosts["b"].Maintenance = &ledger.Maintenance{By: "admin"} }
func noStore(c *site)     { c.f.Detector.Stores, c.cfg.HasStores = 0, false }
func uncovered(c *site)   { c.s.VMs["b-1"].Name = "../local" }

func noBMC(c *site) {
	for id, h := range c.cfg.Hosts {
		h.HasFenceDevice = false
		c.cfg.Hosts[id] = h
	}
	levels()(c)
}

func atLimit(c *site) {
	c.s.Fences = []ledger.Fence{{Host: "x", Incident: "1", At: noon()}, {Host: "y", Incident: "2", At: noon()}}
}

// differentStoreOnB leaves c without an ID, like an older agent.
func differentStoreOnB(c *site) {
	withHostFacts("a", func(h *recovery.HostFacts) { h.StoreIDs = map[string]string{"nfs1": "1"} })(c)
	withHostFacts("b", func(h *recovery.HostFacts) { h.StoreIDs = map[string]string{"nfs1": "2"} })(c)
}

func watchdogs(c *site) {
	for _, h := range c.s.Hosts {
		h.Watchdog = haven.Watchdog{Bound: 20 * time.Second, Stores: []string{"id"}}
	}
}

func storageCut(c *site) {
	for _, id := range c.ids {
		h := c.cfg.Hosts[id]
		h.Storage = []recovery.StorageDevice{{Name: "nfs", Covers: haven.Coverage{Paths: []string{"/srv"}}}}
		c.cfg.Hosts[id] = h
	}
	withHostFacts("abc", func(h *recovery.HostFacts) { h.Storage = []recovery.Device{workingDevice("nfs")} })(c)
}
