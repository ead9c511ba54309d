package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// memoryRule checks that Haven orders no start that overfills a host while another host has room. It compares
// each order with the true memory of the machines. The exception is a VM that returns to the room that it still
// has on its last host (P12); see keepsItsRoom.
//
// The world emits events while it is locked, so mu is never held during a call of the world.
type memoryRule struct {
	c *Cluster

	mu    sync.Mutex
	sizes map[haven.HostID]uint64 // the machines' memory at the last sample
	// changed is when a host's memory last changed, or a VM began to run there without an order.
	changed map[haven.HostID]time.Duration
	moved   map[haven.VMID]move
}

// move is Haven's latest decision to bring a VM to a host from another one.
type move struct {
	to haven.HostID
	at time.Time
	// wasStopped is set for an operator's start of a stopped VM.
	wasStopped bool
}

func newMemoryRule(c *Cluster) *memoryRule {
	return &memoryRule{c: c, sizes: map[haven.HostID]uint64{}, changed: map[haven.HostID]time.Duration{}, moved: map[haven.VMID]move{}}
}

func (h *Host) memoryMiB() uint64 {
	load, _ := h.Machine.Hypervisor().Load(haven.Inventory{}) // It cannot fail.
	return load.MemoryMiB
}

func (r *memoryRule) sample() {
	for _, h := range r.c.hosts {
		r.noteSize(h)
	}
}

// noteSize returns a host's memory, and when that or its use last changed without an order.
func (r *memoryRule) noteSize(h *Host) (mib uint64, changed time.Duration) {
	mib = h.memoryMiB()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sizes[h.ID] != mib {
		r.sizes[h.ID], r.changed[h.ID] = mib, r.c.Now()
	}
	return mib, r.changed[h.ID]
}

func (r *memoryRule) see(e Event) {
	if e.What == What(world.VMRuns) && e.Order.Name != string(world.ByOrder) {
		r.mu.Lock()
		r.changed[e.Host] = e.At
		r.mu.Unlock()
	}
	if e.Refused != nil {
		return
	}
	switch cmd := e.Command.(type) {
	case ledger.BeginMigration:
		r.noteMove(cmd.VM, move{to: cmd.Migration.To, at: cmd.Migration.BegunAt})
	case ledger.CommitOrder:
		r.checkOrder(r.c.Host(e.Host), cmd)
	}
}

func (r *memoryRule) noteMove(id haven.VMID, m move) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moved[id] = m
}

// orderedStart is what the ledger says about a start that was just ordered.
type orderedStart struct {
	mib      uint64
	starting map[haven.VMID]uint64 // the memory of all VMs that are ordered to the same host
	returns  bool                  // see keepsItsRoom
	others   []*Host               // the other hosts that the VM may use
}

func (r *memoryRule) checkOrder(by *Host, cmd ledger.CommitOrder) {
	target := r.c.Host(cmd.Order.Target)
	start, ok := r.readOrder(by, cmd)
	if !ok || start.returns {
		return
	}
	size, changed := r.noteSize(target)
	if cmd.At.Sub(r.c.begun)-changed < noticeTime {
		return // The master need not know of that change yet.
	}
	var needed uint64
	present := target.Machine.Present()
	for id, mib := range start.starting {
		if !slices.Contains(present, id) {
			needed += mib
		}
	}
	_, free := target.Machine.Resources()
	if size-min(size, free)+needed <= size*uint64(by.Config().Restart.MemoryPercent)/100 || needed == 0 {
		return
	}
	for _, other := range start.others {
		if _, room := other.Machine.Resources(); room >= start.mib && other.Up() && !other.frozen() {
			r.c.check.violate("RULE", "%s overfills %s, which has %d MiB free for starts of %d MiB, while %s has %d MiB free",
				shortVM(cmd.Order.VM), target.ID, free, needed, other.ID, room)
			return
		}
	}
}

// readOrder reads the ledger of the host that has applied an order. ok is false if the order is not pending there.
func (r *memoryRule) readOrder(by *Host, cmd ledger.CommitOrder) (start orderedStart, ok bool) {
	a, o := by.Agent(), cmd.Order
	if a == nil {
		return start, false
	}
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		vm := s.VMs[o.VM]
		if ok = vm != nil && vm.Phase == ledger.PhaseOrdered && vm.Epoch == o.Epoch; !ok {
			return
		}
		if vm.LastHost != o.Target {
			r.noteMove(vm.ID, move{to: o.Target, at: cmd.At, wasStopped: !vm.InOutage()})
		}
		start = orderedStart{mib: vm.MemoryMiB, starting: map[haven.VMID]uint64{}, returns: vm.LastHost == o.Target && r.keepsItsRoom(s, vm)}
		for id, other := range s.VMs {
			if other.Phase == ledger.PhaseOrdered && other.Owner == o.Target {
				start.starting[id] = other.MemoryMiB
			}
		}
		allowed := s.PolicyOf(vm).AllowedHosts
		start.others = slices.DeleteFunc(r.c.memberHypervisors(), func(h *Host) bool {
			known := s.Hosts[h.ID]
			if known == nil || known.Maintenance != nil || known.Fenced != nil {
				return true
			}
			return h.ID == o.Target || (len(allowed) > 0 && !slices.Contains(allowed, h.ID))
		})
	})
	return start, ok
}

// keepsItsRoom reports whether a VM may start on its last host without free memory; see
// docs/reference/placement.md. After a failure it may, unless Haven has since brought another VM there. If
// an operator had stopped either VM, it may as long as the host's VMs have had as much memory before.
func (r *memoryRule) keepsItsRoom(s *ledger.State, vm *ledger.VM) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	var mib uint64
	needsPeak := !vm.InOutage()
	for id, other := range s.VMs {
		if other.Owner != vm.LastHost || other.Phase == ledger.PhaseFreed || other.Desired != ledger.DesiredRunning {
			continue
		}
		mib += other.MemoryMiB
		switch m := r.moved[id]; {
		case id == vm.ID || m.to != vm.LastHost || !m.at.After(vm.QueuedAt):
		case m.wasStopped || !vm.InOutage():
			needsPeak = true
		default:
			return false
		}
	}
	return !needsPeak || mib <= s.Hosts[vm.LastHost].PeakMiB
}
