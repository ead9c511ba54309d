package master

import (
	"context"
	"fmt"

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
func knownDefinition(level int, vm *ledger.VM, target haven.HostID) string {
	if level < ledger.LateEditLevel || vm.Revision.Host != target || vm.Revision.OldAccepted {
		return ""
	}
	return vm.Facts.Source.StoredSHA
}

// diskCheck returns the details with which the target of a start order looks for disk images that are
// newer than the recorded definition. It returns nil, which skips that check, if no checksum of the disks
// is recorded or an operator has accepted the old disks.
func diskCheck(vm *ledger.VM, target haven.HostID) *peer.DiskCheck {
	source := vm.Facts.Source
	if source.DiskSum == 0 || vm.Revision.OldAccepted {
		return nil
	}
	ranThereLast := vm.Revision.Seen.Host == target && !vm.WentDownMigrating()
	return &peer.DiskCheck{Unused: source.Unused, RanFromLocalDefinition: ranThereLast && source.StoredSHA != "" && len(source.LiveOnly) == 0}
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
