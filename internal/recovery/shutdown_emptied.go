package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// A host that has stopped its guests in a shutdown is not fenced, however long it stays away: it may be updating its
// firmware. Its helper's last heartbeat is its report that the VMs are gone (P1). That is no proof about the host, so
// its locks are not released, and it may return in any boot.

// writesCountFor bounds how long a write to a VM's disks holds its restart, if the observer has fallen silent since.
const writesCountFor = 2 * time.Minute

// needsNoProof reports whether a stranded VM can restart elsewhere while its host keeps its power. One of Haven's
// own migrations ends only with its source's report or a proof.
func needsNoProof(s *ledger.State, vm *ledger.VM, owner *knowledge.Host) bool {
	if s.Level < ledger.LastHeartbeatLevel || vm.Phase != ledger.PhaseOwned || vm.OpenMigration() != nil {
		return false
	}
	return owner.StoppedGuests(vm.OwnerBoot)
}

// freedByShutdownOf reports whether the last heartbeat of a host's present boot has freed a VM. That host was the source
// of the VM's migration, if it has one, and not its target.
func freedByShutdownOf(vm *ledger.VM, h *ledger.Host) bool {
	freed := vm.Freed
	return freed != nil && freed.By == ledger.FreedByHostShutdown && freed.Host == h.ID && freed.Boot == h.Boot
}

// whyMayRunAgain returns a sign that somebody has started VMs on a host that stopped its guests, or "". The host may
// have booted again without its agent and its helper, so that no heartbeat shows it.
func whyMayRunAgain(k *knowledge.Host) string {
	if _, written := k.SignOfLife(k.At.Add(-writesCountFor), haven.EvidenceDisk); written {
		return "the disks of its VMs still change"
	}
	helperRuns := k.ListingBoot() == k.Ledger.Boot
	if !k.Ledger.EnforcesStartGuard() && !helperRuns && !k.Inactive() {
		return "it may be up, and its start guard is not enforced"
	}
	return ""
}

// freeIfEnded frees a stranded VM that is due to restart elsewhere, if its host's last heartbeat shows that it has
// ended. It reports whether it did.
func (sh *shutdownHandler) freeIfEnded(s *ledger.State, vm *ledger.VM) bool {
	h := s.Hosts[vm.Owner]
	k := sh.known(h)
	switch {
	case h.ConfirmedOff() || sh.in.Hosts[h.ID].Off: // The proof frees it; see recordShutOff.
		return false
	case !sh.restartsElsewhere(s, vm) || !needsNoProof(s, vm, k):
		return false
	case !vm.Migrating && k.MayHaveSentAway(vm.ID, sh.inventories.phaseSince(vm.ID)): // The ledger is about to record a migration.
		return false
	case k.HadVMSinceReport(vm.ID).Is != haven.No || whyMayRunAgain(k) != "":
		return false
	}
	sh.propose(ledger.FreeVM{
		VM: vm.ID, Epoch: vm.Epoch, Host: h.ID, Boot: vm.OwnerBoot, By: ledger.FreedByHostShutdown, At: sh.now,
		Detail: "the last heartbeat of its host lists no VM",
	})
	sh.notice(Notice{
		Kind: "vm-released", Host: h.ID, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch),
		Text: fmt.Sprintf("%s restarts on another host: %s stopped it in its shutdown, and has not returned", vm.Name, h.ID),
	})
	sh.wake(time.Millisecond)
	return true
}
