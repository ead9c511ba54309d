package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// member is a VM's name and its declaration of a placement group.
type member struct {
	vm    string
	group haven.Group
}

// PolicyProblem is an error in the policy of a protected VM.
type PolicyProblem struct {
	VM   haven.VMID
	Name string
	Why  string
}

// PolicyProblems finds invalid policies, circular or missing start_after dependencies, unknown hosts, and groups
// whose members declare different rules. The result is sorted by VM ID.
func PolicyProblems(s *ledger.State) []PolicyProblem {
	var all []PolicyProblem
	var vms []vmrestart.WaveVM
	names := map[string]haven.VMID{}
	groups := map[string]member{}
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		policy := s.PolicyOf(vm)
		vms = append(vms, vmrestart.WaveVM{ID: id, Name: vm.Name, After: policy.StartAfter})
		names[vm.Name] = id
		if vm.Facts.PolicyError != "" {
			all = append(all, PolicyProblem{id, vm.Name, "the policy in its definition is ignored: " + vm.Facts.PolicyError})
		}
		for _, h := range policy.AllowedHosts {
			if s.Hosts[h] == nil {
				all = append(all, PolicyProblem{id, vm.Name, "allowed_hosts: " + string(h) + " never joined the cluster"})
			}
		}
		for _, g := range policy.Groups {
			if first, known := groups[g.Name]; !known {
				groups[g.Name] = member{vm.Name, g}
			} else if first.group != g {
				all = append(all, PolicyProblem{id, vm.Name, fmt.Sprintf("groups: %s: it has %s, %s, but %s has %s, %s: the rule is ignored between them", g.Name, g.Rule, g.Strength, first.vm, first.group.Rule, first.group.Strength)})
			}
		}
	}
	for _, p := range vmrestart.CheckStartAfter(vms) {
		all = append(all, PolicyProblem{p.VM, p.Name, "start_after: " + p.Why})
		for _, name := range p.Circle { // Report a cycle for each VM in it.
			if id := names[name]; id != p.VM && !slices.ContainsFunc(all, func(o PolicyProblem) bool { return o.VM == id && strings.HasSuffix(o.Why, p.Why) }) {
				all = append(all, PolicyProblem{id, name, "start_after: " + p.Why})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b PolicyProblem) int { return cmp.Compare(a.VM, b.VM) })
	return all
}
