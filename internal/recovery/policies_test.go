package recovery

import (
	"reflect"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestInvalidPoliciesAreReported(t *testing.T) {
	s := ledger.New("c")
	s.Hosts["a"] = &ledger.Host{ID: "a"}
	add := func(name string, p haven.Policy, policyError string) {
		s.VMs[vmID(name)] = &ledger.VM{ID: vmID(name), Name: name, Facts: haven.VMFacts{Policy: p, PolicyError: policyError}}
	}
	after := func(name string) haven.Policy { return haven.Policy{StartAfter: []haven.StartAfter{{VM: name}}} }
	add("web", after("db"), "")
	add("db", after("web"), "")
	add("good", after("web"), "")
	add("lost", after("nobody"), "")
	add("typo", haven.Policy{AllowedHosts: []haven.HostID{"a", "b"}}, "")
	add("torn", haven.Policy{}, "line 3")
	got := map[string]int{}
	for _, p := range PolicyProblems(s) {
		got[p.Name]++
	}
	if want := map[string]int{"web": 1, "db": 1, "lost": 1, "typo": 1, "torn": 1}; !reflect.DeepEqual(got, want) {
		t.Errorf("problems of %v, want %v: %v", got, want, PolicyProblems(s))
	}
}
