package master

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/diskid"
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
		changed = s.Hosts[from] == nil || s.Hosts[from].Guard != q.Guard
		list = sv.reconciler.guardLists.answer(s, at, q)
	})
	if changed {
		err = sv.commit(ctx, ledger.ReportGuard{Host: from, Guard: q.Guard})
	}
	return list, err
}

// guardDisks returns the images of a VM that the start guard keeps other VMs from writing to.
func guardDisks(vm *ledger.VM) haven.VMDisks {
	disks := haven.VMDisks{Name: vm.Name, Writes: slices.Clone(vm.Facts.Needs.Writes), Backing: recovery.BackingFiles(vm)}
	local := func(disk haven.WritableDisk) bool { return !diskid.Shared(disk.ID) }
	// Only local images need their host. Otherwise each migration would change the list on every host.
	if slices.ContainsFunc(disks.Writes, local) || slices.ContainsFunc(disks.Backing, local) {
		disks.Host = cmp.Or(vm.LastHost, vm.Owner)
	}
	return disks
}

// guardEntrySum returns a checksum of one VM's entry in the list.
func guardEntrySum(id haven.VMID, disks haven.VMDisks) uint64 {
	h := fnv.New64a()
	fmt.Fprint(h, id, disks)
	return h.Sum64() * h.Sum64() // The plain sums of consecutive UUIDs collide.
}

// guardLists has the list of protected VMs and their disks, and remembers how it has changed. Without that, every
// host would fetch the whole list for each new VM. The zero value is ready for concurrent use.
type guardLists struct {
	mu        sync.Mutex
	at        ledger.Position
	sum       string
	protected map[haven.VMID]guardEntry
	changes   []guardChange // oldest first
}

// guardEntry is one VM of the list.
type guardEntry struct {
	disks haven.VMDisks
	sum   uint64
}

// checksum returns a checksum of the list and of the ledger's generation and level. Hosts call ServeGuard again
// when it changes.
func (g *guardLists) checksum(s *ledger.State, at ledger.Position) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.follow(s, at)
	return g.sum
}

// guardChange is one change of the list: the list's checksum before the change, and the VMs that it affects.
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
	ids := slices.Sorted(maps.Keys(touched))
	if !list.Partial {
		ids = slices.Sorted(maps.Keys(g.protected))
	}
	list.Disks = map[haven.VMID]haven.VMDisks{}
	for _, id := range ids {
		if entry, ok := g.protected[id]; ok {
			list.VMs = append(list.VMs, id)
			list.Disks[id] = entry.disks
		} else {
			list.Removed = append(list.Removed, id)
		}
	}
	return list
}

// follow records how the list differs from the one of the last call. VMs that the ledger tracks but does not
// protect are left out.
func (g *guardLists) follow(s *ledger.State, at ledger.Position) {
	if g.sum != "" && at == g.at {
		return
	}
	g.at = at
	change, total := guardChange{from: g.sum}, uint64(0)
	if g.protected == nil {
		g.protected = map[haven.VMID]guardEntry{}
	}
	for id := range g.protected {
		if vm := s.VMs[id]; vm == nil || vm.Unprotected {
			delete(g.protected, id)
			change.vms = append(change.vms, id)
		}
	}
	for id, vm := range s.VMs {
		if vm.Unprotected {
			continue
		}
		entry, listed := g.protected[id]
		if disks := guardDisks(vm); !listed || !disks.Equal(entry.disks) {
			entry = guardEntry{disks, guardEntrySum(id, disks)}
			g.protected[id] = entry
			change.vms = append(change.vms, id)
		}
		total += entry.sum
	}
	sum := fmt.Sprintf("%d.%d.%x", s.Generation, s.Level, total)
	if g.sum != "" && sum != g.sum {
		g.changes = append(g.changes[max(0, len(g.changes)-maxGuardChanges+1):], change)
	}
	g.sum = sum
}
