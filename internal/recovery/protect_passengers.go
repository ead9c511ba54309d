package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// keepTrackedFor is how long the record of a tracked VM (see stepTracked) is kept after its migration, while all
// hosts report. In that time, the VM's new host learns that it must restore the VM's autostart, the other hosts
// learn that they must not (P1), and a CLI command that waits for the migration sees the result.
const keepTrackedFor = 15 * time.Second

// WhyNotTrackable returns why an unprotected VM cannot be tracked, or "". Haven tracks it
// in order to migrate it for planned work.
func WhyNotTrackable(info haven.VMInfo) string {
	switch {
	case info.Manager != "":
		return "it belongs to " + info.Manager.Title() + ": migrate it there"
	case !info.Persistent:
		return "it is transient: a migration would make it persistent, and a shutdown would remove it"
	case info.State != haven.VMRunning:
		return "it is not protected, and " + string(info.State)
	}
	return ""
}

// drainsUnprotected reports whether a host's maintenance applies to unprotected VMs too.
func drainsUnprotected(h *ledger.Host) bool {
	return h != nil && h.Maintenance != nil && h.Maintenance.IncludesUnprotected
}

// shouldRecord reports whether to add a VM to the ledger, and whether it is only tracked rather than protected.
func (pr *protector) shouldRecord(s *ledger.State, host haven.HostID, info haven.VMInfo) (yes, trackOnly bool) {
	if WhyUnprotected(s, pr.cfg.ProtectAll, info) == UnprotectedUnread {
		return true, false
	}
	toLeave := drainsUnprotected(s.Hosts[host]) || pr.leavesFailingHost(s, host, info.ID)
	return toLeave && WhyNotTrackable(info) == "", true
}

// stepTracked advances the tracked VMs: unprotected VMs that are in State.VMs only for the duration of planned
// work, such as draining a host, or of an operator's start. The ledger marks them as Unprotected.
func (pr *protector) stepTracked(s *ledger.State) {
	rested, lingers := pr.idleSince, pr.nextReminder
	pr.idleSince, pr.nextReminder = map[haven.VMID]time.Time{}, map[haven.VMID]time.Time{}
	for _, id := range pr.vmIDs {
		vm := s.VMs[id]
		if !vm.Unprotected {
			continue
		}
		if vm.StartRequested { // The restarter has it.
			continue
		}
		if vm.Phase == ledger.PhaseFreed {
			pr.locateTracked(s, vm)
		}
		if !pr.hasPlannedWork(s, vm) && !pr.awaitsHistory(vm) && pr.ownerKnownToAll(s, vm) {
			pr.untrackIfIdle(s, vm, rested[id])
		} else if vm.Autostart && !hasWorkUnderWay(s, vm) {
			pr.remindAutostart(s, vm, lingers[id])
		}
	}
}

// hasWorkUnderWay reports whether a tracked VM is in a migration, a verification or the draining of its host.
func hasWorkUnderWay(s *ledger.State, vm *ledger.VM) bool {
	return vm.MigrationUnresolved() || vm.CurrentVerification().Open() || drainsUnprotected(s.Hosts[vm.Owner])
}

// awaitsGuest reports whether a tracked VM's guest is cut off, or has yet to show that it works after its move or start.
// Its host would stop reporting that if the VM were no longer tracked.
func (pr *protector) awaitsGuest(vm *ledger.VM) bool {
	if vm.AwaitsTraffic() || vm.CurrentCutOff() != nil {
		return true
	}
	_, isWatched := pr.in.Hosts[vm.Owner].GuestReport(vm.ID)
	return isWatched && mayChange(vm.CurrentVerification())
}

// awaitsHistory reports whether a tracked VM's new host is still restoring its snapshot metadata, which is deleted
// with the record.
func (pr *protector) awaitsHistory(vm *ledger.VM) bool {
	const patience = 5 * time.Minute
	unrestored := len(vm.SnapshotMetadata.Data) > 0 && vm.SnapshotMetadata.Holder == ""
	return unrestored && vm.Runs() && pr.now.Sub(pr.inventories.phaseSince(vm.ID)) < patience
}

// If a tracked VM's autostart stays disabled, that is reported after remindAutostartAfter, and then every remindAutostartEvery.
const (
	remindAutostartAfter = 10 * time.Minute
	remindAutostartEvery = 24 * time.Hour
)

// remindAutostart raises an alarm for a tracked VM whose record cannot be removed. A timeout must not remove it,
// because another host may still have the VM's definition (P1).
func (pr *protector) remindAutostart(s *ledger.State, vm *ledger.VM, due time.Time) {
	if due.IsZero() {
		due = pr.now.Add(remindAutostartAfter)
	}
	pr.nextReminder[vm.ID] = due
	if pr.now.Before(due) {
		return
	}
	pr.nextReminder[vm.ID] = pr.now.Add(remindAutostartEvery)
	pr.notice(Notice{
		Kind: "vm-autostart-waits", Alarm: true, Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch),
		Text: fmt.Sprintf("%s is not protected, and its autostart is still off after planned work: it waits %s", vm.Name, pr.whyRecordStays(s, vm)),
	})
}

// whyRecordStays describes what the removal of a tracked VM's record waits for, if the VM is not migrating.
func (pr *protector) whyRecordStays(s *ledger.State, vm *ledger.VM) string {
	switch planned := pr.hasPlannedWork(s, vm); {
	case planned && vm.MoveRequest != nil:
		return "for the migration that an operator asked for"
	case planned && pr.leavesFailingHost(s, vm.Owner, vm.ID):
		return "to leave its failing host"
	case planned && pr.awaitsGuest(vm):
		return "for its guest to work"
	case planned && vm.ReturnTo != nil:
		return "to go back to " + string(vm.ReturnTo.Host)
	case vm.Runs() && vm.Migration != nil && vm.Migration.From != vm.Owner:
		if _, listed := pr.in.Hosts[vm.Migration.From].LastInventory().Find(vm.ID); listed {
			return fmt.Sprintf("for %s to set its old definition aside; see the log there", vm.Migration.From)
		}
	}
	return "for all hosts to report, and none but its own to have it"
}

// locateTracked locates a tracked VM that has lost its owner. Such a VM gets no start order, so the target's
// report must end its migration.
func (pr *protector) locateTracked(s *ledger.State, vm *ledger.VM) {
	if vm.OpenMigration() == nil {
		pr.locations.followManualStart(s, vm)
	} else if !pr.migrations.checkTarget(s, vm) {
		pr.migrations.lostWithSource(s, vm)
	}
}

// neverArrived reports whether a host's definition of a tracked VM is left over from a migration that failed
// because its source died, and the source is running again. For a protected VM, the restart would mark that
// definition as stale, but a tracked VM is not restarted.
func neverArrived(s *ledger.State, vm *ledger.VM, host haven.HostID) bool {
	if !vm.Unprotected || vm.StartRequested || vm.Phase != ledger.PhaseFreed || vm.Owner == host {
		return false
	}
	last, source := vm.Migration, s.Hosts[vm.Owner]
	lostOnTheWay := last != nil && last.Result == ledger.MoveLost && last.To == host
	return lostOnTheWay && source != nil && s.IsLiveBoot(source.ID, source.Boot)
}

// hasPlannedWork reports whether planned work still involves a tracked VM. A VM that is shut down stays tracked
// for the whole maintenance, because a host that reboots while it restores an autostart setting loses it.
func (pr *protector) hasPlannedWork(s *ledger.State, vm *ledger.VM) bool {
	switch {
	case vm.MigrationUnresolved(), drainsUnprotected(s.Hosts[vm.Owner]):
		return true
	case !vm.Runs(): // The remaining work is live migration.
		return false
	case vm.MoveRequest != nil, pr.awaitsGuest(vm), pr.leavesFailingHost(s, vm.Owner, vm.ID):
		return true
	case vm.ReturnTo != nil: // It is to return, unless Haven has given that up.
		back := ledger.MigrationRequest{Cause: ledger.MoveBack, Since: vm.ReturnTo.At}
		return !pr.migrations.attemptsExhausted(vm, back) && !pr.migrations.waitedForFix(vm, back)
	}
	return false
}

// ownerKnownToAll reports whether every host can learn who owns a tracked VM, and the host that the VM left has
// set its definition aside. A host that has shut down is not waited for, because it restores no autostart in its
// next boot.
func (pr *protector) ownerKnownToAll(s *ledger.State, vm *ledger.VM) bool {
	if h := s.Hosts[vm.Owner]; h == nil || !s.IsLiveBoot(h.ID, h.Boot) || pr.in.Hosts[h.ID].Leave != haven.LeaveNone {
		return false
	}
	return !slices.ContainsFunc(s.HostsThatMayHaveVMs(), func(id haven.HostID) bool {
		view := pr.in.Hosts[id]
		inv := view.CurrentInventory()
		if !inv.Complete {
			return id == vm.Owner || view.Verdict != haven.VerdictShutdown
		}
		_, listed := inv.Find(vm.ID)
		stale := listed && leftDefinitionOn(s, vm, id)
		return id != vm.Owner && (stale || inv.Has(vm.ID) != haven.No)
	})
}

// leftDefinitionOn reports whether a host's definition of a VM, if it has one, is left over from the VM's last move.
func leftDefinitionOn(s *ledger.State, vm *ledger.VM, host haven.HostID) bool {
	if !vm.Runs() && !vm.Relocated() {
		return false
	}
	return vm.Migration != nil && vm.Migration.From == host && s.IsLeftoverDefinition(vm, host)
}

// untrackIfIdle removes a tracked VM's record once nothing has needed it for keepTrackedFor.
func (pr *protector) untrackIfIdle(s *ledger.State, vm *ledger.VM, since time.Time) {
	if since.IsZero() {
		since = pr.now
	}
	pr.idleSince[vm.ID] = since
	if pr.now.Sub(since) >= keepTrackedFor {
		pr.propose(ledger.UnprotectVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: s.Hosts[vm.Owner].Boot})
	}
}

// selectedForProtection reports whether a tracked VM has been selected for protection.
func (pr *protector) selectedForProtection(s *ledger.State, vm *ledger.VM, info haven.VMInfo) bool {
	return vm.Unprotected && WhyUnprotected(s, pr.cfg.ProtectAll, info) == UnprotectedUnread
}
