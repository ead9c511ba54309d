package recovery

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

func TestLongQueueIsPlannedByPriorityInWholeGroups(t *testing.T) {
	vm := func(name string, p haven.Priority, groups ...string) queued {
		q := queued{vm: &ledger.VM{ID: vmID(name), Name: name}, turn: vmrestart.Turn{Priority: p}}
		for _, g := range groups {
			q.vm.Facts.Policy.Groups = append(q.vm.Facts.Policy.Groups, haven.Group{Name: g, Rule: haven.KeepTogether, Strength: haven.GroupStrict})
		}
		return q
	}
	names := func(queue []queued) (all []string) {
		for _, q := range queue {
			all = append(all, q.vm.Name)
		}
		return all
	}
	head, rest := headOf(ledger.New("c"), []queued{
		vm("late", haven.PriorityLow), vm("mate's mate", haven.PriorityLow, "y"), vm("mate", haven.PriorityLowest, "x", "y"),
		vm("second", haven.PriorityHigh, "x"), vm("first", haven.PriorityHighest), vm("other", haven.PriorityMedium, "z"),
	}, 2)
	if !slices.Equal(names(head), []string{"first", "second", "mate", "mate's mate"}) || !slices.Equal(names(rest), []string{"other", "late"}) {
		t.Errorf("first %q, then %q", names(head), names(rest))
	}
}

// TestLongQueueDoesNotStarveAVM guards P7: a VM is started even if more VMs than one plan takes are ahead of it and fit
// nowhere.
func TestLongQueueDoesNotStarveAVM(t *testing.T) {
	l, last := newLargeCluster(t, 1, planAtOnce+1), vmID("vm-0000-00")
	l.boot(t, 0, 2)
	l.store.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			vm.MemoryMiB = 1 << 30
			vm.LastHost = "" // A VM always fits on the host where it last ran.
		}
		s.VMs[last].MemoryMiB, s.VMs[last].Facts.Policy.Priority = 1024, haven.PriorityLowest
	})
	m := l.machine()
	for range 500 {
		out := l.step(m)
		l.answer(out)
		for _, c := range out.Commands {
			if o, ok := c.(ledger.CommitOrder); ok && o.Order.VM == last {
				return
			}
		}
	}
	t.Error("it was not started")
}
