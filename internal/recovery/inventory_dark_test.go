package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// darkWorld has the VM web on a, and a host d that has lost power with its BMC. change edits the
// master's view of d, which is that of a new master with a store.
func darkWorld(t *testing.T, cfg func(*Config), change func(w *world, v *HostView)) *world {
	t.Helper()
	w := newWorld()
	w.cfg.DarkAfter, w.cfg.HasStores = 4*time.Second, true
	if cfg != nil {
		cfg(&w.cfg)
	}
	w.newMaster()
	for _, id := range []haven.HostID{"a", "b", "d"} {
		w.addHost(id, haven.RoleHypervisor)
	}
	w.addVM("web", w.hosts["a"], 1024)
	w.run(time.Second)
	d, lost := w.hosts["d"], w.now
	w.off(d)
	w.editView = func(id haven.HostID, fresh HostView) HostView {
		if id != "d" {
			return fresh
		}
		v := HostView{
			Boot: d.boot, Verdict: haven.VerdictUnknown,
			Evidence: []haven.Evidence{
				{Kind: haven.EvidenceGossip, Observer: "m", Value: haven.No},
				{Kind: haven.EvidenceProbeAgent, Observer: "b", Value: haven.No},
				{Kind: haven.EvidenceProbeTCP, Observer: "b", Value: haven.No},
			},
			Observed: knowledge.Observations{HeartbeatsStopped: true, Heartbeats: []knowledge.Heartbeat{{Boot: d.boot, ByAgent: true, Complete: true, Listed: knowledge.Span{Latest: lost}}}},
		}
		if change != nil {
			change(w, &v)
		}
		return v
	}
	return w
}

// TestFailoverSkipsOnlyAHostThatIsFullyDark guards P1 and P5: when the failover of another host's VM waits for a silent host.
func TestFailoverSkipsOnlyAHostThatIsFullyDark(t *testing.T) {
	web := vmID("web")
	type change = func(*world, *HostView)
	sees := func(kind haven.EvidenceKind, age time.Duration) change {
		return func(_ *world, v *HostView) {
			v.Evidence = append(v.Evidence, haven.Evidence{Kind: kind, Observer: "c", Value: haven.Yes, Age: age})
		}
	}
	// also adds a record that was read some time after the agent's.
	also := func(r knowledge.Heartbeat, after time.Duration, dated bool) change {
		return func(_ *world, v *HostView) {
			first := &v.Observed.Heartbeats[0]
			r.Boot, r.Listed.Latest, first.AppearedAt = first.Boot, first.Listed.Latest.Add(after), first.Listed.Latest
			if dated {
				r.AppearedAt = r.Listed.Latest
			}
			v.Observed.Heartbeats = append(v.Observed.Heartbeats, r)
		}
	}
	reports := func(inv haven.Inventory, after time.Duration) change {
		return func(w *world, v *HostView) { v.RawInventory, v.Observed.ReportAt = inv, w.begin.Add(after) }
	}
	both := func(a, b change) change { return func(w *world, v *HostView) { a(w, v); b(w, v) } }
	noStore := func(c *Config) { c.HasStores = false }
	noRecords := func(w *world, v *HostView) {
		v.Observed, w.state.Hosts["d"].Guard = knowledge.Observations{}, ledger.Guard{Boot: v.Boot, Enforced: true}
	}
	lists := func(_ *world, v *HostView) { v.Observed.Heartbeats[0].VMs = []haven.VMID{web} }
	const starts, alive = "", "waiting for d to confirm"
	for _, tc := range []struct {
		name   string
		cfg    func(*Config)
		change change
		hold   string
	}{
		{"dark", nil, nil, starts},
		{"no store and no report", noStore, noRecords, starts},
		{"no store and no start guard", noStore, nil, waitGuard},
		{"BMC reports on", nil, sees(haven.EvidencePower, 0), starts},
		{"old answer to a probe", nil, sees(haven.EvidenceProbeTCP, time.Minute), starts},
		{"strict", func(c *Config) { c.WaitForDark = true }, nil, waitStrict},
		{"kernel answers", nil, sees(haven.EvidenceProbeTCP, 0), alive},
		{"helper answers another host", nil, sees(haven.EvidenceProbeHelper, 0), alive},
		{"heartbeat moves for another host", nil, sees(haven.EvidenceHelperHeartbeat, 0), alive},
		{"disks change", nil, sees(haven.EvidenceDisk, 0), alive},
		{"alive in gossip", nil, sees(haven.EvidenceGossip, time.Hour), alive},
		{"isolated", nil, func(_ *world, v *HostView) { v.Verdict = haven.VerdictIsolated }, alive},
		{"not evaluated lately", nil, func(_ *world, v *HostView) { v.Observed.VerdictOutdated = true }, alive},
		{"probed by the master alone", nil, func(_ *world, v *HostView) { v.Evidence[1].Observer, v.Evidence[2].Observer = "m", "m" }, alive},
		{"unreadable store", nil, func(_ *world, v *HostView) { v.Observed.HeartbeatsStopped = false }, waitStores},
		{"heartbeat lists it", nil, lists, "lists the VM"},
		{"heartbeat of an unregistered boot lists it", nil, both(lists, func(_ *world, v *HostView) { v.Observed.Heartbeats[0].Boot = "d/9" }), "lists the VM"},
		{"only the agent lists it", nil, both(lists, also(knowledge.Heartbeat{Complete: true}, time.Minute, true)), "lists the VM"},
		{"outdated heartbeat lists it", nil, also(knowledge.Heartbeat{Complete: true, VMs: []haven.VMID{web}}, -time.Minute, false), starts},
		{"undated heartbeat does not replace one", nil, both(lists, also(knowledge.Heartbeat{ByAgent: true, Complete: true}, time.Minute, false)), "lists the VM"},
		{"report lists it", nil, reports(haven.Inventory{Complete: true, Processes: []haven.VMID{web}}, time.Second), "lists the VM"},
		{"incomplete report and no store", noStore, both(noRecords, reports(haven.Inventory{}, time.Second)), waitIncomplete},
		{"truncated heartbeat", nil, also(knowledge.Heartbeat{Truncated: true}, 0, false), waitIncomplete},
		{"truncated heartbeat and a report as new", nil, both(also(knowledge.Heartbeat{Truncated: true}, 0, false), reports(haven.Inventory{Complete: true}, time.Second)), starts},
		{"truncated heartbeat and an older report", nil, both(also(knowledge.Heartbeat{Truncated: true}, 0, false), reports(haven.Inventory{Complete: true}, -time.Minute)), waitIncomplete},
	} {
		t.Run(tc.name, func(t *testing.T) { checkDarkFailover(t, darkWorld(t, tc.cfg, tc.change), tc.hold) })
	}
}

func checkDarkFailover(t *testing.T, w *world, hold string) {
	t.Helper()
	w.off(w.hosts["a"])
	w.hosts["a"].verdict = haven.VerdictDead
	w.run(30 * time.Second)
	switch vm := w.state.VMs[vmID("web")]; {
	case len(w.violations)+len(w.rejected) > 0:
		t.Errorf("violations %v, rejected commands %v", w.violations, w.rejected)
	case hold == "" && (vm.Phase != ledger.PhaseOwned || vm.Owner != "b" || !slices.Equal(vm.Order.Dark, []haven.HostID{"d"})):
		t.Errorf("want a start on b without d, got %s at %s, %+v, %+v", vm.Phase, vm.Owner, vm.Order, vm.Hold)
	case hold != "" && (vm.Phase != ledger.PhaseFreed || vm.Hold.Reason != haven.HoldMaybeElsewhere || !strings.Contains(vm.Hold.Detail, hold)):
		t.Errorf("want a hold with %q, got %s, %+v", hold, vm.Phase, vm.Hold)
	}
}

// An operator's start of a stopped VM, whose host is proved dead, does not wait for a dark host.
func TestOperatorStartDoesNotWaitForADarkHost(t *testing.T) {
	w := darkWorld(t, nil, nil)
	a, web := w.hosts["a"], vmID("web")
	w.off(a)
	a.verdict = haven.VerdictDead
	w.mustApply(t, ledger.ObserveVM{VM: web, Epoch: 1, Host: "a", Boot: a.boot, Desired: ledger.DesiredStopped})
	w.run(10 * time.Second)
	w.mustApply(t, ledger.StartVM{VM: web, Epoch: 1, By: "op", At: w.now})
	checkDarkFailover(t, w, "")
}

// A VM that was migrated by hand is followed to a host that runs it. If none does, it may have
// arrived on the dark host (P1).
func TestManualMigrationMayHaveReachedADarkHost(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		w := darkWorld(t, nil, nil)
		a, web := w.hosts["a"], vmID("web")
		info := a.vms[web]
		if arrives {
			w.hosts["b"].vms[web] = info
		}
		info.State, info.Reason = haven.VMShutOff, "migrated"
		a.vms[web] = info
		w.run(30 * time.Second)
		vm := w.state.VMs[web]
		if vm.Phase != ledger.PhaseOwned || (vm.Owner == "b") != arrives || (vm.Hold.Reason == haven.HoldMigrating) == arrives {
			t.Errorf("arrives on b: %t; got %s at %s, %+v", arrives, vm.Phase, vm.Owner, vm.Hold)
		}
	}
}
