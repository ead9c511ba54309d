package master

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// lastRun describes where a VM last ran, and with which disks. A host on which a user is starting the VM uses this to
// detect an outdated definition or managed-save image (P10).
func lastRun(s *ledger.State, in recovery.Input, c ledger.Claim) *peer.LastRun {
	vm := s.RecordOf(c.VM)
	if vm == nil {
		return nil
	}
	if vm.Unprotected {
		return lastUnprotectedRun(vm, c)
	}
	r, source := vm.Revision, vm.Facts.Source
	last := &peer.LastRun{Host: cmp.Or(r.Seen.Host, vm.LastHost, vm.Owner)}
	// A host that was ordered to start the VM may have run it, and changed its disks, without reporting that.
	ordered := vm.Phase != ledger.PhaseOwned && vm.Order != nil && vm.Order.Epoch == vm.Epoch && vm.Order.Status != haven.OrderStarted
	// If the VM never left a definition on the starting host, a managed-save image there is no leftover: a user may
	// have copied the latest image to that host.
	copied := vm.Saved() && !s.IsLeftoverDefinition(vm, c.Host)
	last.MemoryOutdated = (last.Host != c.Host && !copied) || (ordered && !vm.MemoryCurrentOn(c.Host))
	unrecorded := vm.UnrecordedHost()
	if unrecorded != "" && unrecorded != c.Host {
		last.MemoryOutdated = true
	}
	if source.DiskSum == 0 {
		source.DiskSum = diskSumOf(vm.Definition)
	}
	if source.DiskSum == 0 {
		return last
	}
	home := cmp.Or(r.From, r.Host, last.Host)
	last.Definition, last.Disks, last.Unused = vm.Definition, source.DiskSum, source.Unused
	last.Signs = switchSigns(vm)
	// A migration without --persistent keeps the target's old definition, and only an owner's is examined for that.
	unexamined := r.Arrived && home == r.Seen.Host
	last.OwnDefinitionCounts, last.Abandoned = home == c.Host && !unexamined, source.AbandonedSum
	if r.Outdated && !r.OldAccepted {
		last.Disks = r.Seen.Sum
		last.Abandoned = cmp.Or(source.AbandonedSum, source.DiskSum)
	}
	stored := storedOn(in.Hosts[home], vm.ID)
	abandoned := vm.HasAbandoned(stored)
	if abandoned {
		last.Abandoned = stored.DiskSum
	}
	edited := source.StoredSHA != "" && stored.DefinitionSHA != source.StoredSHA
	deliberate := edited || (vm.Desired == ledger.DesiredStopped && !unexamined)
	if stored.DiskSum != 0 && !abandoned && deliberate {
		last.Disks = stored.DiskSum // The ledger is about to get that definition.
	}
	mayHaveRunUnseen := ordered || unrecorded != "" || vm.WentDownMigrating()
	last.Confirmed = r.OldAccepted || (!mayHaveRunUnseen && (last.OwnDefinitionCounts || stored.DiskSum == last.Disks))
	last.SameDisks = last.Disks == source.DiskSum && sameDisks(c.Writes, vm.Facts.Needs.Writes)
	return last
}

// lastUnprotectedRun returns the last known start of an unprotected VM, if another host made it and may have changed the
// claimant's disks. The ledger misses starts without a master, so only the time of a save shows that it is outdated.
func lastUnprotectedRun(vm *ledger.VM, c ledger.Claim) *peer.LastRun {
	start := vm.HandStart
	isShared := func(disk haven.WritableDisk) bool { return diskid.Shared(disk.ID) }
	if start.Host == "" || start.Host == c.Host || !slices.ContainsFunc(c.Writes, isShared) {
		return nil
	}
	return &peer.LastRun{Host: start.Host, Began: start.At}
}

// diskSumOf returns the checksum of the disks of a definition that was recorded without one, or 0 if it cannot be read.
func diskSumOf(d ledger.Definition) haven.DiskSum {
	xml, err := d.Unpack()
	if err != nil {
		return 0
	}
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return 0
	}
	return libvirt.DiskSum(drives)
}

// storedOn returns a host's current report of a VM that is defined there and inactive, or nothing.
func storedOn(host recovery.HostView, id haven.VMID) haven.VMInfo {
	info, _ := host.CurrentInventory().Find(id)
	if !info.Persistent || host.CurrentInventory().Has(id) != haven.No {
		return haven.VMInfo{}
	}
	return info
}

// sameDisks reports whether two hosts have identified the same disks, whatever they call them.
func sameDisks(a, b []haven.WritableDisk) bool {
	return len(a) > 0 && slices.EqualFunc(a, b, func(a, b haven.WritableDisk) bool { return diskid.Same(a.ID, b.ID, false) })
}
