package ledger

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// Overrides are stored by UUID, and people know VMs by name. This file keeps the two together when a VM is renamed,
// deleted, or defined again with a new UUID.

// maxFormerlyAwaited bounds Override.FormerlyAwaited. The oldest name is dropped.
const maxFormerlyAwaited = 16

// MoveOverride gives the override of a VM that no host has to the VM that now has its name.
type MoveOverride struct {
	From haven.VMID `json:"from"`
	To   haven.VMID `json:"to"`
	Name string     `json:"name"`
	At   time.Time  `json:"at"`
}

func (MoveOverride) kind() string { return "move-override" }
func (MoveOverride) since() int   { return RulesLevel }

func (c MoveOverride) apply(s *State, _ Position) error {
	left := s.Overrides[c.From]
	switch {
	case left == nil:
		return nil
	case c.From == c.To || s.RecordOf(c.From) != nil || left.Name != c.Name:
		return reject("VM %s exists, or is not called %s", c.From, c.Name)
	case !s.Overrides[c.To].CanSucceed(left):
		return reject("VM %s has other rules", c.To)
	}
	delete(s.Overrides, c.From)
	if s.Overrides[c.To] == nil {
		moved := *left
		moved.MissingSince, moved.FormerName = time.Time{}, ""
		s.Overrides[c.To] = &moved
	}
	s.redirectStartAfter(string(c.From), c.Name)
	return nil
}

func (c MoveOverride) events(s *State) []Event {
	left := s.Overrides[c.From]
	if left == nil || s.Overrides[c.To] != nil {
		return nil
	}
	return operatorEvent(c.At, "", c.To, "", "%s is newly defined, and has the rules that %s set for its name", c.Name, left.By)
}

// CanSucceed reports whether the VM with the override w may take the place of the one that has left another: it has
// none yet, or one that has all the values of the other. w may be nil.
func (w *Override) CanSucceed(left *Override) bool {
	if w == nil {
		return true
	}
	keepsProtection := left.Protect == nil || reflect.DeepEqual(left.Protect, w.Protect)
	return keepsProtection && reflect.DeepEqual(w.Policy.With(left.Policy), w.Policy)
}

// noteName is called before a VM's record takes a name. If that is a new one, the start_after fields follow.
func (s *State) noteName(id haven.VMID, name string) {
	if s.Level < RulesLevel {
		return
	}
	former := s.VMName(id)
	if w := s.Overrides[id]; w != nil {
		if former == "" {
			former = w.Name
		}
		if former != name {
			w.FormerName = former
		}
		w.Name = name
	}
	if former == "" || former == name || s.anotherIsCalled(former, id) {
		return
	}
	if s.anotherIsCalled(name, id) {
		name = string(id)
	}
	for _, w := range s.redirectStartAfter(former, name) {
		others := withoutMatches(w.FormerlyAwaited, func(other string) bool { return other == former })
		w.FormerlyAwaited = append(others[max(0, len(others)+1-maxFormerlyAwaited):], former)
	}
}

// noteDeleted is called before the record of a deleted VM is dropped. From then on, rules know it by its name.
func (s *State) noteDeleted(vm *VM) {
	if s.Level < RulesLevel {
		return
	}
	if w := s.Overrides[vm.ID]; w != nil {
		w.Name = vm.Name
	}
	s.redirectStartAfter(string(vm.ID), vm.Name)
}

func (s *State) anotherIsCalled(name string, except haven.VMID) bool {
	for _, records := range []map[haven.VMID]*VM{s.VMs, s.Recorded} {
		for id, vm := range records {
			if vm.Name == name && id != except {
				return true
			}
		}
	}
	return false
}

// redirectStartAfter replaces a name or UUID in the start_after fields of all overrides, and returns those that it has changed.
func (s *State) redirectStartAfter(from, to string) (changed []*Override) {
	_, notUUID := haven.ParseVMID(from)
	isFrom := func(a haven.StartAfter) bool {
		return a.VM == from || (notUUID == nil && strings.EqualFold(a.VM, from))
	}
	isTo := func(a haven.StartAfter) bool { return a.VM == to }
	for _, w := range s.Overrides {
		i := slices.IndexFunc(w.Policy.StartAfter, isFrom)
		if i < 0 {
			continue
		}
		next := w.Policy
		next.StartAfter = slices.Clone(next.StartAfter) // Views share the old list.
		if slices.ContainsFunc(next.StartAfter, isTo) {
			next.StartAfter = slices.Delete(next.StartAfter, i, i+1)
		} else {
			next.StartAfter[i].VM = to
		}
		if next.Validate() == nil { // libvirt allows names that a policy cannot have. The old one is then reported.
			w.Policy = next
			changed = append(changed, w)
		}
	}
	return changed
}
