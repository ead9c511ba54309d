package summary

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// VMCondition is what a protected VM that should run is doing now.
type VMCondition int

// The conditions, the most urgent first.
const (
	Down         VMCondition = iota
	PresumedDown             // its host has failed, but still has power
	Starting
	Paused
	Unknown
	Running
	conditionCount
)

func (c VMCondition) isDown() bool { return c == Down || c == PresumedDown }

// ProtectedVM is a protected VM that should run.
type ProtectedVM struct {
	Name      string
	Condition VMCondition
	// Host is where it runs or last ran.
	Host haven.HostID
	// Hold is the reason of its hold, if it has one.
	Hold string
}

// protected returns all protected VMs that should run, by host.
func (f Facts) protected() map[haven.HostID][]ProtectedVM {
	if f.Protected == nil {
		return nil
	}
	return f.Protected()
}

// anyVM reports whether some protected VM that should run matches.
func (f Facts) anyVM(match func(ProtectedVM) bool) bool {
	for _, vms := range f.protected() {
		if slices.ContainsFunc(vms, match) {
			return true
		}
	}
	return false
}

// conditionOf returns Unknown for a VM that is not in the ledger, such as a cloud manager's guest.
func (f Facts) conditionOf(host haven.HostID, name string) VMCondition {
	vms := f.protected()[host]
	if i := slices.IndexFunc(vms, func(v ProtectedVM) bool { return v.Name == name }); i >= 0 {
		return vms[i].Condition
	}
	return Unknown
}

// vmPredicates returns the singular and plural predicate for VMs in a condition, on a host with this verdict.
func (t verdictText) vmPredicates(c VMCondition) (one, many string) {
	switch {
	case !t.hostRuns || c == Running:
		return t.singular, t.plural
	case c == Down:
		return "has stopped there", "have stopped there"
	case c == Paused:
		return "is paused there", "are paused there"
	}
	return "is left alone there, in an unknown state", "are left alone there, in an unknown state"
}

// describeVMsOnHost describes the VMs that are still assigned to a host in trouble.
func (f Facts) describeVMsOnHost(host haven.HostID, names []string, t verdictText) string {
	var order [][2]string
	groups := map[[2]string][]string{}
	for _, name := range names {
		one, many := t.singular, t.plural
		if t.hostRuns { // Only then do the conditions matter, and finding one means finding those of all VMs.
			one, many = t.vmPredicates(f.conditionOf(host, name))
		}
		words := [2]string{one, many}
		if groups[words] == nil {
			order = append(order, words)
		}
		groups[words] = append(groups[words], name)
	}
	var clauses []string
	for _, words := range order {
		clauses = append(clauses, vmClause(groups[words], len(groups[words]), words[0], words[1]))
	}
	return strings.Join(clauses, "; ")
}
