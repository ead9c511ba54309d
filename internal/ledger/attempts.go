package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// LockPatience is for how long a start may meet a lock on the VM's disks, again and
// again, before that counts as a failure. The lock of a dead host goes away by itself
// within a lease of the storage; three minutes are twice that of NFS.
const LockPatience = 3 * time.Minute

// AttemptsWindow is how long an end or a failed start counts against a VM that ran
// since.
const AttemptsWindow = time.Hour

// Attempt is a start that did not succeed, or a run that ended by itself. Refusals
// in a row by one host are one attempt with a count, and so are locks in a row.
type Attempt struct {
	Epoch  haven.Epoch       `json:"epoch"`
	Host   haven.HostID      `json:"host"`
	Status haven.OrderStatus `json:"status"`
	At     time.Time         `json:"at"`
	Detail string            `json:"detail,omitempty"`
	Locked bool              `json:"locked,omitempty"`
	// Ended says that the VM did run, and ended by itself.
	Ended bool `json:"ended,omitempty"`
	// More is how many like it came right before, and Since when the first did.
	More  int       `json:"more,omitempty"`
	Since time.Time `json:"since,omitzero"`
}

// Counts says whether the attempt uses up one of those that a VM has. A refusal does
// not, as nothing was begun, and a lock on the disks not before LockPatience is over.
func (a Attempt) Counts() bool {
	return a.Status == haven.OrderFailed && (!a.Locked || a.At.Sub(a.Since) >= LockPatience)
}

// GaveUp says when and why a VM was given up.
type GaveUp struct {
	At  time.Time `json:"at"`
	Why string    `json:"why"`
	// Restored says that the VM may run where Haven does not see it: it is known from a copy
	// of the ledger only, and its users may have taken it from Haven since, or it was
	// migrated by hand to a host outside the cluster. So nobody starts it (P1) until an
	// operator says so, or a host that runs it hands over its start.
	Restored bool `json:"restored,omitempty"`
	// Host is where the copy has the VM. It must have joined since, and so have been told
	// not to start the VM by itself.
	Host haven.HostID `json:"host,omitempty"`
}

// GiveUpVM records that the attempts to start a VM are used up. Nobody starts it
// until an operator says so, or a host joins.
type GiveUpVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	Why   string      `json:"why"`
	At    time.Time   `json:"at"`
	// Restored is as in GaveUp.
	Restored bool `json:"restored,omitempty"`
}

// RetryVM is an operator's request that a VM which waits for a start is to be started
// now, as if nothing had failed.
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

// StartVM is an operator's request that a VM which its user stopped is to run again. Below
// LifecycleLevel, the host where it was must be gone.
type StartVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	By    string      `json:"by"`
	At    time.Time   `json:"at"`
}

func (GiveUpVM) kind() string { return "give-up-vm" }
func (RetryVM) kind() string  { return "retry-vm" }
func (StartVM) kind() string  { return "start-vm" }

// attempted adds an attempt. What repeats itself is put together, so that a host
// that refuses for days does not push out what counts.
func (vm *VM) attempted(a Attempt) {
	a.Since = a.At
	all := slices.Clone(vm.Attempts)
	row := len(all) // where those begin that are in a row with it
	for row > 0 && !all[row-1].At.Before(vm.Queued) && (all[row-1].Locked || !all[row-1].Counts()) {
		row--
		if old := all[row]; a.Locked && old.Locked && old.Since.Before(a.Since) {
			a.Since = old.Since // whichever host it was
		}
	}
	for i := len(all) - 1; i >= row && !a.Ended && !a.Counts(); i-- {
		if old := all[i]; old.Host == a.Host && old.Status == a.Status && old.Locked == a.Locked {
			a.More, a.Since = a.More+old.More+1, old.Since
			all = slices.Delete(all, i, i+1)
		}
	}
	all = slices.DeleteFunc(append(all, a), func(old Attempt) bool {
		return (a.Ended || old.At.Before(vm.Queued)) && a.At.Sub(old.At) > AttemptsWindow
	})
	if len(all) > MaxAttempts {
		drop := max(0, slices.IndexFunc(all, func(old Attempt) bool { return !old.Counts() }))
		all = slices.Delete(all, drop, drop+1)
	}
	vm.Attempts = all
}

// holdAfterAttempt holds a VM after a start that did not succeed, until one does.
func (s *State) holdAfterAttempt(vm *VM, was haven.Hold, a Attempt) {
	hold := haven.Hold{Reason: haven.HoldStartFailed, Since: a.At, Detail: s.text(textStartFailed, a.Status, a.Host, a.Detail)}
	if a.Locked {
		hold.Reason, hold.Detail = haven.HoldLocked, s.text(textDisksLocked, a.Host, a.Detail)
	}
	if was.Reason == hold.Reason {
		hold.Since = was.Since
	}
	vm.Hold = hold
}

// betweenTries says whether a hold is of a VM that is tried again and again: it lasts
// until the VM runs, also while it is under an order.
func betweenTries(h haven.Hold) bool {
	return h.Reason == haven.HoldStartFailed || h.Reason == haven.HoldLocked
}

func (c GiveUpVM) apply(s *State, _ Position) error {
	vm, err := s.waiting(c.VM, c.Epoch)
	if err != nil {
		return err
	}
	if vm.Forgiven >= vm.Epoch {
		return reworded(oldBeingRetried, "%s is being retried", c.VM)
	}
	if vm.GaveUp == nil {
		vm.GaveUp = &GaveUp{At: c.At, Why: c.Why, Restored: c.Restored}
	}
	return nil
}

func (c RetryVM) apply(s *State, _ Position) error {
	vm, err := s.waiting(c.VM, c.Epoch)
	if err != nil {
		return err
	}
	if c.By == "" {
		return reject("no operator is named")
	}
	vm.forgive()
	vm.FirmwareLossAccepted = vm.FirmwareLossAccepted || c.AcceptFirmwareLoss
	vm.ChangedDisksAccepted = vm.ChangedDisksAccepted || c.AcceptChangedDisks
	if vm.Facts.Source.DiskSum != 0 {
		vm.Revision.OldAccepted, vm.Revision.From = vm.Revision.OldAccepted || c.AcceptOldDisks, c.DefinitionFrom
	}
	if in := s.Incidents[vm.Incident]; in != nil && in.Open() {
		s.note(in, Entry{At: c.At, What: s.text(textRetried, c.By, vm.Name)})
	}
	return nil
}

func (c StartVM) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil || vm.Passenger:
		return reject("VM %s is not protected", c.VM)
	case c.By == "":
		return reject("no operator is named")
	case vm.Epoch != c.Epoch:
		return reworded(oldEpochChanged, "%[1]s has changed meanwhile; try again", c.VM, vm.Epoch, c.Epoch)
	case vm.Phase == PhaseFreed && vm.Freed.By == FreedByOperator:
		return nil
	case vm.Phase != PhaseOwned || vm.Desired == DesiredRunning:
		return reworded(oldNotStopped, "%s is already running, or about to be started", vm.Name)
	case s.Boots(vm.Owner, vm.OwnerBoot) && s.Level < LifecycleLevel:
		return reworded(oldStartThere, "host %s, where VM %s was stopped, is not confirmed off. Start the VM there with 'virsh start'", vm.Owner, vm.Name)
	}
	if err := vm.settled(); err != nil {
		return err
	}
	vm.Desired = DesiredRunning
	vm.free(Freed{By: FreedByOperator, Host: vm.Owner, Boot: vm.OwnerBoot, At: c.At, Detail: c.By})
	vm.forgive()
	return nil
}

// waiting finds a VM that waits for a start at an epoch.
func (s *State) waiting(id haven.VMID, epoch haven.Epoch) (*VM, error) {
	vm := s.VMs[id]
	switch {
	case vm == nil:
		return nil, reject("VM %s is not protected", id)
	case vm.Phase != PhaseFreed || vm.Epoch != epoch:
		return nil, reworded(oldNotWaiting, "%[1]s is not waiting for a start", id, vm.Phase, vm.Epoch, epoch)
	}
	return vm, nil
}

// forgive lets a VM be started as if nothing had failed. Where it failed is still
// known, so that other hosts come first.
func (vm *VM) forgive() {
	vm.Forgiven, vm.GaveUp = vm.Epoch, nil
	vm.Revision.Superseded = "" // The next target looks again.
	if betweenTries(vm.Hold) || vm.Hold.Reason == haven.HoldNeedsOperator || vm.Hold.Reason == haven.HoldOutdated {
		vm.Hold = haven.Hold{}
	}
}

// Unclaimed says whether a VM may run where Haven does not see it; see GaveUp.Restored.
func (vm *VM) Unclaimed() bool { return vm.GaveUp != nil && vm.GaveUp.Restored }

// MayBeOutside says whether a VM waits for an operator because it may run outside the
// cluster.
func (vm *VM) MayBeOutside() bool {
	return vm.Unclaimed() && vm.Phase == PhaseFreed && vm.Moving() == nil
}

// Claimable says whether the confirmation of the host that runs a VM is enough to protect it again
// after a restore.
func (s *State) Claimable(vm *VM) bool {
	if !vm.Unclaimed() {
		return false
	}
	h := s.Hosts[vm.GaveUp.Host]
	return h == nil || h.Generation == s.Generation
}

// joined has all VMs that wait for a start tried again, because a host may take VMs
// that could not before. What failed there until then says nothing of how it is now.
func (s *State) joined(host haven.HostID) {
	if h := s.Hosts[host]; h == nil || h.Role == haven.RoleWitness {
		return
	}
	for _, vm := range s.VMs {
		if vm.Phase != PhaseFreed {
			continue
		}
		vm.Attempts = slices.DeleteFunc(slices.Clone(vm.Attempts), func(a Attempt) bool { return a.Host == host })
		// Of one that was migrating when its host died nobody knows yet that it did not
		// leave the cluster; see GaveUp.Restored.
		if !vm.Unclaimed() && (!vm.Migrating || vm.GaveUp != nil) {
			vm.forgive()
		}
	}
}
