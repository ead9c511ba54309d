package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// NoteListed records that a host has listed stopped VMs of its own in its current boot. If such a VM is missing later,
// every master knows that its user has undefined it, and that it was not lost with a system disk.
type NoteListed struct {
	Host haven.HostID `json:"host"`
	Boot haven.BootID `json:"boot"`
	VMs  []haven.VMID `json:"vms"`
}

// SweepOverrides dates and removes the overrides of deleted VMs. It skips a VM for which it no longer holds.
type SweepOverrides struct {
	// Missing are VMs that no host has had since At, and Found are missing ones that a host has again.
	Missing []haven.VMID `json:"missing,omitempty"`
	Found   []haven.VMID `json:"found,omitempty"`
	// Expired are missing VMs whose overrides are removed.
	Expired []haven.VMID `json:"expired,omitempty"`
	At      time.Time    `json:"at"`
}

func (NoteListed) kind() string     { return "note-listed" }
func (SweepOverrides) kind() string { return "sweep-overrides" }

func (NoteListed) since() int     { return DeletedVMsLevel }
func (SweepOverrides) since() int { return DeletedVMsLevel }

func (c NoteListed) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	for _, id := range c.VMs {
		if vm := s.VMs[id]; vm.IsStopped() && vm.Owner == c.Host {
			vm.ListedInBoot = c.Boot
		}
	}
	return nil
}

func (c SweepOverrides) apply(s *State, _ Position) error {
	for _, id := range c.Expired {
		if s.Overrides[id].Missing() {
			delete(s.Overrides, id)
		}
	}
	for _, id := range c.Found {
		s.keepOverride(id)
	}
	for _, id := range c.Missing {
		if w := s.Overrides[id]; w != nil && !w.Missing() && s.RecordOf(id) == nil {
			w.MissingSince = c.At
		}
	}
	return nil
}

// Missing reports whether an override's VM seems to be deleted. w may be nil.
func (w *Override) Missing() bool { return w != nil && !w.MissingSince.IsZero() }

// keepOverride records that the VM of an override, if it has one, exists.
func (s *State) keepOverride(id haven.VMID) {
	if w := s.Overrides[id]; w != nil {
		w.MissingSince = time.Time{}
	}
}
