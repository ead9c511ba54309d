package ledger

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func lowPriority(id haven.VMID) SetOverride {
	return SetOverride{VM: id, Set: haven.Policy{Priority: haven.PriorityLow}, By: "op", At: stamp}
}

// withMissingVM has overrides of the recorded vm1, and of vm2, which no host has.
func withMissingVM() []Command {
	return with(withRecorded(), lowPriority(vm1), lowPriority(vm2), SweepOverrides{Missing: []haven.VMID{vm1, vm2}, At: stamp})
}

// deletionHistory deletes a stopped VM, whose override then expires.
func deletionHistory() (all []happened) {
	ids := []haven.VMID{vm2}
	stopped := protect(vm2, "b", "b1")
	stopped.Stopped = true
	cmds := with(withMissingVM(), SweepOverrides{Found: ids, At: stamp}, stopped, NoteListed{Host: "b", Boot: "b1", VMs: ids})
	cmds = with(cmds, ForgetVM{VM: vm2, Epoch: 1}, SweepOverrides{Missing: ids, At: stamp}, SweepOverrides{Expired: ids, At: stamp})
	for i, c := range cmds {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func TestOverrideExpiresOnlyIfItsVMIsStillMissing(t *testing.T) {
	recorded := recordOn("b")
	recorded.VM = vm2
	for name, tt := range map[string]struct {
		meanwhile Command
		kept      bool
	}{
		"it is found missing again": {SweepOverrides{Missing: []haven.VMID{vm2}, At: stamp.Add(time.Hour)}, false},
		"a host lists it":           {SweepOverrides{Found: []haven.VMID{vm2}}, true},
		"it is protected":           {protect(vm2, "b", "b1"), true},
		"it is recorded":            {recorded, true},
		"an operator sets it":       {lowPriority(vm2), true},
	} {
		s := New("")
		for _, c := range with(withMissingVM(), tt.meanwhile, SweepOverrides{Expired: []haven.VMID{vm1, vm2}}) {
			must.NoError(t, s.Apply(c, pos))
		}
		if kept := s.Overrides[vm2] != nil; kept != tt.kept || s.Overrides[vm1] == nil {
			t.Errorf("%s: the overrides are %v", name, s.Overrides)
		}
	}
}
