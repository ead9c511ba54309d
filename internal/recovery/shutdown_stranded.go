package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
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
	case s.OutOfService(h) && !sh.leftBehind(s, vm), held && StaysOffAfterFailure(s, vm):
		if held { // It is down on purpose. The delay begins again when the maintenance ends.
			sh.holdVM(vm, haven.Hold{})
		}
		return
	case !sh.stranded(s, vm), sh.freeIfEnded(s, vm):
		return
	case !held && sh.leftBehind(s, vm) && sh.cfg.Hosts[h.ID].HasFenceDevice:
		// The BMC should soon confirm that the host is off, and the VM then restarts. A hold would raise a needless alarm.
		since := sh.leavingSince[h.ID]
		if left := sh.cfg.ShutdownTimeout + offPatience - sh.now.Sub(since); since.IsZero() || left > 0 {
			return
		}
	}
	end, runs := shutdownDeadline(s, vm, sh.cfg.RestartAfterShutdown)
	if runs && !h.ConfirmedOff() {
		sh.inventories.handOver(s) // A witness cannot read whether the host has stopped its guests.
	}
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
	return vm.Hold.Since.Add(delay), h != nil && h.Boot == vm.OwnerBoot && !s.OutOfService(h)
}

// OverdueShutdowns returns the hosts that announced a shutdown, are not confirmed off, and have kept a
// VM waiting for longer than delay that only a proof can free.
func OverdueShutdowns(s *ledger.State, now time.Time, delay time.Duration, known func(*ledger.Host) *knowledge.Host) map[haven.HostID]bool {
	overdue := map[haven.HostID]bool{}
	for _, vm := range s.VMs {
		end, runs := shutdownDeadline(s, vm, delay)
		if !runs || !now.After(end) {
			continue
		}
		if h := s.Hosts[vm.Owner]; !h.ConfirmedOff() && !needsNoProof(s, vm, known(h)) {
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
	case al.cfg.RestartAfterShutdown <= 0 || s.OutOfService(h):
	case h.ConfirmedOff():
		iv.Why += fmt.Sprintf(" Unless it is back by %s UTC, Haven starts its VMs on other hosts.", at)
	case needsNoProof(s, vm, al.known(h)):
		iv.Why += fmt.Sprintf(" It has stopped its guests, so it keeps its power. Unless it is back by %s UTC, Haven starts its VMs on other hosts.", at)
		if sign := whyMayRunAgain(al.known(h)); sign != "" && al.now.Sub(vm.Hold.Since) > al.cfg.RestartAfterShutdown {
			iv.Why = fmt.Sprintf("%s stopped its guests and shut down, but %s. Its VMs may have been started there again.", h.ID, sign)
			iv.Advice = holds.RepairRunningHost().For(h.ID, "")
		}
	case al.cfg.Hosts[h.ID].FenceAfterShutdown:
		iv.Why += fmt.Sprintf(" Unless it is back by %s UTC, Haven fences it if its helper has stopped, and starts its VMs on other hosts once it is confirmed off.", at)
	case al.cfg.Hosts[h.ID].HasFenceDevice:
		iv.Why += fmt.Sprintf(" From %s UTC on, Haven starts its VMs on other hosts if its BMC reports that it is off.", at)
	default:
		iv.Why += " It has no BMC to prove that it is off, and no heartbeat shows that it stopped its guests, so response.shutdown.restart_after does not apply."
	}
	return iv
}
