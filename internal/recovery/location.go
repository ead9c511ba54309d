package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// vmLocator tracks VMs that appear on a host other than their owner: manual migrations and
// starts, duplicates, and the stale copies that interrupted migrations leave.
type vmLocator struct {
	*stepContext
	inventories *inventoryCache

	// These describe the current step.
	copies       copies
	anyMigrating bool                // some running VM is missing from copies because it migrates
	duplicates   map[haven.VMID]bool // VMs that run, or may still run, on two hosts

	duplicateSince    map[haven.VMID]time.Time
	duplicateReported map[haven.VMID]bool // for unprotected VMs
	// likelyTarget is the likely target of a VM's manual migration: a host other than the owner on which the VM was seen.
	likelyTarget map[haven.VMID]haven.HostID
	// visitEnded is since when that target has no longer had the VM, while the owner still reports the migration.
	visitEnded map[haven.VMID]time.Time
	// pausedSince is since when a VM's only copy has been a paused one left by a migration.
	pausedSince map[haven.VMID]time.Time
	// staleEpoch is the epoch in which a VM ran elsewhere while its owner had it paused.
	staleEpoch map[haven.VMID]haven.Epoch
	// ranOn is where a VM ran while its owner could not report its state.
	ranOn map[haven.VMID]haven.HostID
	// departedAt is when the heartbeats of a VM's silent owner last listed it as leaving.
	departedAt map[haven.VMID]time.Time
	// sentOnEpoch is the epoch in which the target of one of Haven's migrations was seen migrating the VM further.
	sentOnEpoch map[haven.VMID]haven.Epoch
}

func newVMLocator(sc *stepContext, inventories *inventoryCache) *vmLocator {
	return &vmLocator{
		stepContext:       sc,
		inventories:       inventories,
		duplicateSince:    map[haven.VMID]time.Time{},
		duplicateReported: map[haven.VMID]bool{},
		likelyTarget:      map[haven.VMID]haven.HostID{},
		visitEnded:        map[haven.VMID]time.Time{},
		pausedSince:       map[haven.VMID]time.Time{},
		staleEpoch:        map[haven.VMID]haven.Epoch{},
		ranOn:             map[haven.VMID]haven.HostID{},
		departedAt:        map[haven.VMID]time.Time{},
		sentOnEpoch:       map[haven.VMID]haven.Epoch{},
	}
}

// newMasterLookback is the age of the oldest heartbeats in which a new master looks for a VM.
const newMasterLookback = time.Minute

func (vl *vmLocator) pruneLocation(id haven.VMID) {
	delete(vl.pausedSince, id)
	delete(vl.likelyTarget, id)
	delete(vl.visitEnded, id)
	delete(vl.staleEpoch, id)
	delete(vl.ranOn, id)
	delete(vl.sentOnEpoch, id)
}

// otherRunningHost returns a host other than the owner that reports the VM as running.
func (vl *vmLocator) otherRunningHost(vm *ledger.VM) haven.HostID {
	if len(vl.copies[vm.ID]) == 0 && !vl.anyMigrating {
		return "" // vl.copies has every running VM that is not migrating.
	}
	for _, host := range vl.hostIDs {
		if host == vm.Owner && vm.Phase != ledger.PhaseFreed {
			continue
		}
		if info, _ := vl.currentInventory(host).Find(vm.ID); info.State == haven.VMRunning {
			return host
		}
	}
	return ""
}

// migratedTo returns the host that runs a VM's only copy, if a migration has brought it there, or "".
func (vl *vmLocator) migratedTo(vm *ledger.VM) haven.HostID {
	at := vl.copies[vm.ID]
	if len(at) != 1 || vl.in.Hosts[at[0]].Boot == vm.OwnerBoot {
		return ""
	}
	info, _ := vl.lastInventory(at[0]).Find(vm.ID)
	mig := vm.OpenMigration()
	migrated := isMigratedCopy(vm, info) || (mig != nil && mig.To == at[0])
	if info.State != haven.VMRunning || !migrated {
		return ""
	}
	return at[0]
}

// absentEverywhere reports whether every host confirms that it does not have a VM that its owner no longer
// lists. A migration may have taken the definition along.
func (vl *vmLocator) absentEverywhere(s *ledger.State, vm *ledger.VM) bool {
	answers := vl.inventories.presenceOf(s, vm).awaitingDark()
	if len(answers.present) > 0 {
		vl.followMove(s, vm)
		return false
	}
	if overdue := vl.inventories.overdue(vm.ID, answers); len(overdue) > 0 && vm.Desired == ledger.DesiredRunning {
		vl.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it was undefined or migrated away from %s; no report from %s%s",
			vm.Owner, listSomeHosts(overdue), vl.inventories.whyUnknown(s, vm.ID, overdue))})
	}
	return answers.complete()
}

// leftItsOwner reports whether a VM has been gone from its owner for a while, and stays on record there only until
// the other hosts have answered. It uses no memory there, and keeps no other VM away.
func leftItsOwner(in *Input, vm *ledger.VM) bool {
	if vm.Hold.Reason != haven.HoldMigrating || vm.Phase != ledger.PhaseOwned || vm.InAnyMigration() {
		return false
	}
	return in.Hosts[vm.Owner].CurrentInventory().Has(vm.ID) == haven.No
}

// followMove records the host that runs a VM now as its owner, once every other host confirms that it does not
// have the VM. If no host has the VM, it is freed for a restart, unless it may have left the cluster.
func (vl *vmLocator) followMove(s *ledger.State, vm *ledger.VM) {
	answers := vl.inventories.presenceOf(s, vm)
	if len(answers.present) == 0 {
		answers = answers.awaitingDark() // It may have migrated to a dark host, one that shows no sign of life.
	}
	if overdue := vl.inventories.overdue(vm.ID, answers); !answers.complete() {
		if len(overdue) > 0 {
			vl.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: "it was migrating; no report from " + listSomeHosts(overdue) + vl.inventories.whyUnknown(s, vm.ID, overdue)})
		}
		return
	}
	switch len(answers.present) {
	case 0:
		if vm.Desired != ledger.DesiredRunning {
			return
		}
		if hung := vl.in.Hosts[vm.Owner].HungStore; hung != "" {
			vl.holdVM(vm, pendingWriteHold(hung))
			return
		}
		// A user who destroyed the stale copy may also have stopped the VM, or moved it out of the cluster (P1).
		own, _ := vl.inventories.lastAnswer(vm.Owner).Find(vm.ID)
		if !vl.hasStaleCopy(vm) && vl.destroyedPausedCopy(vm, own) {
			vl.giveUpOutside(vm, whyMayRunOutside(vm, fmt.Sprintf("the paused copy that its migration had left on %s was destroyed, and no host of the cluster has it", vm.Owner)))
			return
		}
		if !vl.reachedCluster(s, vm) || (vl.hasStaleCopy(vm) && own.StateClass() == haven.ClassStopped) {
			seen := "was seen on no host of the cluster since"
			if vl.hasStaleCopy(vm) {
				seen = "no host of the cluster has it now"
			}
			vl.giveUpOutside(vm, whyMayRunOutside(vm, fmt.Sprintf("it was migrated away from %s, and %s", vm.Owner, seen)))
			return
		}
		vl.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, At: vl.now, Detail: "lost in migration: no host has it"})
		vl.wake(time.Millisecond)
	case 1:
		vl.adopt(s, vm, answers, "now")
	}
}

// trackVisit records that a VM is arriving on, or leaving, a host that is not its owner.
func (vl *vmLocator) trackVisit(host haven.HostID, info haven.VMInfo) {
	switch {
	case info.State == haven.VMMigrating || info.StateClass() == haven.ClassMoved:
		if vl.likelyTarget[info.ID] == host {
			delete(vl.likelyTarget, info.ID)
		}
		if vl.ranOn[info.ID] == host {
			delete(vl.ranOn, info.ID)
			delete(vl.staleEpoch, info.ID)
		}
	case info.State.Present() && info.State != haven.VMUnknown:
		vl.likelyTarget[info.ID] = host
	}
}

// trackStay forgets a VM's migration target if the VM has stayed on its owner after all. While the owner still
// reports the migration, the target is forgotten only after a delay: the VM may have arrived and stopped there,
// and the owner's report may be outdated.
func (vl *vmLocator) trackStay(vm *ledger.VM, migrating bool) {
	at := vl.likelyTarget[vm.ID]
	switch {
	case !migrating:
		delete(vl.likelyTarget, vm.ID)
		delete(vl.visitEnded, vm.ID)
		delete(vl.sentOnEpoch, vm.ID) // The target had only the definition that an earlier migration left.
	case at == "" || vl.lastInventory(at).Has(vm.ID) != haven.No:
		delete(vl.visitEnded, vm.ID)
	case vl.visitEnded[vm.ID].IsZero():
		vl.visitEnded[vm.ID] = vl.now
	case vl.now.Sub(vl.visitEnded[vm.ID]) > vl.cfg.AbsenceAge:
		delete(vl.likelyTarget, vm.ID)
	}
}

// reachedCluster reports whether a VM that left its owner was seen on another host of the cluster,
// by this master or in the last heartbeat of a host that died. A VM is visible on its target for as
// long as its memory takes to copy, so one that was never seen has left the cluster.
func (vl *vmLocator) reachedCluster(s *ledger.State, vm *ledger.VM) bool {
	if at := vl.likelyTarget[vm.ID]; at != "" && at != vm.Owner { // It may date from the VM's arrival on its owner.
		return true
	}
	// A master that has just been elected did not see where the VM was before.
	since := later(vl.inventories.lastAtOwner(vm.ID), vl.firstStep.Add(-newMasterLookback))
	return slices.ContainsFunc(vl.hostIDs, func(id haven.HostID) bool {
		k := vl.known(s.Hosts[id])
		return id != vm.Owner && k.HadVM(k.ListingBoot(), vm.ID, since).Is == haven.Yes
	})
}

// adopt makes the only host that has a VM its owner. since is the word "now" or "already", for the notice.
//
// It holds the VM instead if that host has only a paused copy from a migration whose source died, or a copy that
// may date from before a storage cut. The memory of such a copy may be older than the disks, and would corrupt
// them if the copy were resumed (P1). An operator must decide.
func (vl *vmLocator) adopt(s *ledger.State, vm *ledger.VM, answers presence, since string) {
	to := answers.present[0]
	if h := s.Hosts[to]; to != vm.Owner && h.MayHaveForgottenCopies() {
		vl.holdVM(vm, haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: fmt.Sprintf(
			"host %s is cut off from its storage, and its copy of the VM may be stale; %s", to, removeCopyAdvice(h, vm))})
		vl.wake(time.Second)
		return
	}
	if info, _ := vl.inventories.lastAnswer(to).Find(vm.ID); leftByMigration(s, vm, to, info) {
		// libvirt removes most such copies itself, once it notices the failure.
		if vl.pausedSince[vm.ID].IsZero() {
			vl.pausedSince[vm.ID] = vl.now
		}
		if left := vl.cfg.UnknownAfter - vl.now.Sub(vl.pausedSince[vm.ID]); left > 0 {
			vl.wake(min(left, time.Second))
			return
		}
		vl.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("a migration left a paused copy on %s. Run 'virsh destroy' there to have the VM restarted, or 'virsh resume' only if the migration had completed", to)})
		vl.wake(time.Second)
		return
	}
	delete(vl.pausedSince, vm.ID)
	move := ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: to, Boot: s.Hosts[to].Boot, Absent: answers.absent, Dark: answers.dark, Live: vl.arrivedLive(vm, to)}
	if move.Live && !vm.InOutage() { // The time would also end an outage, and the VM may have run there for long.
		move.At = vl.now
	}
	text := fmt.Sprintf("%s is %s running on %s", vm.Name, since, to)
	if !move.Live && hasOtherDisks(vm, vl.inventories.lastAnswer(to)) {
		move.OtherDisks = true
		text += fmt.Sprintf(", with other disks than it had on %s", vm.LastHost)
	}
	vl.propose(move)
	vl.notice(Notice{Kind: "vm-moved", Host: to, VM: vm.ID, Text: text + ledger.ExplainDark(answers.dark)})
}

// leftByMigration reports whether a host has only the paused copy of an unfinished migration. After one of Haven's
// own migrations, libvirt shows the target's copy as paused by a user. If a restore of the ledger interrupted such
// a migration, only the migration's record tells the two cases apart.
func leftByMigration(s *ledger.State, vm *ledger.VM, host haven.HostID, info haven.VMInfo) bool {
	if m := vm.Migration; m != nil && info.StateClass() == haven.ClassPaused {
		return m.Result == ledger.MoveLost && m.From == vm.Owner && m.To == host && s.IsLiveBoot(host, m.ToBoot)
	}
	return info.State != haven.VMRunning && info.StateClass() == haven.ClassMoving
}

// followManualStart looks for a VM that was started by hand. From then on it is protected on that host.
func (vl *vmLocator) followManualStart(s *ledger.State, vm *ledger.VM) {
	at := vl.copies[vm.ID]
	if len(at) != 1 {
		return
	}
	if info, _ := vl.in.Hosts[at[0]].LastInventory().Find(vm.ID); info.State != haven.VMRunning {
		return // a copy that a migration left, for example
	}
	answers := vl.inventories.skipAgentlessHosts(s, vm, vl.inventories.presenceOf(s, vm), at[0])
	if answers.complete() && slices.Equal(answers.present, at) {
		vl.adopt(s, vm, answers, "already")
	}
}

// giveUpOutside gives up a VM that may run where Haven cannot see it. Nobody starts it until an
// operator asks (P1). Both commands go into one log entry, so no master ever sees only the first.
func (vl *vmLocator) giveUpOutside(vm *ledger.VM, why string) {
	vl.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, By: ledger.FreedByStop, At: vl.now, Detail: why})
	vl.propose(ledger.GiveUpVM{VM: vm.ID, Epoch: vm.Epoch, Why: why, At: vl.now, Restored: true})
}

// giveUpIfOutside gives up a VM whose host has died, if a migration by hand may have taken it out of the
// cluster (P1). That migration began on the dead host, or on the target of one of Haven's own migrations.
func (vl *vmLocator) giveUpIfOutside(s *ledger.State, vm *ledger.VM) bool {
	by := vm.Freed.By
	unreported := by == ledger.FreedByProof || by == ledger.FreedByReboot || by == ledger.FreedByHostShutdown
	operatorRetried := vm.AttemptsResetEpoch >= vm.Epoch
	var why string
	switch {
	case !unreported, operatorRetried:
		return false
	case vl.sentOnByTarget(s, vm):
		why = whySentOn(vm)
	case vm.Migrating && !vl.reachedCluster(s, vm):
		why = whyMayRunOutside(vm, fmt.Sprintf("it was being migrated away from %s when that host failed, and was seen on no other host of the cluster", vm.Owner))
	default:
		return false
	}
	vl.propose(ledger.GiveUpVM{VM: vm.ID, Epoch: vm.Epoch, Why: why, At: vl.now, Restored: true})
	return true
}

// whyMayRunOutside explains why a VM that left its owner is given up. left says how it did, unless the ledger knows
// where it arrived.
func whyMayRunOutside(vm *ledger.VM, left string) string {
	if vm.Revision.Arrived {
		left = fmt.Sprintf("it was migrated from %s to %s, and no host of the cluster runs it now", vm.Owner, vm.Revision.Seen.Host)
	}
	return left + "; it may run outside"
}
