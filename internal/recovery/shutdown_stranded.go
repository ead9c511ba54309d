package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// A stranded VM went down with a host that shut down cleanly, and still belongs to that host. It gets the hold
// HoldHostShutDown. The delay before it restarts elsewhere counts from the start of that hold, which is in the
// ledger, so every master computes the same deadline.

// offPatience is how long after ShutdownTimeout a host may take to power off, and its BMC to report that.
const offPatience = time.Minute

// stranded reports whether a VM that should run went down with its host.
func (sh *shutdownHandler) stranded(s *ledger.State, vm *ledger.VM) bool {
	view := sh.in.Hosts[vm.Owner]
	if view.Verdict != haven.VerdictShutdown || view.Connected {
		return false
	}
	ownedByThatBoot := vm.Phase != ledger.PhaseFreed && vm.OwnerBoot == s.Hosts[vm.Owner].Boot
	return ownedByThatBoot && vm.Desired == ledger.DesiredRunning && !StaysOffAfterFailure(s, vm)
}

// leftBehind reports whether a VM is stranded although its host's shutdown policy should have moved it elsewhere.
func (sh *shutdownHandler) leftBehind(s *ledger.State, vm *ledger.VM) bool {
	return sh.stranded(s, vm) && sh.failsOver(s, s.Hosts[vm.Owner]) && len(vm.Obstacles()) == 0
}

// failsOver reports whether a host's VMs are to restart elsewhere when it shuts down; see
// mustShutDown.
func (sh *shutdownHandler) failsOver(s *ledger.State, h *ledger.Host) bool {
	policy := sh.cfg.Hosts[h.ID].OnShutdown
	stay := h.Maintenance != nil && h.Maintenance.VMs == ledger.MaintenanceShutdown
	return s.Disarm == nil && !stay && (policy == ShutdownFailover || policy == ShutdownMigrate)
}

// holdStranded holds a VM whose owner does not report, if that host shut down. The hold stays under
// a master that has no verdict yet, and ends with the host's return or a proof.
func (sh *shutdownHandler) holdStranded(s *ledger.State, vm *ledger.VM) {
	h, held := s.Hosts[vm.Owner], vm.Hold.Reason == haven.HoldHostShutDown
	switch {
	case h.Maintenance != nil && !sh.leftBehind(s, vm), held && StaysOffAfterFailure(s, vm):
		if held { // It is down on purpose. The delay begins again when the maintenance ends.
			sh.holdVM(vm, haven.Hold{})
		}
		return
	case !sh.stranded(s, vm):
		return
	case !held && sh.leftBehind(s, vm) && sh.cfg.Hosts[h.ID].HasFenceDevice:
		// The BMC should soon confirm that the host is off, and the VM then restarts. A hold would raise a needless alarm.
		since := sh.leavingSince[h.ID]
		if left := sh.cfg.ShutdownTimeout + offPatience - sh.now.Sub(since); since.IsZero() || left > 0 {
			return
		}
	}
	end, runs := shutdownDeadline(s, vm, sh.cfg.RestartAfterShutdown)
	if runs && end.After(sh.now) && !h.Unregistered(sh.known(h).ListingBoot()) {
		sh.addTimer(Timer{Kind: TimerShutdown, Host: h.ID}, end.Sub(sh.now))
	}
	sh.holdVM(vm, haven.Hold{Reason: haven.HoldHostShutDown, Detail: fmt.Sprintf("its host %s was shut down", h.ID)})
}

// restartsElsewhere reports whether a stranded VM is to start on another host as soon as its own is
// confirmed off.
func (sh *shutdownHandler) restartsElsewhere(s *ledger.State, vm *ledger.VM) bool {
	return sh.leftBehind(s, vm) || (sh.stranded(s, vm) && sh.delayOver(s, vm))
}

// delayOver reports whether a stranded VM has waited for its host for as long as configured.
func (sh *shutdownHandler) delayOver(s *ledger.State, vm *ledger.VM) bool {
	end, runs := shutdownDeadline(s, vm, sh.cfg.RestartAfterShutdown)
	// A new master first gives the host time to report.
	return runs && !sh.now.Before(end) && sh.now.Sub(sh.firstStep) >= settleAfter
}

// shutdownDeadline returns when a stranded VM stops waiting for its host, if it ever does.
func shutdownDeadline(s *ledger.State, vm *ledger.VM, delay time.Duration) (time.Time, bool) {
	waits := vm.Hold.Reason == haven.HoldHostShutDown && vm.Desired == ledger.DesiredRunning
	if !waits || delay <= 0 || len(vm.Obstacles()) > 0 || s.Disarm != nil {
		return time.Time{}, false
	}
	h := s.Hosts[vm.Owner]
	return vm.Hold.Since.Add(delay), h != nil && h.Boot == vm.OwnerBoot && h.Maintenance == nil
}

// OverdueShutdowns returns the hosts that announced a shutdown, are not confirmed off, and have kept a
// VM waiting for longer than delay.
func OverdueShutdowns(s *ledger.State, now time.Time, delay time.Duration) map[haven.HostID]bool {
	overdue := map[haven.HostID]bool{}
	for _, vm := range s.VMs {
		if end, runs := shutdownDeadline(s, vm, delay); runs && now.After(end) && !s.Hosts[vm.Owner].ConfirmedOff() {
			overdue[vm.Owner] = true
		}
	}
	return overdue
}

// strandedIntervention returns the intervention that tells the operator about a stranded VM.
func (al *alerter) strandedIntervention(s *ledger.State, vm *ledger.VM) Intervention {
	h := s.Hosts[vm.Owner]
	iv := Intervention{Host: h.ID, Down: true, Why: fmt.Sprintf("%s was shut down.", h.ID), Advice: plain.HoldAdvice(haven.HoldHostShutDown, h.ID, "")}
	if h.ConfirmedOff() {
		iv.Why = fmt.Sprintf("%s was shut down and is off.", h.ID)
	}
	at := vm.Hold.Since.Add(al.cfg.RestartAfterShutdown).UTC().Format(time.DateTime)
	switch {
	case s.Disarm != nil:
		iv.Why += " Recovery is disarmed, so nothing starts before 'haven arm'."
	case h.Unregistered(al.known(h).ListingBoot()):
		iv.Why = fmt.Sprintf("%s has rebooted, but its agent does not report. Haven gives it a minute, and then starts its VMs on other hosts.", h.ID)
	case al.cfg.RestartAfterShutdown <= 0 || h.Maintenance != nil:
	case h.ConfirmedOff():
		iv.Why += fmt.Sprintf(" Unless it is back by %s UTC, Haven starts its VMs on other hosts.", at)
	case al.cfg.Hosts[h.ID].FenceAfterShutdown:
		iv.Why += fmt.Sprintf(" Unless it is back by %s UTC, Haven fences it if its helper has stopped, and starts its VMs on other hosts once it is confirmed off.", at)
	case al.cfg.Hosts[h.ID].HasFenceDevice:
		iv.Why += fmt.Sprintf(" From %s UTC on, Haven starts its VMs on other hosts if its BMC reports that it is off.", at)
	default:
		iv.Why += " It has no BMC to prove that it is off, so response.shutdown.restart_after does not apply."
	}
	return iv
}
