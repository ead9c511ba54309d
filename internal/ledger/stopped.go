package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Save records that a VM was stopped by saving its memory, as a cold backup does.
type Save struct {
	Epoch haven.Epoch `json:"epoch"`
	// At is a master's time at about the end of the save, or zero if it is not recorded.
	At time.Time `json:"at,omitzero" level:"8"`
	// HostLost is when its host went down meanwhile, and with it whatever was to resume the VM.
	HostLost time.Time        `json:"host_lost,omitzero"`
	Incident haven.IncidentID `json:"incident,omitempty"`
}

// StoppedVM is a protected VM that was not running when its host failed.
type StoppedVM struct {
	VM    haven.VMID `json:"vm"`
	Saved bool       `json:"saved,omitempty"`
}

// Saved reports whether a VM was saved and has not been started since.
func (vm *VM) Saved() bool {
	return vm.Desired == DesiredStopped && vm.Save.Epoch == vm.Epoch && !vm.Unprotected
}

// StoppedOn returns the protected VMs that are stopped on one boot of a host, sorted.
func (s *State) StoppedOn(host haven.HostID, boot haven.BootID) (all []StoppedVM) {
	for id, vm := range s.VMs {
		if vm.Desired == DesiredStopped && vm.Owner == host && vm.OwnerBoot == boot && !vm.Unprotected {
			all = append(all, StoppedVM{id, vm.Saved()})
		}
	}
	slices.SortFunc(all, func(a, b StoppedVM) int { return cmp.Compare(a.VM, b.VM) })
	return all
}

// recordStopped records the stopped VMs of a boot that has ended.
func (s *State) recordStopped(host haven.HostID, boot haven.BootID, at time.Time, incident haven.IncidentID) {
	if s.Level < stoppedLevel {
		return
	}
	stopped := s.StoppedOn(host, boot)
	if in := s.Incidents[incident]; in != nil && in.Stopped == nil {
		in.Stopped = stopped
	}
	for _, v := range stopped {
		if save := &s.VMs[v.VM].Save; v.Saved && save.HostLost.IsZero() {
			save.HostLost, save.Incident = at, incident
		}
	}
}
