package master

import (
	"context"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// revise asks a host for a newer definition of a VM that waits for its restart, because the recorded one
// may be outdated. It stores the answer in d.
func (ac *Actions) revise(ctx context.Context, m *Term, act recovery.Revise, d *recovery.Done) (err error) {
	ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
	defer cancel()
	q := peer.ReviseRequest{VM: act.VM, Term: m.Term, AdoptLocalChanges: act.OwnSHA != "", Replace: act.From != "", WantDiskSum: act.Want, DropMissing: act.DropMissing}
	var recorded ledger.Definition
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[act.VM]; vm != nil {
			recorded, q.Facts, q.RanHereLast = vm.Definition, vm.Facts, vm.LastHost == act.Host
		}
	})
	if recorded.SHA != act.SHA {
		return fmt.Errorf("the definition of VM %s has changed: %w", act.VM, haven.ErrNotFound)
	}
	if q.XML, err = recorded.Unpack(); err != nil {
		return err
	}
	answer, err := ac.d.Peers.Revise.Call(ctx, act.Host, q)
	if err != nil {
		return err
	}
	d.Detail, d.NewerDisks = answer.SavedPath, answer.NewerThanWanted
	return ac.takeDefinition(answer.DefinitionAnswer, d)
}

// knownDefinition returns the digest of the persistent definition that the target of a start order is known to have.
// It returns "" if the start may replace any definition, because the master would not adopt an edit on that host.
func knownDefinition(vm *ledger.VM, target haven.HostID) string {
	if vm.Revision.Host != target || vm.Revision.OldAccepted {
		return ""
	}
	return vm.Facts.Source.StoredSHA
}

// diskCheck returns the details with which the target of a start order looks for disk images that are
// newer than the recorded definition. It returns nil, which skips that check, if an operator has accepted the
// old disks. It also does for an old record while the ledger cannot hold such a VM.
func diskCheck(level int, vm *ledger.VM, target haven.HostID) *peer.DiskCheck {
	source := vm.Facts.Source
	if vm.Revision.OldAccepted || (source.DiskSum == 0 && level < ledger.EvidenceLevel) {
		return nil
	}
	ranThereLast := vm.Revision.Seen.Host == target && !vm.WentDownMigrating()
	check := &peer.DiskCheck{
		Unused: source.Unused, Signs: switchSigns(vm),
		RanFromLocalDefinition: ranThereLast && source.StoredSHA != "" && len(source.LiveOnly) == 0,
	}
	if freed := vm.Freed; freed != nil && level >= ledger.EvidenceLevel { // A refused or failed start frees the VM again.
		check.Freed = fmt.Sprintf("%s %s %d", freed.By, freed.Boot, freed.At.UnixNano())
	}
	return check
}

// switchSigns returns the signs in the ledger that a VM has switched to other images.
func switchSigns(vm *ledger.VM) peer.SwitchSigns {
	r := vm.Revision
	return peer.SwitchSigns{Host: r.Seen.Host, Copying: r.Seen.Copying, Copies: vm.Facts.Source.Copies, Unlocked: r.Unlocked}
}

// withLocks returns the signs for a VM after a test of the locks that its dead host has left.
func withLocks(signs peer.SwitchSigns, vm *ledger.VM, locks peer.ImageLocks) peer.SwitchSigns {
	writes := vm.Facts.Needs.Writes
	allLocked := len(writes) > 0
	for _, disk := range writes {
		allLocked = allLocked && slices.Contains(locks.Locked, disk.Name)
		if slices.Contains(locks.Unlocked, disk.Name) {
			signs.Unlocked = append(slices.Clip(signs.Unlocked), disk.Name)
		}
	}
	if allLocked { // No block copy has pivoted.
		signs.Copying, signs.Copies = false, nil
	}
	return signs
}

// lastHostConfirms reports whether the host that ran a VM last still has it defined with the recorded disks. libvirt
// would have changed that definition at a snapshot, or at the pivot of a block copy.
func (ac *Actions) lastHostConfirms(ctx context.Context, m *Term, vm *ledger.VM) (bool, error) {
	host := vm.Revision.Seen.Host
	if in := m.LastInput(); in == nil || !in.Hosts[host].Connected {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	inv, err := ac.Inventory(ctx, host)
	if err != nil {
		return false, fmt.Errorf("ask %s for the VM's disks: %w", host, err)
	}
	if inv.Has(vm.ID) == haven.Unknown {
		return false, fmt.Errorf("libvirt on %s does not report the VM", host)
	}
	info, _ := inv.Find(vm.ID)
	return info.Persistent && info.DiskSum == vm.Facts.Source.DiskSum, nil
}

// ServeForeignImages tells a host which of the overlays that it has found are really other VMs' disks.
func (sv *Server) ServeForeignImages(_ context.Context, from haven.HostID, q peer.ImageQuery) (answer peer.ForeignImages, err error) {
	m := sv.reconciler.CurrentTerm()
	if m == nil {
		return answer, haven.ErrNotMaster
	}
	sv.withRecoveryInput(m, func(s *ledger.State, in recovery.Input, _ recovery.Config) {
		answer.Names, err = recovery.ForeignImages(s, in, q.VM, from, q.Images)
	})
	if err != nil { // An error, unlike a field of the answer, also stops an older agent.
		return answer, fmt.Errorf("%w: %w", haven.ErrUnavailable, err)
	}
	return answer, nil
}

// newestDiskSums merges the disk checksums that this master and other hosts have read from the stores.
func newestDiskSums(own []peer.DiskSums, reports map[haven.HostID]*evidence.HostReport) map[recovery.HostBoot]haven.DiskSums {
	newest := map[recovery.HostBoot]haven.DiskSums{}
	add := func(all []peer.DiskSums) {
		for _, sums := range all {
			key := recovery.HostBoot{Host: sums.Host, Boot: sums.Boot}
			newest[key] = newest[key].Merge(sums.DiskSums)
		}
	}
	add(own)
	for _, rep := range reports {
		if rep != nil {
			add(rep.DiskSums)
		}
	}
	return newest
}
