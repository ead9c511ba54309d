package ledger

// Draining reports whether a host's maintenance still has a protected VM to migrate away, or one is migrating back to
// it. If such a host fails, it is fenced and its VMs restart, as without the maintenance. It is not powered on again.
func (s *State) Draining(h *Host) bool {
	if s.Level < DrainLevel || h.Maintenance == nil || h.Maintenance.VMs != MaintenanceMigrate {
		return false
	}
	for _, vm := range s.VMs {
		isThere := vm.Owner == h.ID && vm.OwnerBoot == h.Boot && vm.RunsOrStarts()
		if (isThere || vm.migratesTo(h)) && !vm.Unprotected && s.MaintenanceOf(h, vm) == MaintenanceMigrate {
			return true
		}
	}
	return false
}

// OutOfService reports whether a host's maintenance suspends its protection: it is not fenced, and no response or
// remediation acts on its VMs.
func (s *State) OutOfService(h *Host) bool { return h.Maintenance != nil && !s.Draining(h) }
