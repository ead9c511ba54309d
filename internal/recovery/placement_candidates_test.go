package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// setFacts sets the facts of a protected VM's definition.
func (w *world) setFacts(name string, facts haven.VMFacts) {
	vm := w.state.VMs[vmID(name)]
	w.policies[vm.ID] = facts.Policy // The master may fetch the definition again.
	if err := w.apply(ledger.ProtectVM{VM: vm.ID, Name: vm.Name, Host: vm.Owner, Boot: vm.OwnerBoot, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, Definition: vm.Definition, Facts: facts}); err != nil {
		panic(err)
	}
}

// P9: a VM's policy, its needs and the hosts' capabilities decide where it goes. If no host fits, the hold names each
// host with its reason.
func TestPlacementFollowsPolicyAndHostCapabilities(t *testing.T) {
	apart := haven.Policy{Groups: []haven.Group{{Name: "db", Rule: haven.KeepApart, Strength: haven.GroupStrict}}}
	tests := []struct {
		name         string
		facts        haven.VMFacts
		capabilities map[haven.HostID]haven.HostCapabilities
		setup        func(w *world)
		at           haven.HostID
		hold         string
		why          string
	}{
		{name: "nothing is asked for", at: "b"},
		{name: "allowed", facts: haven.VMFacts{Policy: haven.Policy{AllowedHosts: []haven.HostID{"c"}}}, at: "c"},
		{name: "preferred", facts: haven.VMFacts{Policy: haven.Policy{PreferredHosts: []haven.HostID{"c"}}}, at: "c"},
		{name: "an override takes precedence", facts: haven.VMFacts{Policy: haven.Policy{AllowedHosts: []haven.HostID{"b"}}}, setup: func(w *world) {
			w.state.Overrides = map[haven.VMID]*ledger.Override{vmID("web"): {Policy: haven.Policy{AllowedHosts: []haven.HostID{"c"}}}}
		}, at: "c"},
		{name: "a network", facts: haven.VMFacts{Needs: haven.VMNeeds{Networks: []string{"bridge:br0"}}}, capabilities: map[haven.HostID]haven.HostCapabilities{"b": {Networks: []string{}}}, at: "c"},
		{name: "no machine type", facts: haven.VMFacts{Needs: haven.VMNeeds{MachineType: "q35"}}, capabilities: map[haven.HostID]haven.HostCapabilities{"b": {MachineTypes: []string{"pc"}}, "c": {MachineTypes: []string{}}}, hold: haven.HoldNoHost, why: "b: machine type q35 is missing; c: machine type q35"},
		{name: "tied to its host", facts: haven.VMFacts{Obstacles: []haven.Obstacle{{Reason: haven.ObstacleHostDevice, Why: "it uses hostdev 1"}}}, hold: haven.HoldNoHost, why: "b: it can run on a only (host-device): it uses hostdev 1"},
		{name: "kept apart from one that runs", facts: haven.VMFacts{Policy: apart}, setup: func(w *world) { w.setFacts("db", haven.VMFacts{Policy: apart}) }, at: "c"},
		{name: "overhead", setup: func(w *world) { w.cfg.OverheadMiB = 4096; w.m = New(w.cfg) }, at: "c"},
		{name: "vCPUs", setup: func(w *world) { w.cfg.Limits.VCPURatio = 1; w.m = New(w.cfg) }, at: "c"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld()
			for _, id := range []haven.HostID{"a", "b", "c"} {
				w.addHost(id, haven.RoleHypervisor)
			}
			w.hosts["b"].freeMiB = 9000 // preferred, unless a case rules it out
			w.hosts["c"].freeMiB = 7000
			w.addVM("web", w.hosts["a"], 1024)
			w.addVM("db", w.hosts["b"], 1024)
			w.run(time.Second)
			w.setFacts("web", tt.facts)
			if tt.setup != nil {
				tt.setup(w)
			}
			w.editView = func(id haven.HostID, v HostView) HostView {
				v.Capabilities = tt.capabilities[id]
				v.Load.CPUs = 2
				if id == "b" {
					v.Load.VCPUsRunning = 2
				}
				return v
			}
			w.state.VMs[vmID("web")].VCPUs = 1
			w.off(w.hosts["a"])
			w.hosts["a"].verdict = haven.VerdictDead
			w.run(5 * time.Second)
			vm := w.state.VMs[vmID("web")]
			if at := vm.Owner; tt.at != "" && (vm.Phase != ledger.PhaseOwned || at != tt.at) {
				t.Errorf("it is %s at %s, held %+v", vm.Phase, at, vm.Hold)
			}
			if vm.Hold.Reason != tt.hold || !strings.Contains(vm.Hold.Detail, tt.why) {
				t.Errorf("held %+v, want %q for %q", vm.Hold, tt.hold, tt.why)
			}
			if len(w.violations) > 0 {
				t.Error(w.violations)
			}
		})
	}
}

func TestConcurrentStartsAreBoundedClusterWide(t *testing.T) {
	w := newWorld()
	w.cfg.StartsTotal = 3
	w.m = New(w.cfg)
	for _, id := range []haven.HostID{"a", "b", "c", "d", "e"} {
		w.addHost(id, haven.RoleHypervisor)
	}
	for _, name := range []string{"v1", "v2", "v3", "v4", "v5", "v6", "v7"} {
		w.addVM(name, w.hosts["a"], 1024)
	}
	w.run(2 * time.Second)
	most := 0
	w.commit = func([]ledger.Command) bool {
		out := 0
		for _, vm := range w.state.VMs {
			if vm.Phase == ledger.PhaseOrdered {
				out++
			}
		}
		most = max(most, out)
		return true
	}
	w.off(w.hosts["a"])
	w.hosts["a"].verdict = haven.VerdictDead
	w.run(10 * time.Second)
	if problems := unsettled(w); most != 3 || len(problems) > 0 {
		t.Errorf("%d starts were in flight at once; %v", most, problems)
	}
}

// A VM that is found on another host counts there in the same step, so that the very next order keeps a strict rule.
func TestGroupRulesCountVMsFoundInTheSameStep(t *testing.T) {
	together := haven.VMFacts{Policy: haven.Policy{Groups: []haven.Group{{Name: "pair", Rule: haven.KeepTogether, Strength: haven.GroupStrict}}}}
	w := newWorld()
	for _, id := range []haven.HostID{"a", "b", "c"} {
		w.addHost(id, haven.RoleHypervisor)
	}
	w.addVM("web", w.hosts["a"], 1024)
	w.addVM("db", w.hosts["b"], 1024)
	w.run(time.Second)
	w.setFacts("web", together)
	w.setFacts("db", together)
	count := func(found ...ledger.Command) string {
		counts := ""
		for _, h := range withManualMoves(w.state, Candidates(w.state, w.m.in, w.cfg), found) {
			n := 0
			for _, members := range h.Groups {
				n += members
			}
			counts += fmt.Sprintf("%s%d ", h.ID, n)
		}
		return counts
	}
	move := ledger.MoveVM{VM: vmID("db"), Host: "c"}
	if got := count(); got != "a1 b1 c0 " {
		t.Errorf("nothing was found: %s", got)
	}
	if got := count(move); got != "a1 b0 c1 " {
		t.Errorf("db was found on c: %s", got)
	}
	w.state.VMs[vmID("db")].Desired = ledger.DesiredStopped
	if got := count(move); got != "a1 b0 c1 " {
		t.Errorf("db was stopped, and started by hand on c: %s", got)
	}
	started := ledger.ObserveVM{VM: vmID("db"), Host: "b", Desired: ledger.DesiredRunning}
	if got := count(started); got != "a1 b1 c0 " {
		t.Errorf("db was stopped, and started by hand on its own host: %s", got)
	}
	w.state.Claims = map[haven.VMID]ledger.Claim{vmID("db"): {VM: vmID("db"), Host: "b", Boot: w.state.Hosts["b"].Boot}}
	if before, after := count(), count(started); before != "a1 b1 c0 " || after != before {
		t.Errorf("the start guard let b start db: %s, and once it runs: %s", before, after)
	}
	w.state.Claims = nil
	w.state.VMs[vmID("db")].Desired = ledger.DesiredRunning
	w.state.VMs[vmID("db")].Phase = ledger.PhaseFreed
	if got := count(move); got != "a1 b0 c1 " {
		t.Errorf("db was free, and was found on c: %s", got)
	}
}
