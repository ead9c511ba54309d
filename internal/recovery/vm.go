package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// stepVM advances one VM, unless it waits for a host.
func (m *Machine) stepVM(s *ledger.State, vm *ledger.VM) {
	if vm.Phase == ledger.PhaseOwned && vm.Moving() != nil {
		m.migrations.follow(s, vm) // The two ends report at different times, so both may seem to have it.
		return
	}
	if m.locations.runsTwice(s, vm) {
		return
	}
	switch vm.Phase {
	case ledger.PhaseOwned:
		m.monitor.step(s, vm)
	case ledger.PhaseOrdered:
		m.restarts.followOrder(s, vm)
	case ledger.PhaseFreed: // The restarter handles all of them together.
	}
}

// step compares the owner's report of a VM with the ledger.
func (mon *vmMonitor) step(s *ledger.State, vm *ledger.VM) {
	if !s.Boots(vm.Owner, vm.OwnerBoot) {
		mon.locations.followManualStart(s, vm) // It was stopped before its host died, and somebody started it elsewhere.
		if h := s.Hosts[vm.Owner]; h != nil && h.Boot == vm.OwnerBoot && !h.ProvedDead() {
			mon.shutdowns.holdAway(s, vm)
		}
		return
	}
	view := mon.in.Hosts[vm.Owner]
	if !view.Connected {
		mon.locations.trackRunElsewhere(vm)
		mon.shutdowns.holdLeftBehind(s, vm)
		return
	}
	if mon.locations.departed(vm) {
		return // That is newer than its last report.
	}
	if vm.Migrating && stateUnknown(view.Inventory, vm.ID) {
		mon.locations.trackRunElsewhere(vm)
	}
	info, listed := view.Inventory.Find(vm.ID)
	present := view.Inventory.Has(vm.ID)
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
		migrating := info.Standing() == haven.StandingMoving || info.Standing() == haven.StandingUnknown && vm.Migrating
		mon.locations.trackStay(vm, migrating)
		if vm.Desired != ledger.DesiredRunning || vm.Migrating != migrating {
			mon.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: ledger.DesiredRunning, Migrating: migrating})
		} else if vm.Hold.Reason != haven.HoldRunsTwice && !mon.responses.stopping(s, vm) {
			mon.remedies.step(s, vm, info) // what held it before is over
		}
	case present == haven.No && (vm.Desired == ledger.DesiredRunning || mon.locations.elsewhere(vm) != ""):
		mon.checkVanished(s, vm, view)
	case present == haven.No && !listed:
		mon.checkUndefined(s, vm)
	case present == haven.No && endsWithStop(vm.Hold):
		mon.holdVM(vm, haven.Hold{}) // It is stopped, and where it ran for a while it does so no more.
	}
}

// endsWithStop says whether a hold is about a process of the VM, of which a stopped one has none.
func endsWithStop(h haven.Hold) bool {
	return slices.Contains([]string{haven.HoldMigrating, haven.HoldPaused, haven.HoldIOError, haven.HoldGuestHung}, h.Reason)
}

// checkUndefined forgets a stopped VM that no host lists any more. Its owner must have listed it
// earlier in this boot: a host whose disk was replaced has lost the definition, and the ledger has
// the last copy.
func (mon *vmMonitor) checkUndefined(s *ledger.State, vm *ledger.VM) {
	if mon.listedInBoot[vm.ID] != vm.OwnerBoot || definedElsewhere(s, vm, mon.latest) {
		return
	}
	inv, ok := mon.inventories.query(vm.Owner, mon.inventories.phaseSince(vm.ID))
	if !ok || inv.Boot != vm.OwnerBoot || inv.Has(vm.ID) != haven.No {
		return
	}
	if _, listed := inv.Find(vm.ID); !listed && mon.locations.nowhere(s, vm) {
		mon.forgetVM(vm)
	}
}

// latest returns the inventory in a host's last report.
func (sc *stepContext) latest(host haven.HostID) haven.Inventory { return sc.in.Hosts[host].Inventory }

// forgetVM ends the protection of a VM that its user undefined.
func (mon *vmMonitor) forgetVM(vm *ledger.VM) {
	mon.propose(ledger.ForgetVM{VM: vm.ID, Epoch: vm.Epoch})
	text := vm.Name + " was undefined by its user"
	if !vm.Passenger {
		text += " and is not protected any more"
	}
	mon.notice(Notice{Kind: "vm-undefined", Host: vm.Owner, VM: vm.ID, About: fmt.Sprint(vm.Epoch), Text: text})
}

// checkVanished handles a VM that its owner may no longer have. A report can be outdated, so only
// the answer to a new query counts.
func (mon *vmMonitor) checkVanished(s *ledger.State, vm *ledger.VM, view HostView) {
	since := later(mon.inventories.phaseSince(vm.ID), mon.inventories.lastAtOwner(vm.ID)) // an answer of before says only what was known
	inv, ok := mon.inventories.query(vm.Owner, since)
	if !ok || inv.Boot != vm.OwnerBoot || inv.Has(vm.ID) != haven.No {
		return
	}
	info, listed := inv.Find(vm.ID)
	if info.Standing() == haven.StandingMoved && !vm.Migrating && vm.Desired == ledger.DesiredRunning {
		// It was too quick to be seen moving. Should its host die now, that must be known.
		mon.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: vm.Desired, Migrating: true})
	}
	if vm.Migrating && info.Standing() != haven.StandingStopped || info.Standing() == haven.StandingMoved || mon.locations.elsewhere(vm) != "" || mon.locations.hasStaleCopy(vm) {
		mon.locations.followMove(s, vm)
		return
	}
	switch {
	case mon.shutdowns.goingDown(s, vm, view): // see shutDownAll
	case view.Leave == haven.LeaveShutdown:
		// The host takes its VMs down with it. Their users did not stop them.
	case !listed && !mon.locations.nowhere(s, vm):
	case !listed && mon.unseenSinceRestore(s, vm):
		mon.locations.giveUpOutside(vm, "after the restore of the ledger no host has it, or knows it")
	case !listed && mon.definedInEpoch[vm.ID] != vm.Epoch && definedElsewhere(s, vm, mon.latest):
		// It arrived without its definition a moment ago, so nobody undefined it.
		mon.freeGone(vm, "it ended on a host that had no definition of it yet")
	case !listed:
		mon.forgetVM(vm)
	case info.Standing() == haven.StandingStopped && !mon.responses.wasReleased(s, vm, view):
		mon.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: ledger.DesiredStopped})
		mon.notice(Notice{Kind: "vm-stopped", Host: vm.Owner, VM: vm.ID, About: fmt.Sprint(vm.Epoch), Text: vm.Name + " was stopped by its user (" + info.Reason + ")"})
	case view.Hung != "":
		// That its process is gone proves nothing on storage that hangs, whatever
		// the verdict is at this moment (P1).
		mon.holdVM(vm, mayWrite(view.Hung))
	case info.Standing() == haven.StandingStopped:
		// The process is gone by its host's own word; while the storage is lost the
		// answer to a stop is waited for.
		if view.Verdict == haven.VerdictStorageLost {
			mon.holdVM(vm, unproved("its host's storage is lost"))
			return
		}
		by := ledger.FreedByStop
		if r, treated := vm.Treated(); treated && r.Do == ledger.TreatStop {
			by = ledger.FreedByRemedy
		}
		mon.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, By: by, At: mon.now, Detail: "it was stopped by a response on its host"})
		mon.notice(Notice{Kind: "vm-released", Host: vm.Owner, VM: vm.ID, About: fmt.Sprint(vm.Epoch), Text: vm.Name + " was stopped by a response on its host, as configured"})
		mon.wake(time.Millisecond)
	default:
		mon.freeGone(vm, info.Reason)
	}
}

// freeGone frees a VM that ended by itself.
func (mon *vmMonitor) freeGone(vm *ledger.VM, why string) {
	mon.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, At: mon.now, Detail: why})
	mon.notice(Notice{Kind: "vm-ended", Alarm: true, Host: vm.Owner, VM: vm.ID, About: fmt.Sprint(vm.Epoch), Text: vm.Name + " ended by itself (" + why + ")"})
	mon.wake(time.Millisecond)
}

// giveUpOutside gives up a VM that may run where Haven cannot see it. Nobody starts it until an
// operator asks (P1). Both commands go into one log entry, so no master ever sees only the first.
func (vl *vmLocator) giveUpOutside(vm *ledger.VM, why string) {
	vl.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, By: ledger.FreedByStop, At: vl.now, Detail: why})
	vl.propose(ledger.GiveUpVM{VM: vm.ID, Epoch: vm.Epoch, Why: why, At: vl.now, Restored: true})
}

// unseenSinceRestore reports whether no host has had a VM since the ledger was restored. It may
// have moved after the backup to a host that is dead now, so its absence from the old host does not
// mean that its user undefined it.
func (mon *vmMonitor) unseenSinceRestore(s *ledger.State, vm *ledger.VM) bool {
	return fromRestore(s, vm) && mon.inventories.lastAtOwner(vm.ID).IsZero()
}

// mayWrite is the hold of a VM that ended on a host with a store that hangs.
func mayWrite(store string) haven.Hold {
	return haven.Hold{Reason: haven.HoldStoppedRunning, Detail: fmt.Sprintf(
		"its process is gone from its host, but store %s hangs there: a write of it may still be under way; it goes on when the store answers again; when the host is off, say so: haven fence confirm", store)}
}

// nowhere reports whether every host confirms that it does not have a VM that its owner no longer
// lists. A migration may have taken the definition along.
func (vl *vmLocator) nowhere(s *ledger.State, vm *ledger.VM) bool {
	said := vl.inventories.presenceOf(s, vm)
	if len(said.present) > 0 {
		vl.followMove(s, vm)
	}
	return said.complete() && len(said.present) == 0
}

// elsewhere returns a host other than the owner that reports the VM as running.
func (vl *vmLocator) elsewhere(vm *ledger.VM) haven.HostID {
	if len(vl.copies[vm.ID]) == 0 && !vl.anyMigrating {
		return "" // All that run are among the copies, but for those that migrate.
	}
	for _, host := range vl.hostIDs {
		view := vl.in.Hosts[host]
		if host == vm.Owner && vm.Phase != ledger.PhaseFreed {
			continue
		}
		if info, ok := view.Inventory.Find(vm.ID); ok && view.Connected && info.State == haven.VMRunning {
			return host
		}
	}
	return ""
}

// followMove follows a VM to the host that runs it now, once every other host confirms that it does
// not have it. A VM that no host has is freed.
func (vl *vmLocator) followMove(s *ledger.State, vm *ledger.VM) {
	said := vl.inventories.presenceOf(s, vm)
	if !said.complete() {
		if len(said.silent) > 0 {
			vl.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: "it was on the move; no word from " + someOf(said.silent)})
		}
		return
	}
	switch len(said.present) {
	case 0:
		if vm.Desired != ledger.DesiredRunning {
			return
		}
		if hung := vl.in.Hosts[vm.Owner].Hung; hung != "" {
			vl.holdVM(vm, mayWrite(hung))
			return
		}
		// Who ends a rest by hand may as well have ended the VM, or taken it out of the cluster (P1).
		own, _ := vl.inventories.lastAnswer(vm.Owner).Find(vm.ID)
		if !vl.reachedCluster(vm) || vl.hasStaleCopy(vm) && own.Standing() == haven.StandingStopped {
			seen := "was seen on no host of the cluster since"
			if vl.hasStaleCopy(vm) {
				seen = "no host of the cluster has it now"
			}
			vl.giveUpOutside(vm, fmt.Sprintf("it was migrated away from %s, and %s; it may run outside", vm.Owner, seen))
			return
		}
		vl.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, At: vl.now, Detail: "lost in migration: no host has it"})
		vl.wake(time.Millisecond)
	case 1:
		vl.adopt(s, vm, said, "now")
	}
}

// trackStay forgets a VM's migration target when the VM did not go there after all. It waits first,
// because the target may only have been the first to report the VM's end.
func (vl *vmLocator) trackStay(vm *ledger.VM, migrating bool) {
	at := vl.visiting[vm.ID]
	switch {
	case !migrating:
		delete(vl.visiting, vm.ID)
		delete(vl.visitEnded, vm.ID)
	case at == "" || vl.latest(at).Has(vm.ID) != haven.No:
		delete(vl.visitEnded, vm.ID)
	case vl.visitEnded[vm.ID].IsZero():
		vl.visitEnded[vm.ID] = vl.now
	case vl.now.Sub(vl.visitEnded[vm.ID]) > vl.cfg.AbsenceAge:
		delete(vl.visiting, vm.ID)
	}
}

// reachedCluster reports whether a VM that left its owner was seen on another host of the cluster,
// by this master or in the last heartbeat of a host that died. A VM is visible on its target for as
// long as its memory takes to copy, so one that was never seen has left the cluster.
func (vl *vmLocator) reachedCluster(vm *ledger.VM) bool {
	if vl.visiting[vm.ID] != "" {
		return true
	}
	// A master that has just been elected did not see where the VM was before.
	since := later(vl.inventories.lastAtOwner(vm.ID), vl.firstStep.Add(-newMasterLookback))
	return slices.ContainsFunc(vl.hostIDs, func(id haven.HostID) bool {
		b := vl.in.Hosts[id].Beat
		return id != vm.Owner && b.Since.After(since) && slices.Contains(b.VMs, vm.ID)
	})
}

// newMasterLookback is the age of the oldest heartbeats in which a new master looks for a VM.
const newMasterLookback = time.Minute

// adopt gives a VM to the one host that has it, unless that host has only the paused copy left by a
// migration whose source died. Such a copy may be older than the disks, and would corrupt them if
// it were resumed (P1). An operator must decide.
func (vl *vmLocator) adopt(s *ledger.State, vm *ledger.VM, said presence, since string) {
	to := said.present[0]
	if info, _ := vl.inventories.lastAnswer(to).Find(vm.ID); info.State != haven.VMRunning && info.Standing() == haven.StandingMoving {
		// The VM manager ends most of them by itself, when it notices.
		if vl.pausedSince[vm.ID].IsZero() {
			vl.pausedSince[vm.ID] = vl.now
		}
		if left := vl.cfg.UnknownAfter - vl.now.Sub(vl.pausedSince[vm.ID]); left > 0 {
			vl.wake(min(left, time.Second))
			return
		}
		vl.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("%s has a copy of it, paused, which a migration left; 'virsh destroy' there has it started anew, 'virsh resume' has the copy go on: only when it had arrived whole", to)})
		vl.wake(time.Second)
		return
	}
	delete(vl.pausedSince, vm.ID)
	vl.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: to, Boot: s.Hosts[to].Boot, Absent: said.absent})
	vl.notice(Notice{Kind: "vm-moved", Host: to, VM: vm.ID, Text: fmt.Sprintf("%s runs on %s %s", vm.Name, to, since)})
}

// presence is what the hosts that may have a VM report about it.
type presence struct {
	absent  []ledger.Absence
	present []haven.HostID
	// pending hosts may still answer. silent hosts do not answer, or do not know.
	pending, silent []haven.HostID
	// vmSpecific is set if an answer is missing for this VM that may not be missing for others.
	vmSpecific bool
}

// complete reports whether every host has answered.
func (w presence) complete() bool { return len(w.pending)+len(w.silent) == 0 }

// presenceOf collects what every host that may have a VM reports about it, queried after the VM
// entered its current phase. A host that does not answer counts as not having it only by a complete
// heartbeat that is newer than that (P1).
func (ic *inventoryCache) presenceOf(s *ledger.State, vm *ledger.VM) presence {
	var said presence
	since := later(ic.phases[vm.ID].since, ic.atOwner[vm.ID])
	for _, host := range ic.hostIDs {
		if vms, known := ic.unregisteredVMs(s, host); !known || slices.Contains(vms, vm.ID) {
			said.silent, said.vmSpecific = append(said.silent, host), true
		}
	}
	for _, host := range ic.surveyHosts(s).hosts {
		boot, view := s.Hosts[host].Boot, ic.in.Hosts[host]
		via, has, answered := "inventory", haven.Unknown, false
		if view.Connected {
			var inv haven.Inventory
			if inv, answered = ic.query(host, since); answered && inv.Boot == boot {
				via, has = inventoryHas(inv, vm)
				said.vmSpecific = said.vmSpecific || has == haven.Unknown && (inv.Complete || inv.Dormant)
			}
		} else if heartbeatOmits(view.Beat, vm.ID, boot, since) && !vm.OnTheMove() {
			if via, has = "beat", haven.No; startForgotten(s, vm, view.Beat) {
				has, said.vmSpecific = haven.Unknown, true
			}
		} else if slices.Contains(view.Beat.VMs, vm.ID) {
			said.vmSpecific = true
		} else if shutDownCleanly(view, boot) && !vm.OnTheMove() {
			via, has = "farewell", haven.No
		}
		// A host that answered a moment ago may answer again in a moment.
		patience := ic.now.Add(-2 * ic.cfg.AbsenceAge)
		waiting := !answered && (since.After(patience) || ic.replies[host].queriedAt.After(patience) || ic.healthySince[host].After(patience))
		switch {
		case has == haven.No:
			said.absent = append(said.absent, ledger.Absence{Host: host, Boot: boot, Via: via})
		case has == haven.Yes:
			said.present = append(said.present, host)
		case waiting:
			said.pending = append(said.pending, host)
		default:
			said.silent = append(said.silent, host)
			if !view.Connected && reportsByHeartbeat(view.Verdict) {
				ic.handOver(s)
			}
		}
	}
	return said
}

// inventoryHas reports whether a host has a VM. A host whose libvirt is not running can still rule
// out a VM of which it has no files, because nothing would start it there. Only libvirt can confirm
// that a VM is gone from its owner, or from where a migration left it (P1).
func inventoryHas(inv haven.Inventory, vm *ledger.VM) (via string, has haven.Tri) {
	has = inv.Has(vm.ID)
	if has == haven.Unknown && inv.Dormant && !slices.Contains(inv.Known, vm.ID) && inv.Host != vm.Owner && !vm.OnTheMove() {
		return "files", haven.No
	}
	return "inventory", has
}

// reportsByHeartbeat reports whether a host that sends no reports is alive or shut down, so that
// its heartbeats list its VMs for any master that can read them. If the host may be dead, a change
// of master would only restart the timers.
func reportsByHeartbeat(v haven.Verdict) bool {
	switch v {
	case haven.VerdictHealthy, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictShutdown:
		return true
	case haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictDead, haven.VerdictUnreachable,
		haven.VerdictStorageLost, haven.VerdictStopped:
	}
	return false
}

// helperGrace is how long a new master waits for the helpers of hosts that run without their
// agents. It must first see their heartbeats advance.
const helperGrace = 30 * time.Second

// unregisteredVMs returns the VMs of a host that has rebooted and runs without its agent. Somebody
// started them by hand, and the host's helper listed them (P1). They count as running until the
// host is proved off (P2). known is false while this master may not have read the list yet.
func (ic *inventoryCache) unregisteredVMs(s *ledger.State, host haven.HostID) (vms []haven.VMID, known bool) {
	h, view := s.Hosts[host], ic.in.Hosts[host]
	if !h.Over() || view.Connected {
		delete(ic.helperLists, host)
		return nil, true
	}
	if b := view.Beat; b.Complete && h.Unregistered(b.Boot) {
		ic.helperLists[host] = b
		return b.VMs, true
	}
	if slices.Contains(h.OffBoots, ic.helperLists[host].Boot) {
		ic.helperLists[host] = BeatList{}
	}
	_, known = ic.helperLists[host]
	if known || h.Proof == nil || h.Proof.Kind != haven.ProofReboot || ic.now.Sub(ic.firstStep) >= helperGrace {
		return ic.startedByHand(s, h), true
	}
	ic.handOver(s)
	ic.wake(time.Second)
	return nil, false
}

// startedByHand returns the VMs that a host last had in boots that never registered, from this
// master's memory and from heartbeats that may have stopped under an earlier master.
func (ic *inventoryCache) startedByHand(s *ledger.State, h *ledger.Host) []haven.VMID {
	vms, beats := ic.helperLists[h.ID].VMs, ic.in.Hosts[h.ID].Beat
	for _, boot := range OpenBoots(s, h, beats) {
		vms = slices.Concat(vms, beats.OtherBoots[boot])
	}
	return vms
}

// OpenBoots are the boots of a host that is over for the ledger which never registered, wrote
// beats, and are not proved off; sorted. There are none while the ledger
// could not record such a proof.
func OpenBoots(s *ledger.State, h *ledger.Host, beats BeatList) (open []haven.BootID) {
	for boot := range beats.OtherBoots {
		if s.Level >= ledger.OffBootsLevel && h.Over() && h.Unregistered(boot) && !slices.Contains(h.OffBoots, boot) {
			open = append(open, boot)
		}
	}
	slices.Sort(open)
	return open
}

// endOpenBoots records that a host that ran VMs without its agent is off (P7).
func (ih *incidentHandler) endOpenBoots(s *ledger.State, h *ledger.Host) {
	if !h.Over() || !ih.in.Hosts[h.ID].Off || len(ih.inventories.startedByHand(s, h)) == 0 {
		return
	}
	for _, boot := range OpenBoots(s, h, ih.in.Hosts[h.ID].Beat) {
		ih.propose(ledger.ProveOff{Unregistered: true, Proof: haven.Proof{
			Kind: haven.ProofPowerOff, Host: h.ID, Boot: boot, By: string(ih.in.Self), At: ih.now, Detail: "it had VMs without its agent, and is off",
		}})
	}
}

// shutDownCleanly reports whether a host shut down cleanly in a boot. It then has no VM that its
// final heartbeat does not list, and nobody needs to wait for its return.
func shutDownCleanly(view HostView, boot haven.BootID) bool {
	return view.Verdict == haven.VerdictShutdown && view.Beat.Farewell && view.Beat.Boot == boot
}

// startForgotten says whether a host may be about to start a VM by an order that was lost
// with the ledger before this one: its agent, which is silent now, had the VM in its list.
func startForgotten(s *ledger.State, vm *ledger.VM, b BeatList) bool {
	return fromRestore(s, vm) && slices.Contains(b.AgentHad, vm.ID)
}

// fromRestore reports whether the ledger's record of where a VM runs predates a restore.
func fromRestore(s *ledger.State, vm *ledger.VM) bool {
	return s.Generation > 1 && vm.Epoch == ledger.FirstEpoch(s.Generation)
}

func heartbeatOmits(b BeatList, id haven.VMID, boot haven.BootID, since time.Time) bool {
	if !b.Complete || b.Boot != boot || b.Since.IsZero() || !b.Since.After(since) {
		return false
	}
	return !slices.Contains(b.VMs, id)
}

// refreshHoldEvery is how outdated the detail of a VM's hold may get while its reason stays the
// same. Details change often, as hosts and free memory come and go.
const refreshHoldEvery = 5 * time.Minute

// holdVM records why a VM waits, once for each reason, and refreshes the detail now and then.
func (sc *stepContext) holdVM(vm *ledger.VM, hold haven.Hold) {
	if vm.Hold.Reason == hold.Reason {
		sc.refreshHold(vm, hold)
		return
	}
	delete(sc.holdRefreshed, vm.ID)
	if hold.Reason != "" {
		hold.Since = sc.now
		sc.notice(Notice{Kind: "vm-held", Alarm: hold.Reason != haven.HoldActionNone, VM: vm.ID, Host: vm.Owner, About: hold.Reason, Text: vm.Name + ": " + hold.Reason + ": " + hold.Detail})
	}
	sc.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
}

// refreshHold updates the detail of a hold whose reason is unchanged.
func (sc *stepContext) refreshHold(vm *ledger.VM, hold haven.Hold) {
	last, told := sc.holdRefreshed[vm.ID]
	if !told {
		sc.holdRefreshed[vm.ID] = sc.now
	}
	if !told || hold.Detail == vm.Hold.Detail || sc.now.Sub(last) < refreshHoldEvery {
		return
	}
	sc.holdRefreshed[vm.ID], hold.Since = sc.now, vm.Hold.Since
	sc.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
}
