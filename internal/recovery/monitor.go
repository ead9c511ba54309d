package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// vmMonitor compares each owned VM with its owner's reports, and records when it has stopped,
// crashed, moved or been undefined.
type vmMonitor struct {
	*stepContext
	inventories  *inventoryCache
	locations    *vmLocator
	responses    *responder
	remediations *remediator
	shutdowns    *shutdownHandler

	listedInBoot   map[haven.VMID]haven.BootID // the boot in which the owner last listed a VM
	definedInEpoch map[haven.VMID]haven.Epoch  // the epoch in which the owner last had its definition
}

func newVMMonitor(
	sc *stepContext, inventories *inventoryCache, locations *vmLocator,
	responses *responder, remediations *remediator, shutdowns *shutdownHandler,
) *vmMonitor {
	return &vmMonitor{
		stepContext:    sc,
		inventories:    inventories,
		locations:      locations,
		responses:      responses,
		remediations:   remediations,
		shutdowns:      shutdowns,
		listedInBoot:   map[haven.VMID]haven.BootID{},
		definedInEpoch: map[haven.VMID]haven.Epoch{},
	}
}

// step compares the owner's report of a VM with the ledger.
func (mon *vmMonitor) step(s *ledger.State, vm *ledger.VM) {
	if !s.IsLiveBoot(vm.Owner, vm.OwnerBoot) {
		mon.locations.followManualStart(s, vm) // The owner's boot has ended. Somebody may have started the VM elsewhere by hand.
		if h := s.Hosts[vm.Owner]; h != nil && h.Boot == vm.OwnerBoot && !h.HasProof() {
			mon.shutdowns.holdStranded(s, vm)
		}
		return
	}
	view := mon.in.Hosts[vm.Owner]
	if !view.Connected {
		mon.locations.trackRunElsewhere(vm)
		mon.shutdowns.holdStranded(s, vm)
		return
	}
	if mon.locations.heartbeatShowsDeparture(s, vm) {
		return // The heartbeat that shows the departure is newer than the last report.
	}
	inv := view.CurrentInventory()
	if vm.Migrating && stateUnknown(inv, vm.ID) {
		mon.locations.trackRunElsewhere(vm)
	}
	info, listed := inv.Find(vm.ID)
	present := inv.Has(vm.ID)
	if present == haven.Yes {
		mon.inventories.markAtOwner(vm.ID)
	}
	if listed {
		mon.listedInBoot[vm.ID] = vm.OwnerBoot
		if info.Persistent {
			mon.definedInEpoch[vm.ID] = vm.Epoch
		}
	}
	switch {
	case present == haven.Yes && listed:
		migrating := info.StateClass() == haven.ClassMoving || (info.StateClass() == haven.ClassUnknown && vm.Migrating)
		mon.locations.trackStay(vm, migrating)
		if vm.Desired != ledger.DesiredRunning || vm.Migrating != migrating {
			mon.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: ledger.DesiredRunning, Migrating: migrating})
		} else if vm.Hold.Reason != haven.HoldRunsTwice && !mon.responses.stopping(s, vm) {
			mon.remediations.step(s, vm, info) // This also clears an outdated hold.
		}
	case present == haven.No && (vm.Desired == ledger.DesiredRunning || mon.locations.otherRunningHost(vm) != ""):
		mon.checkVanished(s, vm, view)
	case present == haven.No && !listed:
		mon.checkUndefined(s, vm)
	case present == haven.No && endsWithStop(vm.Hold):
		mon.holdVM(vm, haven.Hold{}) // The VM is stopped on all hosts.
	}
}

// endsWithStop reports whether a hold applies only while the VM has a process.
func endsWithStop(h haven.Hold) bool {
	return slices.Contains([]string{haven.HoldMigrating, haven.HoldPaused, haven.HoldIOError, haven.HoldGuestHung, haven.HoldNotCovered, haven.HoldHostShutDown}, h.Reason)
}

// checkUndefined forgets a stopped VM that no host lists any more. Its owner must have listed it
// earlier in this boot: a host whose disk was replaced has lost the definition, and the ledger has
// the last copy.
func (mon *vmMonitor) checkUndefined(s *ledger.State, vm *ledger.VM) {
	hadItInThisBoot := mon.listedInBoot[vm.ID] == vm.OwnerBoot || receivedInThisBoot(vm)
	// An earlier master may also have seen the definition on another host, so this one waits for all of them.
	hadItUnderEarlierMaster := ledgerShowsListed(s, vm) && mon.allHostsHaveListed(s)
	if (!hadItInThisBoot && !hadItUnderEarlierMaster) || definedElsewhere(s, vm, mon.lastInventory) {
		return
	}
	inv, ok := mon.inventories.query(vm.Owner, mon.inventories.phaseSince(vm.ID))
	if !ok || inv.Boot != vm.OwnerBoot || inv.Has(vm.ID) != haven.No {
		return
	}
	if _, listed := inv.Find(vm.ID); !listed && mon.locations.absentEverywhere(s, vm) {
		mon.forgetVM(vm)
	}
}

// ledgerShowsListed reports whether the ledger shows that a VM's owner has had it in its present boot.
func ledgerShowsListed(s *ledger.State, vm *ledger.VM) bool {
	seen := vm.Revision.Seen
	seenThere := seen.Host == vm.Owner && seen.Boot == vm.OwnerBoot && !fromRestore(s, vm)
	return seenThere || vm.ListedInBoot == vm.OwnerBoot
}

// allHostsHaveListed reports whether this master has a complete inventory of every hypervisor, however old.
func (mon *vmMonitor) allHostsHaveListed(s *ledger.State) bool {
	return !slices.ContainsFunc(mon.hostIDs, func(id haven.HostID) bool {
		return s.Hosts[id].Role != haven.RoleWitness && !mon.lastInventory(id).Complete
	})
}

// noteListed tells the next master which stopped VMs their owners have listed, where the ledger does not show it. That
// takes one command after a host's reboot.
func (mon *vmMonitor) noteListed(s *ledger.State) {
	if s.Level < ledger.DeletedVMsLevel {
		return
	}
	byOwner := map[haven.HostID][]haven.VMID{}
	for _, id := range mon.vmIDs {
		vm := s.VMs[id]
		isNews := vm.IsStopped() && !ledgerShowsListed(s, vm) && mon.listedInBoot[id] == vm.OwnerBoot
		if isNews && s.IsLiveBoot(vm.Owner, vm.OwnerBoot) {
			byOwner[vm.Owner] = append(byOwner[vm.Owner], id)
		}
	}
	for _, host := range mon.hostIDs {
		for ids := range slices.Chunk(byOwner[host], vmsPerCommand) {
			mon.propose(ledger.NoteListed{Host: host, Boot: s.Hosts[host].Boot, VMs: ids})
		}
	}
}

// forgetVM ends the protection of a VM that its user undefined.
func (mon *vmMonitor) forgetVM(vm *ledger.VM) {
	mon.propose(ledger.ForgetVM{VM: vm.ID, Epoch: vm.Epoch})
	text := vm.Name + " was undefined by its user"
	if !vm.Unprotected {
		text += " and is no longer protected"
	}
	mon.notice(Notice{Kind: "vm-undefined", Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch), Text: text})
}

// checkVanished handles a VM that its owner may no longer have. A report can be outdated, so only
// the answer to a new query counts.
func (mon *vmMonitor) checkVanished(s *ledger.State, vm *ledger.VM, view HostView) {
	since := later(mon.inventories.phaseSince(vm.ID), mon.inventories.lastAtOwner(vm.ID)) // An older answer would prove nothing.
	inv, ok := mon.inventories.query(vm.Owner, since)
	if !ok || inv.Boot != vm.OwnerBoot || inv.Has(vm.ID) != haven.No {
		return
	}
	info, listed := inv.Find(vm.ID)
	if info.StateClass() == haven.ClassMoved && !vm.Migrating && vm.Desired == ledger.DesiredRunning {
		// The migration was too fast to appear in a report. Record it, in case the source dies now.
		mon.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: vm.Desired, Migrating: true})
	}
	switch mon.classifyVanished(s, vm, view, info, listed) {
	case vanishedMoved:
		mon.locations.followMove(s, vm)
	case vanishedStopped:
		mon.recordStop(vm, info)
	case vanishedWithHost: // see shutDownAll
	case vanishedUnlisted:
		mon.checkUnlisted(s, vm)
	case vanishedOnHungStorage:
		mon.holdVM(vm, pendingWriteHold(view.HungStore))
	case vanishedOnLostStorage:
		mon.holdVM(vm, unconfirmedStopHold("its host's storage is lost"))
	case vanishedWithCluster:
		mon.shutdowns.free(vm, "it stopped during the cluster shutdown")
	case vanishedAfterPlannedWork:
		mon.shutdowns.free(vm, "its guest finished shutting down after the planned work had ended")
	case vanishedStoppedByHaven:
		mon.freeStoppedByHaven(vm)
	case vanishedInStart:
		mon.freeGone(vm, "a snapshot revert or a restart by hand failed or was refused", true)
	case vanishedCrashed:
		mon.freeGone(vm, crashCause(info), false)
	}
}

// causePanic is libvirt's word for a guest that has reported a panic.
const causePanic = "panicked"

// crashCause says, for people, why a VM's process has ended.
func crashCause(info haven.VMInfo) string {
	if info.Panicked {
		return causePanic
	}
	return cmp.Or(info.Signal, info.Reason)
}

// vanishedCase is why a VM is no longer active on its owner.
type vanishedCase int

const (
	vanishedCrashed          vanishedCase = iota
	vanishedMoved                         // It may be on another host.
	vanishedStopped                       // Its user or an operator stopped it.
	vanishedWithHost                      // Its host is shutting down, and takes its VMs along.
	vanishedUnlisted                      // Its definition is gone too.
	vanishedOnHungStorage                 // Its last writes may still arrive, whatever the verdict is (P1).
	vanishedOnLostStorage                 // Its host stopped it, and the answer to that stop is awaited.
	vanishedWithCluster                   // It stopped during a cluster shutdown.
	vanishedAfterPlannedWork              // Its guest finished a shutdown that planned work had asked for.
	vanishedStoppedByHaven                // Its host stopped it, as configured.
	vanishedInStart                       // A start that Haven did not order failed.
)

// classifyVanished names the case of a VM that its owner has confirmed to be inactive.
func (mon *vmMonitor) classifyVanished(s *ledger.State, vm *ledger.VM, view HostView, info haven.VMInfo, listed bool) vanishedCase {
	stopped := info.StateClass() == haven.ClassStopped
	shutDownLate := stopped && info.Reason == "shutdown" && vm.MayShutDownLate(mon.now)
	switch {
	case vm.Migrating && !stopped, info.StateClass() == haven.ClassMoved, mon.locations.otherRunningHost(vm) != "", mon.locations.hasStaleCopy(vm):
		return vanishedMoved
	case vm.StopRequested() && listed && view.HungStore == "":
		return vanishedStopped
	case mon.shutdowns.goingDown(s, vm, view), view.Leave == haven.LeaveShutdown:
		return vanishedWithHost
	case !listed:
		return vanishedUnlisted
	case stopped && !shutDownLate && !mon.responses.wasStoppedByHaven(s, vm, view):
		if mon.locations.destroyedPausedCopy(vm, info) {
			return vanishedMoved
		}
		return vanishedStopped
	case view.HungStore != "":
		return vanishedOnHungStorage
	case stopped && view.Verdict == haven.VerdictStorageLost:
		return vanishedOnLostStorage
	case stopped && stopsWithCluster(s, vm):
		return vanishedWithCluster
	case shutDownLate:
		return vanishedAfterPlannedWork
	case stopped:
		return vanishedStoppedByHaven
	case info.Reason == "failed": // libvirt's reason for a start that did not succeed
		return vanishedInStart
	}
	return vanishedCrashed
}

// checkUnlisted handles a VM that its owner no longer lists, once every host has confirmed that it
// does not run the VM.
func (mon *vmMonitor) checkUnlisted(s *ledger.State, vm *ledger.VM) {
	switch {
	case !mon.locations.absentEverywhere(s, vm):
	case mon.unseenSinceRestore(s, vm):
		mon.locations.giveUpOutside(vm, "after the restore of the ledger no host has it, or knows it")
	case mon.definedInEpoch[vm.ID] != vm.Epoch && definedElsewhere(s, vm, mon.lastInventory):
		// It arrived without its definition a moment ago, so nobody undefined it.
		mon.freeGone(vm, "it ended on a host that had no definition of it yet", false)
	default:
		mon.forgetVM(vm)
	}
}

// freeStoppedByHaven frees a VM for a restart after its host has stopped it on purpose: as the configured response to
// isolation or lost storage, or as the remediation of a hang or an I/O error.
func (mon *vmMonitor) freeStoppedByHaven(vm *ledger.VM) {
	by := ledger.FreedByStop
	if r, remediating := vm.CurrentRemediation(); remediating && r.Action == ledger.RemediationStop {
		by = ledger.FreedByRemediation
	}
	mon.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, By: by, At: mon.now, Detail: "it was stopped by its host"})
	mon.notice(Notice{Kind: "vm-released", Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch), Text: vm.Name + " was stopped by its host, as configured"})
	mon.wake(time.Millisecond)
}

// recordStop records that a VM was stopped on purpose.
func (mon *vmMonitor) recordStop(vm *ledger.VM, info haven.VMInfo) {
	stop := ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: ledger.DesiredStopped}
	if info.Reason == "saved" || info.ManagedSave {
		stop.Saved, stop.SavedAt = true, mon.now
	}
	mon.propose(stop)
	mon.notice(Notice{Kind: "vm-stopped", Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch), Text: vm.Name + " was stopped by its user (" + info.Reason + ")"})
}

// freeGone frees a VM that stopped unexpectedly. A freed VM has no owner, and the restarter finds a host for it.
func (mon *vmMonitor) freeGone(vm *ledger.VM, why string, failedStart bool) {
	mon.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, At: mon.now, Detail: why, FailedStart: failedStart})
	mon.notice(Notice{Kind: "vm-ended", Alarm: true, Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch), Text: vm.Name + " stopped unexpectedly (" + why + ")"})
	mon.wake(time.Millisecond)
}

// unseenSinceRestore reports whether no host has had a VM since the ledger was restored. It may
// have moved after the backup to a host that is dead now, so its absence from the old host does not
// mean that its user undefined it.
func (mon *vmMonitor) unseenSinceRestore(s *ledger.State, vm *ledger.VM) bool {
	return fromRestore(s, vm) && mon.inventories.lastAtOwner(vm.ID).IsZero()
}

func (mon *vmMonitor) pruneListing(id haven.VMID) {
	delete(mon.listedInBoot, id)
	delete(mon.definedInEpoch, id)
}
