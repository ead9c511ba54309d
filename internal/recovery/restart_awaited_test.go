package recovery

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A host is asked about a start condition only while a VM waits for it, or soon may.
func TestStartConditionsAreCheckedOnlyWhileAwaited(t *testing.T) {
	id := func(name string) haven.VMID { return vmID(name) }
	s := ledger.New("")
	s.Hosts["a"], s.Hosts["b"] = &ledger.Host{ID: "a"}, &ledger.Host{ID: "b"}
	add := func(name string, owner haven.HostID, after ...haven.StartAfter) *ledger.VM {
		vm := &ledger.VM{ID: id(name), Name: name, Owner: owner, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
		vm.Facts.Policy.StartAfter = after
		s.VMs[vm.ID] = vm
		return vm
	}
	add("db", "b")
	add("cache", "b")
	web := add("web", "a", haven.StartAfter{VM: "db", Ready: "tcp:5432"}, haven.StartAfter{VM: string(id("cache")), Ready: "delay:30"}, haven.StartAfter{VM: "nobody"})
	app := add("app", "a", haven.StartAfter{VM: "web", Ready: haven.ReadyAgent}, haven.StartAfter{VM: "db", Ready: "tcp:5432"})
	want := []Condition{{id("db"), "running"}, {id("db"), "tcp:5432"}, {id("cache"), "running"}}
	slices.SortFunc(want, func(x, y Condition) int {
		if x.VM != y.VM {
			return slices.Compare([]byte(x.VM), []byte(y.VM))
		}
		return slices.Compare([]byte(x.Ready), []byte(y.Ready))
	})
	check := func(when string, host haven.HostID, want ...Condition) {
		t.Helper()
		if got := AwaitedConditions(s)[host]; !slices.Equal(got, want) {
			t.Errorf("%s %s is asked about %v, want %v", when, host, got, want)
		}
	}
	check("while all run", "b")
	s.Hosts["a"].Incident = "i1"
	check("in an incident", "b", want...)
	s.Hosts["a"].Incident = ""
	web.Phase, app.Phase = ledger.PhaseFreed, ledger.PhaseFreed
	check("while VMs wait", "b", want...)
	check("while VMs wait", "a")
	web.Phase = ledger.PhaseOwned
	check("for the last", "a", Condition{web.ID, "guest-agent"}, Condition{web.ID, "running"})
	app.Desired = ledger.DesiredStopped
	check("when its user stopped it", "a")
}
