package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// LockGracePeriod is how long starts may keep finding a VM's disks locked before that counts as a
// failure. A dead host's locks expire with the storage's lease; three minutes is twice the usual NFS
// lease.
const LockGracePeriod = 3 * time.Minute

// AttemptsWindow is how long a crash or a failed start counts against a VM that has run since.
const AttemptsWindow = time.Hour

// Attempt records a start that did not succeed, or a run that ended unexpectedly. Consecutive refusals
// by one host are merged into one attempt with a count, as are consecutive failures on locked disks.
type Attempt struct {
	Epoch       haven.Epoch       `json:"epoch"`
	Host        haven.HostID      `json:"host"`
	Status      haven.OrderStatus `json:"status"`
	At          time.Time         `json:"at"`
	Detail      string            `json:"detail,omitempty"`
	DisksLocked bool              `json:"locked,omitempty"`
	// StoppedUnexpectedly is set if the VM ran and then stopped unexpectedly.
	StoppedUnexpectedly bool `json:"ended,omitempty"`
	// MergedCount counts the earlier attempts merged into this one. Since is the time of the first.
	MergedCount int       `json:"more,omitempty"`
	Since       time.Time `json:"since,omitzero"`
}

// CountsAgainstLimit reports whether the attempt counts against the VM's limit. A refusal does not, because
// nothing was started. Locked disks count only after LockGracePeriod.
func (a Attempt) CountsAgainstLimit() bool {
	return a.Status == haven.OrderFailed && (!a.DisksLocked || a.At.Sub(a.Since) >= LockGracePeriod)
}

// GaveUp records when and why Haven stopped trying to start a VM.
type GaveUp struct {
	At  time.Time `json:"at"`
	Why string    `json:"why"`
	// Restored is set if the VM may be running where Haven cannot see it. Either it is known only from a
	// backup of the ledger and may have been unprotected since, or it was migrated by hand out of the
	// cluster. It is not started (P1) until an operator asks, or a host that runs it hands its autostart
	// over to Haven.
	Restored bool `json:"restored,omitempty"`
	// Host is the VM's owner in the backup. That host must have registered since the restore, so that it
	// knows not to autostart the VM.
	Host haven.HostID `json:"host,omitempty"`
}

// GiveUpVM records that a VM has used up its start attempts. It is not tried again until an operator
// asks or a host joins.
type GiveUpVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	Why   string      `json:"why"`
	At    time.Time   `json:"at"`
	// Restored is as in GaveUp.
	Restored bool `json:"restored,omitempty"`
}

// RetryVM is an operator's request to start a waiting VM now, regardless of earlier failures.
type RetryVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	By    string      `json:"by"`
	At    time.Time   `json:"at"`
	// AcceptFirmwareLoss sets [VM.FirmwareLossAccepted].
	AcceptFirmwareLoss bool `json:"accept_firmware_loss,omitempty" level:"3"`
	// AcceptChangedDisks sets [VM.ChangedDisksAccepted].
	AcceptChangedDisks bool `json:"accept_changed_disks,omitempty" level:"3"`
	// AcceptOldDisks sets [VMRevision.OldAccepted], and DefinitionFrom sets [VMRevision.From].
	AcceptOldDisks bool         `json:"accept_old_disks,omitempty" level:"4"`
	DefinitionFrom haven.HostID `json:"definition_from,omitempty" level:"4"`
}

// StartVM is an operator's request to start a VM that its user stopped. Below lifecycleLevel, its last
// host must be gone. From RecordedLevel on, it also starts a VM that is unprotected or has the priority off.
type StartVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	By    string      `json:"by"`
	At    time.Time   `json:"at"`
	// Host sets [Freed.StartOn].
	Host haven.HostID `json:"host,omitempty" level:"8"`
}

func (GiveUpVM) kind() string { return "give-up-vm" }
func (RetryVM) kind() string  { return "retry-vm" }
func (StartVM) kind() string  { return "start-vm" }

// addAttempt records an attempt. It merges repetitions, so that a host that refuses for days does not
// evict the attempts that count.
func (vm *VM) addAttempt(a Attempt) {
	a.Since = a.At
	all := slices.Clone(vm.Attempts)
	row := len(all) // start of the trailing series of refusals and lock failures
	for row > 0 && !all[row-1].At.Before(vm.QueuedAt) && (all[row-1].DisksLocked || !all[row-1].CountsAgainstLimit()) {
		row--
		if old := all[row]; a.DisksLocked && old.DisksLocked && old.Since.Before(a.Since) {
			a.Since = old.Since // the wait for locks is measured across hosts
		}
	}
	for i := len(all) - 1; i >= row && !a.StoppedUnexpectedly && !a.CountsAgainstLimit(); i-- {
		if old := all[i]; old.Host == a.Host && old.Status == a.Status && old.DisksLocked == a.DisksLocked {
			a.MergedCount, a.Since = a.MergedCount+old.MergedCount+1, old.Since
			all = slices.Delete(all, i, i+1)
		}
	}
	all = slices.DeleteFunc(append(all, a), func(old Attempt) bool {
		return (a.StoppedUnexpectedly || old.At.Before(vm.QueuedAt)) && a.At.Sub(old.At) > AttemptsWindow
	})
	if len(all) > MaxAttempts {
		drop := max(0, slices.IndexFunc(all, func(old Attempt) bool { return !old.CountsAgainstLimit() }))
		all = slices.Delete(all, drop, drop+1)
	}
	vm.Attempts = all
}

// holdAfterAttempt puts a VM on hold after a failed or refused start. was is its previous hold.
func (s *State) holdAfterAttempt(vm *VM, was haven.Hold, a Attempt) {
	hold := haven.Hold{Reason: haven.HoldStartFailed, Since: a.At, Detail: s.text(textStartFailed, a.Status, a.Host, a.Detail)}
	if a.DisksLocked {
		hold.Reason, hold.Detail = haven.HoldLocked, s.text(textDisksLocked, a.Host, a.Detail)
	}
	if was.Reason == hold.Reason {
		hold.Since = was.Since
	}
	vm.Hold = hold
}

// isRetryHold reports whether a hold marks a VM whose start is being retried. Such a hold lasts until
// the VM runs, even while an order is pending.
func isRetryHold(h haven.Hold) bool {
	return h.Reason == haven.HoldStartFailed || h.Reason == haven.HoldLocked
}

func (c GiveUpVM) apply(s *State, _ Position) error {
	vm, err := s.waitingVM(c.VM, c.Epoch)
	if err != nil {
		return err
	}
	if vm.AttemptsResetEpoch >= vm.Epoch {
		return rejectReworded(oldBeingRetried, "%s is being retried", c.VM)
	}
	if vm.GaveUp == nil {
		vm.GaveUp = &GaveUp{At: c.At, Why: c.Why, Restored: c.Restored}
	}
	return nil
}

func (c RetryVM) apply(s *State, _ Position) error {
	vm, err := s.waitingVM(c.VM, c.Epoch)
	if err != nil {
		return err
	}
	if c.By == "" {
		return reject("no operator is named")
	}
	vm.resetAttempts()
	vm.FirmwareLossAccepted = vm.FirmwareLossAccepted || c.AcceptFirmwareLoss
	vm.ChangedDisksAccepted = vm.ChangedDisksAccepted || c.AcceptChangedDisks
	if vm.Facts.Source.DiskSum != 0 || s.Level >= EvidenceLevel {
		vm.Revision.OldAccepted, vm.Revision.From = vm.Revision.OldAccepted || c.AcceptOldDisks, c.DefinitionFrom
	}
	if in := s.Incidents[vm.Incident]; in != nil && in.Open() {
		s.addTimelineEntry(in, Entry{At: c.At, What: s.text(textRetried, c.By, vm.Name)})
	}
	return nil
}

func (c StartVM) apply(s *State, _ Position) error {
	vm := cmp.Or(s.VMs[c.VM], s.Stranded(c.VM))
	overridesOff := s.Level >= RecordedLevel
	switch {
	case vm == nil || (vm.Unprotected && !overridesOff):
		return reject("VM %s is not protected", c.VM)
	case c.By == "":
		return reject("no operator is named")
	case vm.Epoch != c.Epoch:
		return rejectReworded(oldEpochChanged, "%[1]s has changed meanwhile; try again", c.VM, vm.Epoch, c.Epoch)
	case overridesOff && s.WaitsForStartRequest(vm): // It keeps the cause of its end, on which the checks of its start depend.
		vm.StartRequested = true
		vm.Hold = haven.Hold{}
		vm.requestHost(c.Host)
		return nil
	case vm.Phase == PhaseFreed && (vm.Freed.By == FreedByOperator || vm.StartRequested):
		vm.requestHost(cmp.Or(c.Host, vm.Freed.StartOn))
		return nil
	case vm.StartRequested:
		return nil
	case vm.Phase != PhaseOwned || vm.Desired == DesiredRunning:
		return rejectReworded(oldNotStopped, "%s is already running, or about to be started", vm.Name)
	case s.IsLiveBoot(vm.Owner, vm.OwnerBoot) && s.Level < lifecycleLevel:
		return rejectReworded(oldStartThere, "host %s, where VM %s was stopped, is not confirmed off. Start the VM there with 'virsh start'", vm.Owner, vm.Name)
	}
	if err := vm.checkNotMigrating(); err != nil {
		return err
	}
	s.track(vm)
	vm.StartRequested = overridesOff && s.PolicyOf(vm).Priority == haven.PriorityOff
	vm.Desired = DesiredRunning
	vm.free(Freed{By: FreedByOperator, Host: vm.Owner, Boot: vm.OwnerBoot, At: c.At, Detail: c.By, StartOn: c.Host})
	vm.resetAttempts()
	return nil
}

// waitingVM returns the VM if it waits for a start at the given epoch, and a rejection otherwise.
func (s *State) waitingVM(id haven.VMID, epoch haven.Epoch) (*VM, error) {
	vm := s.VMs[id]
	switch {
	case vm == nil:
		return nil, reject("VM %s is not protected", id)
	case vm.Phase != PhaseFreed || vm.Epoch != epoch:
		return nil, rejectReworded(oldNotWaiting, "%[1]s is not waiting for a start", id, vm.Phase, vm.Epoch, epoch)
	}
	return vm, nil
}

// resetAttempts stops earlier failures from counting against a VM. Their records stay, so that other
// hosts are tried first.
func (vm *VM) resetAttempts() {
	vm.AttemptsResetEpoch, vm.GaveUp = vm.Epoch, nil
	vm.Revision.Superseded = "" // The next target checks the disks again.
	if isRetryHold(vm.Hold) || vm.Hold.Reason == haven.HoldNeedsOperator || vm.Hold.Reason == haven.HoldOutdated {
		vm.Hold = haven.Hold{}
	}
}

// MayRunUnseen reports whether a VM may be running where Haven cannot see it; see GaveUp.Restored.
func (vm *VM) MayRunUnseen() bool { return vm.GaveUp != nil && vm.GaveUp.Restored }

// MayRunOutsideCluster says whether a VM waits for an operator because it may run outside the
// cluster.
func (vm *VM) MayRunOutsideCluster() bool {
	return vm.MayRunUnseen() && vm.Phase == PhaseFreed
}

// CanProtectAgain says whether the confirmation of the host that runs a VM is enough to protect it again
// after a restore.
func (s *State) CanProtectAgain(vm *VM) bool {
	if !vm.MayRunUnseen() {
		return false
	}
	h := s.Hosts[vm.GaveUp.Host]
	return h == nil || h.Generation == s.Generation
}

// retryWaitingVMs gives the waiting VMs new attempts because a host has become available. It also
// forgets their earlier failures on that host.
func (s *State) retryWaitingVMs(host haven.HostID) {
	if h := s.Hosts[host]; h == nil || h.Role == haven.RoleWitness {
		return
	}
	for _, vm := range s.VMs {
		if vm.Phase != PhaseFreed {
			continue
		}
		vm.Attempts = slices.DeleteFunc(slices.Clone(vm.Attempts), func(a Attempt) bool { return a.Host == host })
		if !vm.MayRunUnseen() && (!s.mayHaveMigratedOut(vm) || vm.GaveUp != nil) {
			vm.resetAttempts()
		}
	}
}

// mayHaveMigratedOut reports whether a waiting VM was migrating when its host died. It may have left the cluster,
// also by way of the migration's target; see GaveUp.Restored. A reset of its attempts would pass for an operator's
// retry, and so allow a second copy (P1).
func (s *State) mayHaveMigratedOut(vm *VM) bool {
	return vm.Migrating || (s.Level >= sentOnLevel && vm.MigrationWithoutArrival() != nil)
}
