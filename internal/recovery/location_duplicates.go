package recovery

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// copies lists, for each VM, the hosts on which it can write to its disks.
type copies map[haven.VMID][]haven.HostID

// findCopies records which hosts have a writable copy of each VM. It includes reports that the
// ledger rejects: a host that is confirmed off but alive still has its VMs.
func (vl *vmLocator) findCopies(s *ledger.State) {
	vl.copies = make(copies, len(vl.copies))
	vl.anyMigrating = false
	vl.duplicates = map[haven.VMID]bool{}
	for _, host := range vl.hostIDs {
		for _, info := range vl.known(s.Hosts[host]).ReportedVMs() {
			if vm := s.VMs[info.ID]; vm != nil && vm.Owner != host {
				vl.trackVisit(host, info)
				vl.trackSentOn(vm, host, info, vl.lastInventory(host).Departed)
			}
			if canWrite(info) {
				vl.copies[info.ID] = append(vl.copies[info.ID], host)
			} else if info.State == haven.VMRunning {
				vl.anyMigrating = true
			}
		}
	}
	for id := range vl.duplicateSince {
		if len(vl.copies[id]) < 2 {
			delete(vl.duplicateSince, id)
			delete(vl.duplicateReported, id)
		}
	}
}

// canWrite reports whether a VM is running or paused, and is not one end of a migration.
func canWrite(info haven.VMInfo) bool {
	class := info.StateClass()
	return (info.State == haven.VMRunning || info.State == haven.VMPaused) && class != haven.ClassMoving
}

// duplicateLasts reports whether a VM has been on several hosts for longer than a report can be
// outdated. A quick migration shows at both ends for a moment.
func (vl *vmLocator) duplicateLasts(id haven.VMID) bool {
	since, seen := vl.duplicateSince[id]
	if !seen {
		since = vl.now
		vl.duplicateSince[id] = since
	}
	left := vl.cfg.AbsenceAge - vl.now.Sub(since)
	if left > 0 {
		vl.wake(left)
	}
	return left <= 0
}

// runsTwice checks whether a VM runs on two hosts. That raises an alarm and a hold, and never stops
// a copy: Haven cannot know which is the right one.
func (vl *vmLocator) runsTwice(s *ledger.State, vm *ledger.VM) bool {
	at := vl.copies[vm.ID]
	held := vm.Hold.Reason == haven.HoldRunsTwice && vm.Hold.Writer == "" // A hold with a Writer is about two different VMs; see sharesDisk.
	if len(at) > 1 && !held && vl.duplicateLasts(vm.ID) {
		hold := haven.Hold{Reason: haven.HoldRunsTwice, Since: vl.now, Detail: fmt.Sprintf("running on %s at the same time", plain.List(at))}
		vl.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
		vl.notice(Notice{Kind: "runs-twice", Alarm: true, VM: vm.ID, Host: at[0], Text: vm.Name + ": " + hold.Detail})
	}
	// A host that does not answer now may still have one of the two.
	twice := len(at) > 1 || (held && !vl.allConnected(s))
	var next haven.Hold
	if held && vm.Migrating && vm.Phase == ledger.PhaseOwned {
		// The hold for running twice may have replaced the hold for a stale copy on the owner. Put the stale copy's hold
		// back in the step that ends this one. Otherwise a master elected in between would not know of the stale copy
		// (P7).
		switch own, _ := vl.lastInventory(vm.Owner).Find(vm.ID); {
		case s.IsLiveBoot(vm.Owner, vm.OwnerBoot) && stateUnknown(vl.lastInventory(vm.Owner), vm.ID):
			twice = true
		case own.StateClass() == haven.ClassMoving && own.State != haven.VMMigrating:
			vl.staleEpoch[vm.ID], vl.pausedSince[vm.ID] = vm.Epoch, vl.now.Add(-vl.cfg.UnknownAfter)
			next = vl.interruptedHold(s, vm, own)
		}
	}
	if twice {
		vl.duplicates[vm.ID] = true
	} else if held {
		vl.holdVM(vm, next)
	}
	return twice
}

// reportUnprotectedDuplicates raises an alarm for unprotected VMs that run on two hosts. The ledger
// has no record in which to hold them, so each master reports them once.
func (vl *vmLocator) reportUnprotectedDuplicates(s *ledger.State) {
	var doubles []haven.VMID // Only these few are sorted.
	for id, at := range vl.copies {
		if len(at) > 1 && s.VMs[id] == nil && !vl.duplicateReported[id] {
			doubles = append(doubles, id)
		}
	}
	slices.Sort(doubles)
	for _, id := range doubles {
		at := vl.copies[id]
		if !vl.duplicateLasts(id) {
			continue
		}
		vl.duplicateReported[id] = true
		vl.notice(Notice{Kind: "runs-twice", Alarm: true, VM: id, Host: at[0], Title: vl.nameOf(id, at) + " is running twice", Text: fmt.Sprintf(
			"%s, which is not protected, is running on %s at the same time", vl.nameOf(id, at), plain.List(at))})
	}
}

// nameOf returns the name under which one of the hosts lists a VM.
func (vl *vmLocator) nameOf(id haven.VMID, at []haven.HostID) string {
	for _, host := range at {
		if info, ok := vl.in.Hosts[host].LastInventory().Find(id); ok && info.Name != "" {
			return info.Name
		}
	}
	return string(id)
}

// allConnected reports whether every host that may have VMs is connected.
func (vl *vmLocator) allConnected(s *ledger.State) bool {
	return !slices.ContainsFunc(s.HostsThatMayHaveVMs(), func(id haven.HostID) bool { return !vl.in.Hosts[id].Connected })
}

// isDuplicate reports whether this step found that a VM runs, or may still run, on two hosts.
func (vl *vmLocator) isDuplicate(id haven.VMID) bool { return vl.duplicates[id] }
