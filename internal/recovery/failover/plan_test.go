package failover_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/vmrestart"
)

func TestPlanNamesProofOrHold(t *testing.T) {
	const off, watchdog, cut = string(haven.ProofPowerOff), string(haven.ProofWatchdog), string(haven.ProofStorageCut)
	const blocked, outage = haven.HoldFenceBlocked, haven.HoldStorageOutage
	always := func(s string) [3]string { return [3]string{s, s, s} }
	for name, tt := range map[string]struct {
		set  change
		want [3]string // after a hang, a power loss and a loss of mains
	}{
		"BMC":         {allOf(), [3]string{off, off, blocked}},
		"outlet":      {levels([]recovery.Device{workingDevice("psu")}), always(off)},
		"watchdog":    {watchdogs, [3]string{off, off, watchdog}},
		"storage cut": {storageCut, [3]string{cut, off, cut}},
		"no device":   {noBMC, always(haven.HoldNoDevice)},
		"disarmed":    {allOf(watchdogs, disarm), always(haven.HoldDisarmed)},
		"maintenance": {allOf(watchdogs, maintenance), always(haven.HoldMaintenance)},
		"limit":       {atLimit, [3]string{haven.HoldCap, off, haven.HoldCap}},
		"stores down": {allOf(watchdogs, storeLost("abc"), withSafetyLimit(outage)), [3]string{outage, off, outage}},
	} {
		f := threeHosts(tt.set).fail("b")
		for i, cause := range recovery.Causes() {
			p := f.Plan(cause)
			if got := cmp.Or(p.Hold, string(p.Proof)); got != tt.want[i] || p.VMs[0].Recovers != haven.TriOf(p.Hold == "") {
				t.Errorf("%s, %s: got %s, want %s: %+v", name, cause, got, tt.want[i], p)
			}
		}
	}
}

func TestUncoveredVMWaitsForAnotherProof(t *testing.T) {
	p := threeHosts(storageCut, uncovered).fail("b").Plan(recovery.MainsLost)
	if p.Hold != "" || p.VMs[0].Recovers != haven.Yes || p.VMs[1].HeldBy != haven.HoldNotCovered {
		t.Errorf("without another proof: %+v", p)
	}
	p = threeHosts(storageCut, uncovered, watchdogs).fail("b").Plan(recovery.MainsLost)
	if runs := (p.Proved + *p.VMs[1].Runs - p.Start).Duration(); runs != fencing.WatchdogWait(20*time.Second) || *p.VMs[0].Runs != p.Start {
		t.Errorf("with a watchdog it is started after %s: %+v", runs, p)
	}
}

func TestHostsThatFailTogetherShareTheLimit(t *testing.T) {
	p := newSite(1, "a", "b", "c", "d", "e", "f", "g").fail("e", "f", "g").Plan(recovery.Hung)
	if !slices.Equal(p.Unproved, []haven.HostID{"g"}) || p.VMs[1].Recovers != haven.Yes || p.VMs[2].HeldBy != haven.HoldCap {
		t.Errorf("got %+v", p)
	}
}

func TestUncheckedVMNamesAnUnreliableSurvivor(t *testing.T) {
	for _, flaps := range []bool{false, true} {
		f := threeHosts(withHostFacts("c", func(h *recovery.HostFacts) { h.Flaps = flaps })).fail("b")
		f.Unchecked = func(haven.VMID) bool { return true }
		vm := f.Plan(recovery.Hung).VMs[0]
		if named := strings.Contains(vm.HeldWhy, "c: its heartbeats keep dropping out"); vm.Recovers != haven.Unknown || named != flaps {
			t.Errorf("host c flaps: %t; got %+v", flaps, vm)
		}
	}
}

func TestPlanIncludesLockWaits(t *testing.T) {
	c := newSite(4, "a", "b", "c")
	c.cfg.Limits.StartsPerHost = 4
	f := c.fail("b")
	f.Locks = []client.LockWait{
		{Place: "/v3", End: client.LockEndNever, VMs: []haven.VMID{"b-2"}},
		{Place: "/v4", End: client.LockEndLease, Wait: 90000, VMs: []haven.VMID{"b-1", "b-2"}},
		{Place: "/fast", End: client.LockEndRelease, Wait: 3000, VMs: []haven.VMID{"b-1"}},
		{Place: "/ceph", End: client.LockEndLease, Wait: 300000, VMs: []haven.VMID{"b-3"}},
	}
	p := f.Plan(recovery.Hung)
	// The first retry after 300 s comes at 180 + 15 + 60 + 120 s.
	if *p.VMs[0].Runs != 5000 || *p.VMs[1].Runs != 95000 || *p.VMs[3].Runs != 380000 || p.All != 380000 {
		t.Errorf("times %d, %d and %d ms, all after %d ms", *p.VMs[0].Runs, *p.VMs[1].Runs, *p.VMs[3].Runs, p.All)
	}
	if vm := p.VMs[2]; vm.To != "" || vm.Runs != nil || vm.Hold != haven.HoldLocked || p.Left != 1 || p.Locked != 1 {
		t.Errorf("on NFSv3: %+v; %d left, %d locked", vm, p.Left, p.Locked)
	}
	got := failover.Stranded(recovery.NewPlanningInput(c.s, c.in, c.cfg), nil, func(haven.HostID) []client.LockWait { return f.Locks })
	if want := []failover.VM{{Name: "b-2", Hold: haven.HoldLocked}}; len(got) != 1 || !slices.Equal(got["b"], want) {
		t.Errorf("readiness counts %v, want %v", got, want)
	}
}

func largeSite(hosts, vms int) *site {
	ids := make([]haven.HostID, hosts)
	for i := range ids {
		ids[i] = haven.HostID(fmt.Sprintf("h%04d", i))
	}
	return newSite(vms, ids...)
}

// In a large cluster, Unplaced first tries a few hosts.
func TestUnplacedAgreesWithTheFullPlan(t *testing.T) {
	c := largeSite(60, 2)
	o := recovery.NewPlanningInput(c.s, c.in, c.cfg)
	o.VMs[0].MemoryMiB = 1 << 20
	o.VMs[2].Checked = []haven.HostID{"h0059"}
	o.VMs[4].Checked, o.VMs[5].Checked = []haven.HostID{"h0002"}, []haven.HostID{"h0058"}
	o.VMs[6].Networks = []string{"rare"}
	for i := range o.Hosts[:59] {
		o.Hosts[i].Networks.Known = true
	}
	together := []vmrestart.PlanGroup{{Name: "pair", Strict: true}}
	o.VMs[8].Groups, o.VMs[100].Groups, o.Hosts[50].FreeMiB = together, together, 0
	got := o.Unplaced()
	for _, id := range c.ids {
		want := slices.DeleteFunc(vmrestart.PlanFailure(o.Hosts, o.VMs, o.Limits, []haven.HostID{id}), func(p vmrestart.Placement) bool { return p.Host != "" })
		if !slices.EqualFunc(got[id], want, func(a, b vmrestart.Placement) bool { return a.VM == b.VM && a.Hold == b.Hold }) {
			t.Errorf("%s: got %v, want %v", id, got[id], want)
		}
	}
	if len(got) != 3 {
		t.Errorf("VMs of %d hosts are left, want 3", len(got))
	}
}

func TestVMThatStartsFirstTakesTheLastRoom(t *testing.T) {
	for first, second := range map[haven.VMID]haven.VMID{"b-0": "b-1", "b-1": "b-0"} {
		c := threeHosts()
		for _, id := range []haven.VMID{first, second} {
			c.s.VMs[id].MemoryMiB, c.s.VMs[id].Facts.Policy.AllowedHosts = 4096, []haven.HostID{"a", "b"}
		}
		c.s.VMs[second].Facts.Policy.StartAfter = []haven.StartAfter{{VM: string(first)}}
		for _, vm := range c.fail("b").Plan(recovery.Hung).VMs {
			if vm.Recovers != haven.TriOf(vm.VM == first) {
				t.Errorf("%s starts first: %+v", first, vm)
			}
		}
	}
}

func keepTogether(c *site) {
	for _, id := range []haven.VMID{"b-0", "b-1"} {
		c.s.VMs[id].Facts.Policy.Groups = []haven.Group{{Name: "g", Rule: haven.KeepTogether, Strength: haven.GroupStrict}}
	}
}

func leftPaused(id haven.VMID) change {
	return func(c *site) {
		vm := c.s.VMs[id]
		vm.Epoch, vm.Migrating, vm.Hold = 1, true, haven.Hold{Reason: haven.HoldPaused}
	}
}

func TestUncoveredVMHoldsItsAffinityGroup(t *testing.T) {
	for _, also := range []change{allOf(), leftPaused("b-1")} {
		for _, vm := range threeHosts(storageCut, uncovered, keepTogether, also).fail("b").Plan(recovery.MainsLost).VMs {
			if vm.Recovers != haven.No {
				t.Errorf("%+v", vm)
			}
		}
	}
}

func TestFreedVMDoesNotHoldItsAffinityGroup(t *testing.T) {
	p := threeHosts(keepTogether, leftPaused("b-1")).fail("b").Plan(recovery.PowerLost)
	if p.VMs[0].Recovers != haven.Yes || p.VMs[1].Recovers != haven.No || p.VMs[1].HeldBy != haven.HoldPaused {
		t.Errorf("got %+v", p.VMs)
	}
}

func TestAffinityGroupWaitsForItsLastProof(t *testing.T) {
	for _, also := range []change{allOf(), leftPaused("b-1")} {
		p := threeHosts(storageCut, uncovered, watchdogs, keepTogether, also).fail("b").Plan(recovery.MainsLost)
		vm := p.VMs[0]
		if vm.Recovers != haven.Yes || (p.Proved+*vm.Runs).Duration() < fencing.WatchdogWait(20*time.Second) {
			t.Errorf("got %+v", p)
		}
	}
}

func TestVMsThatStayDownTakeNoRoom(t *testing.T) {
	for name, tt := range map[string]struct {
		set      change
		restarts haven.VMID
	}{
		"tied to an uncovered VM": {keepTogether, "b-2"},
		"left paused":             {allOf(watchdogs, leftPaused("b-0"), leftPaused("b-2")), "b-1"},
	} {
		c := newSite(3, "a", "b", "c")
		allOf(storageCut, uncovered, tt.set)(c)
		for _, id := range []haven.VMID{"b-0", "b-1", "b-2"} { // Host a has room for one of them.
			c.s.VMs[id].MemoryMiB, c.s.VMs[id].Facts.Policy.AllowedHosts = 4096, []haven.HostID{"a", "b"}
		}
		c.s.VMs[tt.restarts].MemoryMiB = 3072 // The planner takes larger VMs first.
		for _, vm := range c.fail("b").Plan(recovery.MainsLost).VMs {
			if vm.Recovers != haven.TriOf(vm.VM == tt.restarts) {
				t.Errorf("%s: %+v", name, vm)
			}
		}
	}
}

// A BMC without a recorded GUID proves a power loss only together with a working store.
func TestPowerLossIsOpenWhileTheStoreMayWork(t *testing.T) {
	noGUID := withHostFacts("b", func(h *recovery.HostFacts) { h.Levels[0][0].Identified = false })
	noPowerOff := func(c *site) { c.cfg.Action = haven.ActionNone }
	for name, tt := range map[string]struct {
		store change
		want  haven.Tri
	}{
		"works":         {allOf(), haven.Yes},
		"is not tested": {withHostFacts("ac", func(h *recovery.HostFacts) { h.Stores["nfs1"] = haven.Unknown }), haven.Unknown},
		"drops out":     {allOf(storeLost("c"), withHostFacts("c", func(h *recovery.HostFacts) { h.StoreFlaps = true })), haven.Unknown},
		"is down":       {storeLost("abc"), haven.Unknown},
	} {
		if vm := threeHosts(noGUID, noPowerOff, tt.store).fail("b").Plan(recovery.PowerLost).VMs[0]; vm.Recovers != tt.want {
			t.Errorf("the store %s: got %+v, want %s", name, vm, tt.want)
		}
	}
}

// Only for seconds does the failed host's last heartbeat make up for the stores that the survivors lack.
func TestPowerLossIsUnknownIfTheSurvivorsLackStores(t *testing.T) {
	noGUID := withHostFacts("abc", func(h *recovery.HostFacts) { h.Levels[0][0].Identified = false })
	witness := allOf(func(c *site) { c.s.Hosts["c"].Role = haven.RoleWitness }, withHostFacts("c", func(h *recovery.HostFacts) { h.Stores = nil }))
	for name, tt := range map[string]struct {
		set    change
		failed haven.HostID
	}{
		"one survivor reads the store": {allOf(noGUID, storeLost("c")), "b"},
		"the master fails":             {allOf(noGUID, storeLost("c")), "a"},
		"no survivor has a store":      {allOf(noGUID, storeLost("ac")), "b"},
		"a witness and one hypervisor": {allOf(storeLost("ab"), witness), "a"},
	} {
		c := threeHosts(tt.set)
		after := c.fail(tt.failed).Predictions
		if got := after[recovery.PowerLost][tt.failed].Off.Obstacles; got.Clear() != haven.Unknown || got.First().Fault != recovery.FaultProofMayBeLate {
			t.Errorf("%s, power loss: got %+v, want unknown", name, got)
		}
		if got := after[recovery.Hung][tt.failed].Off.Obstacles; got.Clear() != haven.No {
			t.Errorf("%s, hang: got %+v, want no", name, got)
		}
		if r := c.assess(); r.State != client.ReadinessNotReady {
			t.Errorf("%s: the check passes: %+v", name, r)
		}
	}
}

func TestReleaseThatDependsOnTheNextMasterIsUnknown(t *testing.T) {
	never := client.LockWait{Host: "a", Place: "/srv", End: client.LockEndNever, VMs: []haven.VMID{"a-0"}}
	maybe := never
	maybe.DependsOnMaster = true
	for name, tt := range map[string]struct {
		set   change
		locks []client.LockWait
		want  haven.Tri
	}{
		"some hosts can release":     {allOf(), []client.LockWait{maybe}, haven.Unknown},
		"none can":                   {allOf(), []client.LockWait{never}, haven.No},
		"a second disk stays locked": {allOf(), []client.LockWait{maybe, never}, haven.No},
		"no release follows a cut":   {allOf(noBMC, storageCut), []client.LockWait{maybe}, haven.No},
	} {
		c := threeHosts(tt.set)
		f := c.fail("a")
		f.Locks = tt.locks
		if vm := f.Plan(recovery.Hung).VMs[0]; vm.Recovers != tt.want {
			t.Errorf("%s: the plan has %+v, want %s", name, vm, tt.want)
		}
		stranded := failover.Stranded(recovery.NewPlanningInput(c.s, c.in, c.cfg), nil, func(haven.HostID) []client.LockWait { return tt.locks })
		withReport(func(f *failover.Facts) { f.Hosts[0].Stranded, f.Hosts[0].Locks = stranded["a"], tt.locks })(c)
		if r := c.assess(); r.Hosts[0].Hang.Recovers != tt.want || r.State != client.ReadinessNotReady {
			t.Errorf("%s: the readiness is %+v, want %s and a failed check", name, r, tt.want)
		}
	}
}

// Only the master a misses the reports of c. If c reads the store, the next master keeps VMs away from b.
func TestHostWithoutStoreGetsNoVMsIfAnotherHostRejoins(t *testing.T) {
	for _, rejoins := range []bool{false, true} {
		c := threeHosts(storeLost("b"), withHostFacts("c", func(h *recovery.HostFacts) { h.Stores, h.MasterLinkDown = nil, rejoins }))
		c.in.Hosts["c"] = recovery.HostView{Verdict: haven.VerdictPartitioned}
		vm := c.fail("a").Plan(recovery.PowerLost).VMs[0]
		if onB := vm.To == "b"; onB == rejoins {
			t.Errorf("host c rejoins: %t; got %+v", rejoins, vm)
		}
	}
}

func TestUnreachableDeviceIsUnknownIfAVoterCannotBeAsked(t *testing.T) {
	for linkDown, want := range map[bool]haven.Tri{false: haven.No, true: haven.Unknown} {
		c := threeHosts(
			withHostFacts("a", func(h *recovery.HostFacts) { h.Levels[0][0].Failure = fencing.FailureUnreachable }),
			withHostFacts("c", func(h *recovery.HostFacts) { h.MasterLinkDown = linkDown }),
		)
		if vm := c.fail("a").Plan(recovery.Hung).VMs[0]; vm.Recovers != want {
			t.Errorf("the link to c is down: %t; got %+v, want %s", linkDown, vm, want)
		}
	}
}
