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
func PolicyProblems(s *ledger.State) []PolicyProblem { return policyProblemsAmong(s, s.VMIDs()) }

// PolicyProblemsOf returns what PolicyProblems says about one VM.
func PolicyProblemsOf(s *ledger.State, id haven.VMID) (whys []string) {
	if s.VMs[id] == nil {
		return nil
	}
	for _, p := range policyProblemsAmong(s, relatedByPolicy(s, s.VMs[id])) {
		if p.VM == id {
			whys = append(whys, p.Why)
		}
	}
	return whys
}

// relatedByPolicy returns, sorted, a VM and the others on which the problems of its policy may depend: the members of
// its groups and, if it waits for a VM, all that wait or are waited for.
func relatedByPolicy(s *ledger.State, vm *ledger.VM) []haven.VMID {
	policy := s.PolicyOf(vm)
	if len(policy.Groups) == 0 && len(policy.StartAfter) == 0 {
		return []haven.VMID{vm.ID}
	}
	awaited := map[string]bool{}
	if len(policy.StartAfter) > 0 {
		awaited = awaitedNames(s)
	}
	isOwnGroup := func(g haven.Group) bool {
		return slices.ContainsFunc(policy.Groups, func(own haven.Group) bool { return own.Name == g.Name })
	}
	var ids []haven.VMID
	for id, other := range s.VMs {
		isAwaited := awaited[other.Name] || awaited[string(id)]
		waitsToo := len(policy.StartAfter) > 0 && len(s.DeclaredStartAfter(other)) > 0
		if isAwaited || waitsToo || slices.ContainsFunc(s.DeclaredGroups(other), isOwnGroup) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// awaitedNames returns the names and UUIDs that the start_after fields of all VMs have.
func awaitedNames(s *ledger.State) map[string]bool {
	names := map[string]bool{}
	for _, vm := range s.VMs {
		for _, after := range s.DeclaredStartAfter(vm) {
			names[after.VM] = true
			names[strings.ToLower(after.VM)] = true // A UUID may be in capitals.
		}
	}
	return names
}

// policyProblemsAmong returns the problems that these VMs would have if there were no others. ids must be sorted.
func policyProblemsAmong(s *ledger.State, ids []haven.VMID) []PolicyProblem {
	var all []PolicyProblem
	var vms []vmrestart.WaveVM
	names := map[string]haven.VMID{}
	groups := map[string]member{}
	for _, id := range ids {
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
