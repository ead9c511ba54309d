package recovery

import (
	"errors"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// InUseError refuses a start because Haven knows which host has the VM, or writes to one of its disks.
type InUseError struct{ error }

// CheckClaim checks a claim, which is a host's request to start a VM by hand. It returns an error with
// advice if the start could give a disk a second writer or damage a clone. departed means that the VM last
// left the claiming host by a migration.
//
// It uses only what the master knows already, and asks for no inventory. libvirt lists no VMs while a hook runs,
// so two hosts that start a VM at once would wait for each other's. See [Lookups] for what can be asked.
func CheckClaim(s *ledger.State, in Input, cfg Config, c ledger.Claim, departed bool) error {
	m := dryRun(s, in, cfg)
	if err := m.checkNotElsewhere(s, c); err != nil {
		return err
	}
	if vm := s.VMs[c.VM]; vm != nil {
		if err := m.checkLocated(s, vm, c.Host, departed); err != nil {
			return fmt.Errorf("%w. For details, run: haven vms %s", err, vmArgument(vm.Name))
		}
	}
	m.writers.step(s)
	writer := &ledger.VM{ID: c.VM, LastHost: c.Host}
	writer.Facts.Needs.Writes = c.Writes
	if hold := m.restarts.disks.conflict(s, writer); hold.Reason != "" {
		inUse := InUseError{fmt.Errorf("%s. Stop that VM first, or mark the disk as shareable in both VMs", hold.Detail)}
		return otherVMError{inUse, hold.Writer, hold.WriterHost}
	}
	if err := checkNotBelowOwnSnapshot(s, c); err != nil {
		return err
	}
	return m.writers.checkNoClones(s, writer)
}

// checkNotElsewhere returns an InUseError if a host other than the claimant has the VM.
func (m *Machine) checkNotElsewhere(s *ledger.State, c ledger.Claim) error {
	other := m.otherHost(s, c)
	switch {
	case other == "":
		return nil
	case !m.in.Hosts[other].Connected:
		return InUseError{fmt.Errorf("it may be running on %[1]s, which does not respond. To see what Haven waits for, run: haven hosts %[1]s", other)}
	}
	return InUseError{fmt.Errorf("it is running or starting on %s. Shut it down there first, or run: haven vm migrate %s %s", other, vmArgument(c.Name), c.Host)}
}

// otherHost returns a host other than the claimant that has a VM according to the ledger, a report
// or a heartbeat. For an unprotected VM, the last report of a silent host does not count.
func (m *Machine) otherHost(s *ledger.State, c ledger.Claim) haven.HostID {
	if holder := s.OtherPermittedHost(c.VM, c.Host); holder != "" {
		return holder
	}
	for _, id := range m.hostIDs {
		if id != c.Host && m.knownToHave(s, s.Hosts[id], c.VM) {
			return id
		}
	}
	return ""
}

// knownToHave reports whether a report or a heartbeat shows that a host has a VM, or had it when it fell silent.
func (m *Machine) knownToHave(s *ledger.State, h *ledger.Host, id haven.VMID) bool {
	if h.HasStaleCopy(id) {
		return false
	}
	k := m.known(h)
	writes := m.writers.writes(s, &diskid.Writer{VM: id, Host: h.ID})
	switch {
	case k.Connected:
		info, listed := k.CurrentInventory().Find(id)
		reported := (listed && info.State.Present()) || k.CurrentInventory().Has(id) == haven.Yes
		return reported && writes == haven.Yes
	case writes == haven.Yes:
		return true
	case h.ConfirmedOff():
		unregistered, _ := m.inventories.unregisteredVMs(s, h.ID)
		return slices.Contains(unregistered, id)
	case s.VMs[id] == nil:
		return false
	}
	return k.HadVMSinceReport(id).Suggested()
}

// checkLocated returns an error if the ledger cannot rule out another copy of a protected VM.
func (m *Machine) checkLocated(s *ledger.State, vm *ledger.VM, host haven.HostID, departed bool) error {
	switch awaited := s.AwaitedHosts(); {
	case len(awaited) > 0:
		return fmt.Errorf("the ledger was restored, and %s has not reported its VMs since", awaited[0])
	case s.Hosts[host] != nil && s.Hosts[host].HasCutOrStaleCopies():
		return errors.New("this host was cut off from its storage, and is not readmitted yet")
	case vm.MayRunOutsideCluster():
		return errors.New("it may be running outside the cluster")
	case vm.InAnyMigration(), departed && vm.Runs():
		return errors.New("it was being migrated, and Haven does not know yet where it is")
	case vm.IsStopped() && m.inventories.lapsedCutHold(s, vm).Reason != "":
		return errors.New("a stale copy may still be writing to its disks")
	case vm.Phase != ledger.PhaseFreed:
	case m.restarts.contradictionHold(s, vm).Reason != "", m.inventories.lapsedCutHold(s, vm).Reason != "":
		return fmt.Errorf("%s may still be writing to its disks", vm.Freed.Host)
	}
	if other := m.possibleTarget(s, vm, host); other != "" {
		return fmt.Errorf("%s has not confirmed that the VM is not running there", other)
	}
	return nil
}

// Departing reports whether a host other than target reports that it is migrating a VM away.
func Departing(in Input, id haven.VMID, target haven.HostID) bool {
	for host, view := range in.Hosts {
		if info, _ := view.CurrentInventory().Find(id); host != target && info.State == haven.VMMigrating {
			return true
		}
	}
	return false
}
