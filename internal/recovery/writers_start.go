package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// diskGuard keeps a VM from starting while another one may write to its disk. It does no work in
// a step in which no VM is ready to start.
type diskGuard struct {
	*stepContext
	inventories *inventoryCache
	writers     *writerTracker

	answered diskid.Index[haven.HostID] // from inventory queries, which may be newer than reports
	recorded diskid.Index[haven.VMID]   // from the ledger: starts in progress, and VMs on silent hosts
	claimed  diskid.Index[haven.VMID]   // from starts by hand
	current  bool                       // the three indexes were updated in this step
}

func (g *diskGuard) beginStep() { g.current = false }

func (g *diskGuard) update(s *ledger.State) {
	if g.current {
		return
	}
	g.current = true
	g.answered.Prune(func(id haven.HostID) bool { return s.Hosts[id] == nil })
	for _, id := range g.hostIDs {
		var list []haven.DiskWriter
		if inv := g.inventories.lastAnswer(id); g.in.Hosts[id].Connected && inv.Boot == s.Hosts[id].Boot {
			list = inv.Writers
		}
		g.answered.Set(id, id, list, g.now)
	}
	g.claimed.Prune(func(id haven.VMID) bool { return s.ClaimOn(id).Host == "" })
	for id := range s.Claims {
		c := s.ClaimOn(id)
		g.claimed.Set(id, c.Host, appendWriters(nil, id, c.Writes), g.now)
	}
	g.recorded.Prune(func(id haven.VMID) bool { return !mayRun(s, s.VMs[id]) })
	for _, vm := range s.VMs {
		if mayRun(s, vm) {
			g.record(vm)
		}
	}
}

// mayRun reports whether the ledger has a VM running or starting.
func mayRun(s *ledger.State, vm *ledger.VM) bool {
	if vm == nil || !vm.RunsOrStarts() {
		return false
	}
	owner := s.Hosts[vm.Owner]
	return owner != nil && !owner.ConfirmedOff()
}

func (g *diskGuard) record(vm *ledger.VM) {
	list := appendWriters(make([]haven.DiskWriter, 0, 8), vm.ID, vm.Facts.Needs.Writes)
	g.recorded.Set(vm.ID, cmp.Or(vm.LastHost, vm.Owner), list, g.now)
}

func appendWriters(list []haven.DiskWriter, id haven.VMID, disks []haven.WritableDisk) []haven.DiskWriter {
	for _, disk := range disks {
		list = append(list, haven.DiskWriter{VM: id, Disk: disk})
	}
	return list
}

// conflict returns the hold of a VM whose disk another VM may write to, or no hold.
func (g *diskGuard) conflict(s *ledger.State, vm *ledger.VM) haven.Hold {
	for _, disk := range vm.Facts.Needs.Writes {
		g.update(s)
		w := &diskid.Writer{VM: vm.ID, Disk: disk, Host: cmp.Or(vm.LastHost, vm.Owner)}
		others, recorded := append(g.writers.reported.Conflicts(w), g.answered.Conflicts(w)...), g.recorded.Conflicts(w)
		if vm.ChangedDisksAccepted || g.in.Hosts[w.Host].Connected { // Such a start uses whichever file is at the path, so compare paths too.
			others = slices.Concat(others, g.writers.reported.AtPath(w), g.answered.AtPath(w))
			recorded = append(recorded, g.recorded.AtPath(w)...)
		}
		others = slices.DeleteFunc(others, func(o *diskid.Writer) bool { return g.writers.writes(s, o) == haven.No })
		others = append(others, g.claimed.Conflicts(w)...)
		others = append(others, g.claimed.AtPath(w)...) // Slow storage may have left one of the two starts with only paths.
		for _, o := range recorded {
			others = append(others, &diskid.Writer{DiskWriter: o.DiskWriter, Host: s.VMs[o.VM].Owner})
		}
		if len(others) == 0 {
			continue
		}
		other := slices.MinFunc(others, func(a, b *diskid.Writer) int { return cmp.Compare(a.VM, b.VM) })
		detail := fmt.Sprintf("its disk %s is in use by %s", disk.Name, g.writers.describe(s, other))
		if !g.in.Hosts[other.Host].Connected {
			detail += ", whose host does not report and is not confirmed off"
		}
		return haven.Hold{Reason: haven.HoldDiskInUse, Detail: detail, Writer: other.VM, WriterHost: other.Host}
	}
	return haven.Hold{}
}

// holds reports whether a freed VM must wait for its disk, and records that.
func (g *diskGuard) holds(s *ledger.State, vm *ledger.VM) bool {
	hold, held := g.conflict(s, vm), vm.Hold.Reason == haven.HoldDiskInUse
	switch {
	case held && hold.Reason != "" && hold.Detail != vm.Hold.Detail: // The advice must name the present writer.
		hold.Since = vm.Hold.Since
		g.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
	case held || hold.Reason != "":
		g.holdVM(vm, hold)
	}
	return hold.Reason != ""
}

// claim reserves a VM's disks for an order. It fails if an earlier order of this step has one of them.
func (g *diskGuard) claim(s *ledger.State, vm *ledger.VM) bool {
	if g.conflict(s, vm).Reason != "" {
		return false
	}
	g.record(vm)
	return true
}

// checkDisksFree returns an error if another VM writes to a disk of a stopped VM, or uses that disk as a backing
// file.
func checkDisksFree(s *ledger.State, in Input, cfg Config, vm *ledger.VM) error {
	m := dryRun(s, in, cfg)
	m.writers.step(s)
	hold := m.restarts.disks.conflict(s, vm)
	if hold.Reason == "" {
		return m.writers.checkNoClones(s, vm)
	}
	if m.writers.ambiguousHold(s, vm, hold) {
		return fmt.Errorf("%s. %s", hold.Detail, writerIntervention(hold, true).Advice)
	}
	return fmt.Errorf("%s; stop that VM first, or detach the disk from it. If it is the wrong one, run on %s: %s", hold.Detail, hold.WriterHost, writerIntervention(hold, false).Advice.Command)
}

// lacksWrites reports whether a VM's owner reports writable disks and the ledger has none, as after
// an upgrade.
func lacksWrites(vm *ledger.VM, inv haven.Inventory) bool {
	return len(vm.Facts.Needs.Writes) == 0 &&
		slices.ContainsFunc(inv.Writers, func(w haven.DiskWriter) bool { return w.VM == vm.ID })
}
