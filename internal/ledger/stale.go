package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
)

// ClearStale records that a host no longer has a VM's stale definition. A definition that appears there
// later was made by an operator. If VM is empty, the command clears [Host.MayHaveUnlistedDefinitions] instead.
type ClearStale struct {
	VM   haven.VMID   `json:"vm"`
	Host haven.HostID `json:"host"`
	// Epoch must be the VM's current epoch. Otherwise the VM may have been on that host again since.
	Epoch haven.Epoch `json:"epoch"`
}

func (ClearStale) kind() string { return "clear-stale" }
func (ClearStale) since() int   { return staleLevel }

func (c ClearStale) apply(s *State, _ Position) error {
	if h := s.Hosts[c.Host]; h != nil && c.VM == "" {
		h.MayHaveUnlistedDefinitions = false
		return nil
	}
	vm := s.RecordOf(c.VM)
	if vm == nil || vm.Epoch != c.Epoch {
		return reject("VM %s is not at epoch %d", c.VM, c.Epoch)
	}
	vm.LeftoverDefinitionHosts = without(vm.LeftoverDefinitionHosts, c.Host)
	return nil
}

// markLeftoverDefinition records that a VM may have left a definition on one host, and now belongs on another.
func (s *State) markLeftoverDefinition(vm *VM, left, now haven.HostID) {
	if s.Level >= staleLevel {
		vm.LeftoverDefinitionHosts = without(keepLast(append(without(vm.LeftoverDefinitionHosts, left), left), MaxHosts), now)
	}
}

func without(hosts []haven.HostID, id haven.HostID) []haven.HostID {
	if rest := slices.DeleteFunc(slices.Clone(hosts), func(h haven.HostID) bool { return h == id }); len(rest) > 0 {
		return rest
	}
	return nil
}

// IsLeftoverDefinition reports whether the VM's definition on a host other than its owner is stale, rather
// than an operator's. Where the ledger has no record, as below staleLevel, it returns true.
func (s *State) IsLeftoverDefinition(vm *VM, host haven.HostID) bool {
	h := s.Hosts[host]
	return s.Level < staleLevel || (h != nil && h.MayHaveUnlistedDefinitions) || slices.Contains(vm.LeftoverDefinitionHosts, host)
}
