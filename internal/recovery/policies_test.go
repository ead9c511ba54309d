package recovery

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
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

func TestProblemsOfOneVMAreThoseInTheWholeList(t *testing.T) {
	s := ledger.New("c")
	s.Overrides = map[haven.VMID]*ledger.Override{}
	after := func(name string) haven.Policy { return haven.Policy{StartAfter: []haven.StartAfter{{VM: name}}} }
	group := func(rule haven.GroupRule) haven.Policy {
		return haven.Policy{Groups: []haven.Group{{Name: "g", Rule: rule}}}
	}
	id := func(i int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-0000000000a%x", i)) }
	vms := []struct {
		name              string
		defined, override haven.Policy
		problems          int
	}{
		{name: "twin"},
		{name: "twin", defined: after("ambiguous")},
		{name: "ambiguous", defined: after("twin"), problems: 1},
		{name: "a", defined: after("b"), problems: 1},
		{name: "b", override: after("c"), problems: 1},
		{name: "c", defined: after("twin"), override: after("a"), problems: 1},
		{name: "by-uuid", defined: after(strings.ToUpper(string(id(0))))},
		{name: "first", override: group(haven.KeepApart)},
		{name: "second", defined: group(haven.KeepTogether), problems: 1},
		{name: "left", defined: group(haven.KeepTogether), override: haven.Policy{Groups: []haven.Group{}}},
		{name: "typo", defined: haven.Policy{AllowedHosts: []haven.HostID{"x"}}, problems: 1},
	}
	for i, vm := range vms {
		s.VMs[id(i)] = &ledger.VM{ID: id(i), Name: vm.name, Facts: haven.VMFacts{Policy: vm.defined}}
		s.Overrides[id(i)] = &ledger.Override{Policy: vm.override}
	}
	for i, vm := range vms {
		var want []string
		for _, p := range PolicyProblems(s) {
			if p.VM == id(i) {
				want = append(want, p.Why)
			}
		}
		if got := PolicyProblemsOf(s, id(i)); !slices.Equal(got, want) || len(got) != vm.problems {
			t.Errorf("%s: %q, want %d of %q", vm.name, got, vm.problems, want)
		}
	}
}
