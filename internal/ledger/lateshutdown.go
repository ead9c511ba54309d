package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// LateShutdownWindow is how long after planned work a guest may take to finish the shutdown that the work asked for.
// A guest that installs updates needs many minutes. One that still runs after this time has ignored the request.
const LateShutdownWindow = time.Hour

// MayShutDownLate reports whether a guest that powers off now does so because planned work asked it to.
func (vm *VM) MayShutDownLate(now time.Time) bool {
	return !vm.ShutdownAskedUntil.IsZero() && now.Sub(vm.ShutdownAskedUntil) < LateShutdownWindow
}

// StillShuttingDown returns the protected VMs that a host's maintenance shuts down, and that still run.
func (s *State) StillShuttingDown(host haven.HostID) (vms []*VM) {
	h := s.Hosts[host]
	if s.Level < lateShutdownLevel || h == nil || h.Maintenance == nil {
		return nil
	}
	for _, vm := range s.VMs {
		runsThere := vm.Owner == host && vm.Runs() && !vm.StopRequested()
		if runsThere && !vm.Unprotected && s.MaintenanceOf(h, vm) == MaintenanceShutdown {
			vms = append(vms, vm)
		}
	}
	return vms
}

// noteLateShutdowns must be called before a host's maintenance ends or is replaced.
func (s *State) noteLateShutdowns(h *Host, at time.Time) {
	for _, vm := range s.StillShuttingDown(h.ID) {
		vm.ShutdownAskedUntil = at
	}
}
