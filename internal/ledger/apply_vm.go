package ledger

import (
	"cmp"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

func (c ReportedVM) checkReport(s *State) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	return checkDefinition(c.VM, c.Definition, c.Facts)
}

func (c ReportedVM) copyDefinitionTo(vm *VM) {
	vm.Name = c.Name
	vm.MemoryMiB, vm.VCPUs = c.MemoryMiB, c.VCPUs
	vm.Definition, vm.Facts = c.Definition, c.Facts
}

func (c ProtectVM) apply(s *State, _ Position) error {
	if err := c.checkReport(s); err != nil {
		return err
	}
	if c.Unprotected && !s.canTrackUnprotected() {
		return rejectReworded(oldUnprotectedLevel, "tracking unprotected VMs needs ledger level %d, but the cluster is at level %d; upgrade all hosts first", trackUnprotectedLevel, s.Level)
	}
	if s.Hosts[c.Host].HasStaleCopy(c.VM) {
		return reject("host %s has only a stale copy of VM %s", c.Host, c.VM)
	}
	vm := s.VMs[c.VM]
	if vm == nil {
		if len(s.VMs) >= MaxVMs {
			return reject("%d VMs are protected, the limit", MaxVMs)
		}
		s.noteName(c.VM, c.Name)
		epoch := s.MaxRemovedEpoch + 1
		s.VMs[c.VM] = &VM{
			ID: c.VM, Name: c.Name, MemoryMiB: c.MemoryMiB, VCPUs: c.VCPUs, Definition: c.Definition, Facts: c.Facts, Autostart: c.Autostart,
			Desired: DesiredRunning, Phase: PhaseOwned, Owner: c.Host, OwnerBoot: c.Boot, Epoch: epoch, Unprotected: c.Unprotected,
		}
		if c.Stopped {
			s.VMs[c.VM].Desired = DesiredStopped
		}
		s.takeOverRecorded(s.VMs[c.VM])
		s.beginCompleteRecord(s.VMs[c.VM], c.At)
		s.keepOverride(c.VM)
		s.recordFactsRead(s.VMs[c.VM])
		s.recordDefinitionFetched(s.VMs[c.VM])
		return nil
	}
	if vm.Phase != PhaseOwned || vm.Owner != c.Host || vm.OwnerBoot != c.Boot {
		return reject("VM %s is not owned by host %s in boot %s", c.VM, c.Host, c.Boot)
	}
	s.noteName(c.VM, c.Name)
	c.copyDefinitionTo(vm)
	if vm.Unprotected && !c.Unprotected {
		vm.Unprotected = false
		s.beginCompleteRecord(vm, c.At)
	}
	s.recordFactsRead(vm)
	s.recordDefinitionFetched(vm)
	if s.CanProtectAgain(vm) { // its host has handed autostart over to Haven
		vm.GaveUp, vm.Autostart = nil, c.Autostart
	}
	return nil
}

func (c ForgetVM) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil {
		return nil
	}
	if vm.Epoch != c.Epoch || vm.Phase != PhaseOwned {
		return reject("VM %s is at epoch %d and %s", c.VM, vm.Epoch, vm.Phase)
	}
	if err := vm.checkNotMigrating(); err != nil {
		return err
	}
	s.MaxRemovedEpoch = max(s.MaxRemovedEpoch, vm.Epoch)
	s.noteDeleted(vm)
	delete(s.VMs, c.VM)
	return nil
}

func (c ObserveVM) apply(s *State, _ Position) error {
	if c.Desired != DesiredRunning && c.Desired != DesiredStopped {
		return reject("VM %s: %q is no desired state", c.VM, c.Desired)
	}
	vm, err := s.ownedBy(c.VM, c.Epoch, c.Host, c.Boot)
	if err != nil {
		if vm, err := s.ownedBy(c.VM, c.Epoch+1, c.Host, c.Boot); err == nil && vm.Desired == c.Desired && vm.Migrating == c.Migrating {
			return nil // a repeated command: the start has already raised the epoch
		}
		return err
	}
	if err := vm.checkNotMigrating(); err != nil && c.Desired == DesiredStopped {
		return err
	}
	if vm.Desired == DesiredStopped && c.Desired == DesiredRunning {
		vm.Epoch++ // its user started it, and every start has a new epoch
		s.resetRevisionOnArrival(vm, vm.Facts.Source.StoredSHA)
		s.firmwareAtManualStart(vm, c.Host)
	}
	if vm.Desired == DesiredRunning && c.Desired == DesiredStopped {
		s.notePeak(vm.Owner)
		s.keepFirmware(vm, vm.Firmware, FirmwareStopped)
		vm.forgetFlows()
		vm.ShutdownAskedUntil = time.Time{}
	}
	vm.Desired, vm.Migrating = c.Desired, c.Migrating
	if c.Saved && s.Level >= stoppedLevel && !vm.Saved() {
		vm.Save = Save{Epoch: vm.Epoch, At: c.SavedAt}
	}
	return nil
}

// ownedBy returns the VM if the host owns it in its current boot and at the given epoch, and a
// rejection otherwise.
func (s *State) ownedBy(id haven.VMID, epoch haven.Epoch, host haven.HostID, boot haven.BootID) (*VM, error) {
	if err := s.checkCurrentBoot(host, boot); err != nil {
		return nil, err
	}
	vm := s.VMs[id]
	switch {
	case vm == nil:
		return nil, reject("VM %s is not protected", id)
	case vm.Phase != PhaseOwned || vm.Owner != host || vm.OwnerBoot != boot || vm.Epoch != epoch:
		return nil, reject("VM %s is %s at %s, epoch %d", id, vm.Phase, vm.Owner, vm.Epoch)
	}
	return vm, nil
}

func (c MoveVM) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case vm.Phase == PhaseOwned && vm.Owner == c.Host && vm.OwnerBoot == c.Boot && vm.Epoch == c.Epoch+1:
		return nil
	case s.Hosts[c.Host].HasStaleCopy(c.VM):
		return reject("host %s has only a stale copy of VM %s", c.Host, c.VM)
	case vm.Epoch != c.Epoch || vm.Phase == PhaseOrdered:
		return reject("VM %s is %s, epoch %d", c.VM, vm.Phase, vm.Epoch)
	}
	absent, err := s.addAbsencesForDarkHosts(vm, c.Host, c.Absent, c.Dark)
	if err != nil {
		return err
	}
	if vm.arrivesAtTarget(c) {
		err = s.checkAbsentFromSource(vm, c.Absent)
	} else if !s.StoppedAndClaimedBy(vm, c.Host) {
		err = s.checkAbsences(absent, Roll{}, c.Host)
	}
	if err != nil {
		return err
	}
	if (!vm.arrivesAtTarget(c) && !c.Live) || vm.RestoresFirmware() {
		s.firmwareAtManualStart(vm, c.Host)
	}
	s.auditFailback(vm, OutcomeDone, "")
	s.endRebalanceMove(vm, c.Host, "", c.At)
	s.noteNetworkMove(vm)
	s.verifyMigration(vm, c)
	vm.movedTo(c.Host, c.At)
	s.endDisplacementIfBack(vm, c.Host)
	vm.endOutage(c.Host, c.At)
	s.markLeftoverDefinition(vm, vm.Owner, c.Host)
	s.markLeftoverOfArrival(vm, c.Host)
	if c.OtherDisks {
		vm.LeftoverDefinitionHosts = without(vm.LeftoverDefinitionHosts, vm.LastHost)
	}
	s.setLastHost(vm, c.Host)
	vm.Phase, vm.Owner, vm.OwnerBoot, vm.Epoch = PhaseOwned, c.Host, c.Boot, c.Epoch+1
	s.endNeedlessReturn(vm)
	s.resetRevisionOnArrival(vm, "")
	vm.Desired, vm.Migrating, vm.Freed, vm.Hold, vm.Incident, vm.QueuedAt = DesiredRunning, false, nil, haven.Hold{}, "", time.Time{}
	vm.StartRequested = false
	if !vm.MayRunUnseen() {
		vm.GaveUp = nil
	}
	return nil
}

func (c FreeVM) apply(s *State, _ Position) error {
	vm, err := s.ownedBy(c.VM, c.Epoch, c.Host, c.Boot)
	if err != nil {
		if vm := s.VMs[c.VM]; vm != nil && vm.Phase == PhaseFreed && vm.Epoch == c.Epoch && vm.Owner == c.Host {
			return nil
		}
		return err
	}
	if vm.Desired != DesiredRunning {
		return reject("VM %s was stopped by its user", c.VM)
	}
	if err := vm.checkNotMigrating(); err != nil {
		return err
	}
	if vm.StopRequested() {
		s.completeStopRequest(vm)
		return nil
	}
	by := cmp.Or(c.By, FreedByGone)
	switch by {
	case FreedByGone:
		vm.addAttempt(Attempt{Epoch: vm.Epoch, Host: c.Host, Status: haven.OrderFailed, At: c.At, StoppedUnexpectedly: true, Detail: s.text(textCrashed, c.Detail)})
	case FreedByRemediation:
		if r, ok := vm.CurrentRemediation(); !ok || r.Action != RemediationStop {
			return reject("VM %s was not to be stopped", c.VM)
		}
		vm.addAttempt(Attempt{Epoch: vm.Epoch, Host: c.Host, Status: haven.OrderFailed, At: c.At, Detail: s.text(textRemediated, c.Detail)})
		r := &vm.Remediations[len(vm.Remediations)-1]
		r.EndedAt, r.Detail = c.At, c.Detail
	case FreedByShutdown:
	case FreedByHostShutdown:
		if s.Level < LastHeartbeatLevel {
			return reject("VM %s is not freed by %q with this command", c.VM, by)
		}
		s.noteEndOfRun(vm)
	case FreedByHeartbeat, FreedByStop:
		vm.Incident = s.Hosts[c.Host].Incident
	case FreedByProof, FreedByFence, FreedByReboot, FreedByOperator, FreedByRefusal, FreedByFailure:
		fallthrough
	default:
		return reject("VM %s is not freed by %q with this command", c.VM, by)
	}
	why := Freed{By: by, Host: c.Host, Boot: c.Boot, At: c.At, Detail: c.Detail}
	cause := why
	if c.FailedStart {
		cause.By = FreedByFailure
	}
	s.beginOutage(vm, cause, vm.Incident)
	vm.free(why)
	return nil
}

func (c HoldVM) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Epoch != c.Epoch {
		return reject("VM %s is not at epoch %d", c.VM, c.Epoch)
	}
	vm.Hold = c.Hold
	if s.Level >= failuresLevel && vm.Phase == PhaseOrdered && c.Hold.Reason == haven.HoldRunsTwice {
		vm.endOutage(vm.Owner, c.Hold.Since) // Its start is recorded only when the other copy is gone.
	}
	return nil
}

func (c CommitOrder) apply(s *State, at Position) error {
	o := c.Order
	vm := s.VMs[o.VM]
	if vm == nil {
		return reject("VM %s is not protected", o.VM)
	}
	if vm.Order != nil && vm.Order.ID == o.ID && vm.Epoch == o.Epoch {
		if vm.Order.Order == o {
			return nil
		}
		return reject("order %s exists and differs", o.ID)
	}
	if err := s.checkOrder(vm, o, at); err != nil {
		return err
	}
	if len(c.Dark) > 0 && vm.MigratesByHand() {
		return reject("VM %s was being migrated by hand, so every host must confirm that it does not have it", vm.ID)
	}
	absent, err := s.addAbsencesForDarkHosts(vm, o.Target, c.Absent, c.Dark)
	if err != nil {
		return err
	}
	if err := s.checkAbsences(absent, c.AbsenceChecksum, ""); err != nil {
		return err
	}
	if err := s.checkAbsentFromTarget(vm, c.Absent); err != nil {
		return err
	}
	if c.Displaced && s.Level >= failbackLevel {
		vm.displace(c.At)
	}
	s.auditFailback(vm, OutcomeFailed, "its host failed during the migration")
	s.endRebalanceMove(vm, "", "its host failed during the migration", c.At)
	vm.endMove(MoveLost, s.text(textNeverArrived), c.At)
	vm.MoveRequest = nil // the restart supersedes a request to move the VM
	if vm.ReturnTo != nil && vm.ReturnTo.Host == o.Target {
		vm.ReturnTo = nil
	}
	s.fillLastHost(vm)
	s.markLeftoverDefinition(vm, vm.Owner, o.Target)
	s.markLeftoverOfArrival(vm, o.Target)
	vm.noteStartOn(o.Target, o.Epoch)
	vm.Phase, vm.Owner, vm.OwnerBoot, vm.Epoch = PhaseOrdered, o.Target, o.TargetBoot, o.Epoch
	if vm.Migrating = false; !isRetryHold(vm.Hold) {
		vm.Hold = haven.Hold{}
	}
	vm.Order = &OrderRecord{Order: o, CommittedAt: c.At, Absent: c.Absent, AbsenceChecksum: c.AbsenceChecksum, Dark: darkNames(c.Dark)}
	vm.Order.Resumes = c.Resumes && s.Level >= GuestStatusLevel
	return nil
}

// checkOrder validates an order, except for the other hosts' confirmations that they do not have the VM.
func (s *State) checkOrder(vm *VM, o haven.Order, at Position) error {
	h := s.Hosts[o.Target]
	if err := s.checkTarget(o.Target, o.TargetBoot); err != nil {
		return err
	}
	awaited := s.AwaitedHosts()
	switch {
	case s.BlockedByDisarm(vm.Incident):
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case s.HeldForMaintenance(vm):
		return reject("VM %s stays with host %s: that was powered off in maintenance, or the VM was shut down for it", vm.ID, vm.Freed.Host)
	case len(awaited) > 0:
		return reject("host %s has not reported in generation %d", awaited[0], s.Generation)
	case vm.Phase != PhaseFreed || vm.Freed == nil || vm.Desired != DesiredRunning:
		return reject("VM %s is not free: %s, desired %s", vm.ID, vm.Phase, vm.Desired)
	case s.ClaimOn(vm.ID).Host != "":
		return reject("VM %s is being started by hand on %s", vm.ID, s.ClaimOn(vm.ID).Host)
	case vm.GaveUp != nil:
		return reject("VM %s was given up: %s", vm.ID, vm.GaveUp.Why)
	case o.Epoch != vm.Epoch+1 || o.ID != OrderID(vm.ID, o.Epoch):
		return reject("order %s has epoch %d, VM is at %d", o.ID, o.Epoch, vm.Epoch)
	case o.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return reject("order of term %s in a log entry of term %d.%d", o.Term, s.Generation, at.Term)
	case h.State != o.TargetState:
		return reject("target %s has agent state %s, not %s", o.Target, h.State, o.TargetState)
	case s.PolicyOf(vm).Priority == haven.PriorityOff:
		return reject("VM %s is not started by Haven: its priority is off, or it is not to be protected", vm.ID)
	case o.DefinitionSHA != vm.Definition.SHA:
		return reject("order names another definition than the ledger's")
	case vm.Revision.BlocksStart():
		return reject("the definition of VM %s is outdated", vm.ID)
	}
	return nil
}

// OrderID returns the ID of the only order that can exist for a VM at an epoch.
func OrderID(vm haven.VMID, epoch haven.Epoch) haven.OrderID {
	return haven.OrderID(fmt.Sprintf("%s.%d", vm, epoch))
}

func (c ReportOrder) apply(s *State, _ Position) error {
	r := c.Report
	vm := s.VMs[r.VM]
	if vm == nil || vm.Order == nil || vm.Order.ID != r.Order || vm.Epoch < r.Epoch {
		return reject("order %s is not the one that is out", r.Order)
	}
	if vm.Order.Status == r.Status && vm.Order.Status.Final() {
		return nil
	}
	o := vm.Order
	switch r.Status {
	case haven.OrderAccepted, haven.OrderStarted, haven.OrderRefused, haven.OrderFailed, haven.OrderUnknown:
	case haven.OrderNone:
		fallthrough
	default:
		return reject("%q is not what becomes of an order", r.Status)
	}
	if vm.Phase != PhaseOrdered || o.Target != c.Host || o.TargetBoot != r.Boot {
		return reject("order %s is for %s in boot %s and %s", r.Order, o.Target, o.TargetBoot, vm.Phase)
	}
	// A refusal or failure frees the VM for another start, so it counts only from the agent state that
	// received the order. An agent that has lost its data directory cannot know whether the start had
	// begun.
	if (r.Status == haven.OrderRefused || r.Status == haven.OrderFailed) && o.TargetState != r.State {
		return reject("agent state %s never had order %s", r.State, r.Order)
	}
	o.Status, o.Detail, o.Adapted, o.ReportedAt = r.Status, r.Detail, r.Adapted, c.At
	switch r.Status {
	case haven.OrderStarted:
		s.verifyRestart(vm, c.At)
		s.firmwareAtOrderedStart(vm, c.Host)
		s.setLastHost(vm, c.Host)
		s.endDisplacementIfBack(vm, c.Host)
		s.resetRevisionOnArrival(vm, vm.Definition.SHA)
		vm.endOutage(c.Host, c.At)
		vm.Phase, vm.Freed, vm.Hold, vm.Incident, vm.QueuedAt = PhaseOwned, nil, haven.Hold{}, "", time.Time{}
		vm.StartRequested = false
	case haven.OrderRefused, haven.OrderFailed:
		a, hold := Attempt{Epoch: vm.Epoch, Host: c.Host, Status: r.Status, At: c.At, Detail: r.Detail, DisksLocked: r.Locked}, vm.Hold
		vm.addAttempt(a)
		by := FreedByRefusal
		if r.Status == haven.OrderFailed {
			by = FreedByFailure
		}
		vm.free(Freed{By: by, Host: c.Host, Boot: r.Boot, At: c.At, Detail: r.Detail})
		if s.holdAfterAttempt(vm, hold, a); r.Superseded {
			vm.Revision.Superseded, vm.Hold = r.Detail, haven.Hold{} // The master sets and announces its hold.
			vm.Freed.Detail = "it may have newer disks"
		}
	case haven.OrderNone, haven.OrderAccepted, haven.OrderUnknown:
	}
	return nil
}
