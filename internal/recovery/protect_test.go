package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// Facts that an older version did not read from a definition are fetched again. That does not repeat endlessly if the
// host's agent is of that version too.
func TestFactsOfAnOlderVersionAreFetchedAgain(t *testing.T) {
	w := newWorld()
	w.log = func(string, ...any) {}
	h := w.addHost("a", haven.RoleHypervisor)
	w.addVM("v", h, 1024)
	w.run(time.Second)
	vm := w.state.VMs[vmID("v")]
	if vm == nil || vm.Facts.Version != haven.FactsVersion {
		t.Fatalf("VM is %+v", vm)
	}
	vm.Facts = haven.VMFacts{}
	w.run(2 * readAgain)
	if got := w.state.VMs[vmID("v")].Facts.Version; got != haven.FactsVersion {
		t.Errorf("facts of version %d", got)
	}

	m := New(w.cfg)
	info := haven.VMInfo{ID: vm.ID, DefinitionSHA: vm.Definition.SHA, State: haven.VMRunning, Persistent: true}
	vm.Facts = haven.VMFacts{}
	old := Done{Action: FetchDefinition{Host: "a", VM: vm.ID}, Info: info, Definition: vm.Definition, Boot: vm.OwnerBoot}
	m.protection.fetchDone(w.state, FetchDefinition{Host: "a", VM: vm.ID}, old)
	if len(m.out.Commands) != 0 {
		t.Errorf("an answer without a change is committed: %v", m.out.Commands)
	}
	info.DefinitionSHA = "another"
	old.Info, old.Facts.Version = info, haven.FactsVersion
	m.protection.fetchDone(w.state, FetchDefinition{Host: "a", VM: vm.ID}, old)
	if len(m.out.Commands) != 0 {
		t.Errorf("a definition with the name and size of another is committed: %v", m.out.Commands)
	}
}
