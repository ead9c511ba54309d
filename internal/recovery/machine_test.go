package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// twoHostWorld returns a world with the hosts a and b, and the VM web on a.
func twoHostWorld(t *testing.T) *world {
	t.Helper()
	w := newWorld()
	for _, id := range []haven.HostID{"a", "b"} {
		w.addHost(id, haven.RoleHypervisor)
	}
	w.addVM("web", w.hosts["a"], 1024)
	w.run(time.Second)
	return w
}

func (w *world) input(done ...Done) Input {
	in := Input{Now: w.now, Self: "m", Term: haven.Term{Generation: 1, Term: w.term}, Hosts: map[haven.HostID]HostView{}, Done: done}
	for _, h := range w.sortedHosts() {
		in.Hosts[h.id] = w.view(h)
	}
	return in
}

// P2: a verdict about one boot does not apply to the next.
func TestVerdictAboutAnotherBootIsIgnored(t *testing.T) {
	w := twoHostWorld(t)
	in := w.input()
	v := in.Hosts["a"]
	v.Verdict = haven.VerdictDead
	in.Hosts["a"] = v
	w.bootHost(w.hosts["a"])
	out := w.m.Step(w.state, in)
	for _, c := range out.Commands {
		switch c.(type) {
		case ledger.ProveDead, ledger.OpenIncident:
			t.Errorf("%+v", c)
		}
	}
}

// P1: of two answers, the one to the later query counts, whichever arrives first. An answer to a query from before the
// required time does not count.
func TestOnlyTheLatestFreshInventoryCounts(t *testing.T) {
	w := twoHostWorld(t)
	m, vm := w.m, vmID("web")
	w.now = w.now.Add(time.Second)
	since := w.now
	absent := haven.Inventory{Host: "b", Boot: "b/1", Complete: true}
	present := absent
	present.VMs = []haven.VMInfo{{ID: vm, State: haven.VMRunning}}
	answer := func(inv haven.Inventory, after time.Duration) Done {
		return Done{Action: ListVMs{"b"}, Begun: since.Add(after), Inventory: &inv}
	}
	m.Step(w.state, w.input(answer(absent, -time.Millisecond)))
	if inv, ok := m.inventories.query("b", since); ok {
		t.Errorf("an answer to an older question counts: %+v", inv)
	}
	w.now = w.now.Add(100 * time.Millisecond)
	m.Step(w.state, w.input(answer(present, 2*time.Millisecond), answer(absent, time.Millisecond)))
	if inv, ok := m.inventories.query("b", since); !ok || inv.Has(vm) != haven.Yes {
		t.Errorf("the older answer counts: %+v, %t", inv, ok)
	}
	w.now = w.now.Add(w.cfg.AbsenceAge + time.Second)
	m.Step(w.state, w.input())
	if inv, ok := m.inventories.query("b", since); ok {
		t.Errorf("an answer that is too old counts: %+v", inv)
	}
}

// P7: a host has one fence attempt at a time, whatever arrives from an earlier term. A proof from that term is still
// valid.
func TestFenceOfAnEarlierTermCountsOnlyForItsProof(t *testing.T) {
	w := twoHostWorld(t)
	w.fence = func(*host) (bool, time.Duration, string) { return true, time.Hour, "" }
	w.hosts["a"].verdict = haven.VerdictFailed
	w.run(time.Second)
	in := w.state.OpenIncidents()[0]
	fence := Fence{Incident: in.ID, N: 1, Host: "a", Boot: "a/1"}
	if _, running := w.m.inFlight[fence.Key()]; !running {
		t.Fatal("no fence action is running")
	}
	late := Done{Action: fence, Begun: w.now.Add(-time.Hour), Err: haven.ErrUnavailable}
	for range 3 {
		out := w.m.Step(w.state, w.input(late))
		if len(out.Actions) > 0 || len(out.Commands) > 0 {
			t.Errorf("a failure of an earlier term: %+v, %+v", out.Actions, out.Commands)
		}
	}
	other := late
	other.Proof = &haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "a/0", By: "m", At: w.now}
	if out := w.m.Step(w.state, w.input(other)); len(out.Commands) > 0 {
		t.Errorf("a proof about another boot: %+v", out.Commands)
	}
	late.Err, late.Proof = nil, &haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "a/1", By: "m", At: w.now}
	out := w.m.Step(w.state, w.input(late))
	if len(out.Commands) == 0 || len(out.Actions) > 0 {
		t.Fatalf("a proof of an earlier term: %+v, %+v", out.Actions, out.Commands)
	}
	if p, ok := out.Commands[0].(ledger.ProveDead); !ok || p.Proof.Boot != "a/1" {
		t.Errorf("%+v", out.Commands[0])
	}
}

// P1: while a host that is confirmed off is active in that same boot, none of its VMs is started.
func TestContradictedProofHolds(t *testing.T) {
	w := twoHostWorld(t)
	a, b, web := w.hosts["a"], w.hosts["b"], vmID("web")
	b.freeMiB = 512
	w.off(a)
	a.verdict = haven.VerdictDead
	w.run(10 * time.Second)
	if vm := w.state.VMs[web]; vm.Phase != ledger.PhaseFreed || vm.Hold.Reason != haven.HoldCapacity {
		t.Fatalf("%s, %+v", vm.Phase, vm.Hold)
	}
	a.hold = haven.Hold{Reason: haven.HoldContradiction, Detail: "its heartbeat advances"}
	b.freeMiB = 4096
	w.run(10 * time.Second)
	if vm := w.state.VMs[web]; vm.Phase != ledger.PhaseFreed || vm.Hold.Reason != haven.HoldContradiction {
		t.Errorf("while the host is active: %s, %+v", vm.Phase, vm.Hold)
	}
	a.hold, a.lateHeartbeat = haven.Hold{}, true
	w.run(10 * time.Second)
	if vm := w.state.VMs[web]; vm.Phase != ledger.PhaseFreed || vm.Hold.Reason != haven.HoldMaybeElsewhere {
		t.Errorf("with a heartbeat that was read late: %s, %+v", vm.Phase, vm.Hold)
	}
	a.lateHeartbeat = false
	w.run(10 * time.Second)
	if vm := w.state.VMs[web]; vm.Phase != ledger.PhaseOwned || vm.Owner != "b" {
		t.Errorf("after the activity has ended: %s at %s, %+v", vm.Phase, vm.Owner, vm.Hold)
	}
}

func TestInstructSetsAsideOnlyStaleDefinitions(t *testing.T) {
	w := twoHostWorld(t)
	web := vmID("web")
	w.state.VMs[web].LeftoverDefinitionHosts = []haven.HostID{"b"}
	inventory := func(host haven.HostID, state haven.VMState) haven.Inventory {
		return haven.Inventory{Host: host, Complete: true, VMs: []haven.VMInfo{{ID: web, State: state}, {ID: vmID("other"), State: state}}}
	}
	reports := map[haven.HostID]haven.Inventory{"a": inventory("a", haven.VMRunning)}
	latest := func(h haven.HostID) haven.Inventory { return reports[h] }
	if to := Instruct(w.state, "b", inventory("b", haven.VMShutOff), latest); len(to.SetAside) != 0 {
		t.Errorf("P5: the only definition that there is: %+v", to)
	}
	transient := inventory("a", haven.VMRunning)
	if to := Instruct(w.state, "a", transient, latest); to.Protected[0].Define {
		t.Errorf("a VM that its user undefined: %+v", to)
	}
	reports["b"] = inventory("b", haven.VMShutOff)
	reports["b"].VMs[0].Persistent = true
	if to := Instruct(w.state, "a", transient, latest); !to.Protected[0].Define {
		t.Errorf("P7: a VM whose definition stayed where it came from: %+v", to)
	}
	w.state.VMs[web].Facts.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleHostDevice}}
	if to := Instruct(w.state, "a", transient, latest); !to.Protected[0].Stays {
		t.Errorf("a VM that can run nowhere else holds up the shutdown of its host: %+v", to)
	}
	w.state.VMs[web].Facts.Obstacles = nil
	reports["a"].VMs[0].Persistent = true
	if to := Instruct(w.state, "b", inventory("b", haven.VMShutOff), latest); len(to.Protected) != 1 || len(to.SetAside) != 1 || to.SetAside[0] != web {
		t.Errorf("a definition of a VM that runs elsewhere: %+v", to)
	}
	if to := Instruct(w.state, "b", inventory("b", haven.VMIncoming), latest); len(to.SetAside) != 0 {
		t.Errorf("a VM that is coming in: %+v", to)
	}
	w.state.VMs[web].Migration = &ledger.Migration{N: 1, From: "a", To: "b"}
	if to := Instruct(w.state, "b", inventory("b", haven.VMShutOff), latest); len(to.SetAside) != 0 {
		t.Errorf("a VM that is about to come in: %+v", to)
	}
	w.state.VMs[web].Migration = nil
	incomplete := inventory("b", haven.VMShutOff)
	incomplete.Complete = false
	if to := Instruct(w.state, "b", incomplete, latest); len(to.SetAside) != 0 {
		t.Errorf("P5: an incomplete inventory: %+v", to)
	}
	if to := Instruct(w.state, "a", inventory("a", haven.VMShutOff), latest); len(to.Protected) != 1 || len(to.SetAside) != 0 {
		t.Errorf("its owner: %+v", to)
	}
	w.state.Overrides = map[haven.VMID]*ledger.Override{web: {Policy: haven.Policy{Priority: haven.PriorityOff}}}
	if to := Instruct(w.state, "a", inventory("a", haven.VMRunning), latest); to.Protected[0].Isolation != haven.IsolationLeave {
		t.Errorf("an isolated host stops a VM that nobody would start again: %+v", to)
	}
	w.state.Overrides = nil
	w.off(w.hosts["a"])
	w.hosts["a"].verdict = haven.VerdictDead
	w.run(10 * time.Millisecond)
	if vm := w.state.VMs[web]; vm.Phase != ledger.PhaseFreed {
		t.Fatalf("%+v", vm)
	}
	if to := Instruct(w.state, "b", inventory("b", haven.VMShutOff), latest); len(to.SetAside) != 0 {
		t.Errorf("a VM that this host may get: %+v", to)
	}
}
