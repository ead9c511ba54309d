package master

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// maxGuardChanges is how many changes to the list of protected VMs the master remembers. Each host's start guard
// keeps a copy of that list. A host that has missed more changes gets the whole list.
const maxGuardChanges = 256

// ServeGuard records the state of a host's start guard, and updates its list of protected VMs.
func (sv *Server) ServeGuard(ctx context.Context, from haven.HostID, q peer.GuardReport) (list peer.GuardList, err error) {
	m := sv.d.Consensus.Leading()
	if m == nil {
		return list, haven.ErrNotMaster
	}
	if err := sv.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return list, err
	}
	changed := false
	sv.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		changed = s.Level >= ledger.ClaimLevel && (s.Hosts[from] == nil || s.Hosts[from].Guard != q.Guard)
		list = sv.guardLists.answer(s, at, q)
	})
	if changed {
		err = sv.commit(ctx, ledger.ReportGuard{Host: from, Guard: q.Guard})
	}
	return list, err
}

// guardSum returns a checksum of the list of protected VMs and of the ledger's generation and level. Hosts call
// ServeGuard again when it changes. VMs that the ledger tracks but does not protect are left out.
func guardSum(s *ledger.State) string {
	sum, h := uint64(0), fnv.New64a()
	var buf []byte
	for id, vm := range s.VMs {
		if !vm.Unprotected {
			buf = append(buf[:0], id...)
			h.Reset()
			_, _ = h.Write(buf)
			sum += h.Sum64() * h.Sum64() // The plain sums of consecutive UUIDs collide.
		}
	}
	return fmt.Sprintf("%d.%d.%x", s.Generation, s.Level, sum)
}

// guardLists remembers how the list of protected VMs has changed. Without it, every host would fetch the
// whole list for each new VM. The zero value is ready for concurrent use.
type guardLists struct {
	mu        sync.Mutex
	at        ledger.Position
	sum       string
	protected map[haven.VMID]bool
	changes   []guardChange // oldest first
}

// guardChange is one change of the list: the list's checksum before the change, and the VMs added or removed.
type guardChange struct {
	from string
	vms  []haven.VMID
}

// answer returns what a host needs to bring its list up to date.
func (g *guardLists) answer(s *ledger.State, at ledger.Position, q peer.GuardReport) peer.GuardList {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.follow(s, at)
	list := peer.GuardList{Sum: g.sum}
	if q.Sum == g.sum {
		return list
	}
	touched := map[haven.VMID]bool{}
	for _, c := range slices.Backward(g.changes) {
		for _, id := range c.vms {
			touched[id] = true
		}
		if list.Partial = q.TakesPartial && c.from == q.Sum; list.Partial {
			break
		}
	}
	if !list.Partial {
		touched = g.protected
	}
	for _, id := range slices.Sorted(maps.Keys(touched)) {
		if g.protected[id] {
			list.VMs = append(list.VMs, id)
		} else {
			list.Removed = append(list.Removed, id)
		}
	}
	return list
}

// follow records how the list differs from the one of the last call.
func (g *guardLists) follow(s *ledger.State, at ledger.Position) {
	if g.sum != "" && at == g.at {
		return
	}
	g.at = at
	sum := guardSum(s)
	if sum == g.sum {
		return
	}
	change, protected := guardChange{from: g.sum}, make(map[haven.VMID]bool, len(s.VMs))
	for id, vm := range s.VMs {
		if vm.Unprotected {
			continue
		}
		if protected[id] = true; !g.protected[id] {
			change.vms = append(change.vms, id)
		}
		delete(g.protected, id)
	}
	change.vms = slices.AppendSeq(change.vms, maps.Keys(g.protected))
	if g.sum != "" {
		g.changes = append(g.changes[max(0, len(g.changes)-maxGuardChanges+1):], change)
	}
	g.sum, g.protected = sum, protected
}
