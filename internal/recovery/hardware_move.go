package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/vmrestart"
)

// This file decides which VMs leave a failing host. The migrator moves them like those of a host in maintenance.

// whyNotEmptiedNow returns what keeps the VMs on a failing host for the time being, or "".
func whyNotEmptiedNow(s *ledger.State, h *ledger.Host, in *Input) string {
	switch view := in.Hosts[h.ID]; {
	case !view.Connected:
		return "its agent does not report"
	case s.Shutdown.Active():
		return "the cluster is shutting down or starting"
	case s.Disarm != nil:
		return "recovery is disarmed"
	case h.Maintenance != nil:
		return "it is in maintenance, which decides about its VMs"
	case view.Verdict == haven.VerdictStorageLost: // A migration would hang, and block the response to that.
		return "it has lost its storage"
	}
	return ""
}

// hardwareRequest returns the migration that is due for each VM of a host, if that is failing. h may be nil.
func hardwareRequest(s *ledger.State, h *ledger.Host, in *Input) (moveRequest, bool) {
	if !h.IsBeingEmptied() || whyNotEmptiedNow(s, h, in) != "" {
		return moveRequest{}, false
	}
	causes := slices.DeleteFunc(slices.Clone(h.Hardware.Faults), func(f ledger.Fault) bool { return !f.MovesVMs() })
	reason := fmt.Sprintf("%s is failing: %s", h.ID, ledger.DescribeFaults(causes))
	return moveRequest{Cause: ledger.MoveHardware, Since: h.Hardware.Emptying.Since, Reason: reason}, true
}

// failingTargets returns the hosts to which a VM does not migrate because they are being emptied, each with the reason.
// Such a host is still better than one that is shutting down.
func failingTargets(s *ledger.State, l pendingMove) map[haven.HostID]string {
	failing := map[haven.HostID]string{}
	for id, h := range s.Hosts {
		if h.IsBeingEmptied() && id != l.vm.Owner && l.want.Cause != ledger.MoveShutdown {
			failing[id] = fmt.Sprintf("its hardware is failing (if it is not, run 'haven host acknowledge %s')", id)
		}
	}
	return failing
}

// hardwareAllowsReturn reports whether a VM may go back to the host that it left for planned work. It does not go to
// worse hardware, except in a roll, which needs the room for the next host's VMs.
func hardwareAllowsReturn(s *ledger.State, vm *ledger.VM) bool {
	home := vm.ReturnTo.Host
	return s.Rollout.Active() || degreeOf(s, home) <= degreeOf(s, vm.Owner)
}

// ofOneFailingHost drops the pending migrations from all failing hosts but one: the host that VMs are leaving now, or
// else the one that began to fail first and has a VM that can move.
func (mg *migrator) ofOneFailingHost(s *ledger.State, all []pendingMove, inFlight map[haven.HostID]int) []pendingMove {
	byHost := map[haven.HostID][]pendingMove{}
	for _, l := range all {
		if l.want.Cause == ledger.MoveHardware {
			byHost[l.vm.Owner] = append(byHost[l.vm.Owner], l)
		}
	}
	if len(byHost) == 0 {
		return all
	}
	hosts := slices.SortedFunc(maps.Keys(byHost), func(a, b haven.HostID) int {
		return cmp.Or(byHost[a][0].want.Since.Compare(byHost[b][0].want.Since), cmp.Compare(a, b))
	})
	turn := hostBeingLeft(s)
	for i := 0; turn == ""; i++ {
		if i == len(hosts)-1 || mg.canMoveAny(s, byHost[hosts[i]], inFlight) {
			turn = hosts[i]
		}
	}
	return slices.DeleteFunc(all, func(l pendingMove) bool { return l.want.Cause == ledger.MoveHardware && l.vm.Owner != turn })
}

// hostBeingLeft returns the failing host from which a VM is migrating, or "". The migration from a host that has died
// may stay open for long, and transfers nothing.
func hostBeingLeft(s *ledger.State) (host haven.HostID) {
	for _, vm := range s.VMs {
		m := vm.OpenMigration()
		if m != nil && m.Request.Cause == ledger.MoveHardware && vm.Runs() && vm.Hold.Reason == "" {
			host = max(host, m.From)
		}
	}
	return host
}

// canMoveAny reports whether one of the VMs has a target, or only waits for a free slot. If none has, it records why.
func (mg *migrator) canMoveAny(s *ledger.State, moves []pendingMove, inFlight map[haven.HostID]int) bool {
	placed := mg.planMoves(s, moves, inFlight)
	if slices.ContainsFunc(placed, func(p vmrestart.Placement) bool { return p.Host != "" || p.Hold == "" }) {
		return true
	}
	for i, p := range placed {
		if mg.obstaclesConfirmed(s, moves[i]) {
			mg.deferMove(s, moves[i], p.Hold, p.Why)
		}
	}
	return false
}

// whyStuck returns why a VM cannot make a requested migration, or "" if it has not been tried or is tried again.
func whyStuck(vm *ledger.VM, request ledger.MigrationRequest) string {
	switch last := vm.Migration; {
	case last == nil || !last.Request.Same(request):
		return ""
	case last.Result == ledger.MoveWaits:
		return strings.TrimRight(last.Detail, ". ")
	case OutOfTries(vm):
		const text = "its migration failed %d times: %s (to try again, run 'haven vm migrate %s')"
		return fmt.Sprintf(text, last.Tries, strings.TrimRight(last.Detail, ". "), vmArgument(vm.Name))
	}
	return ""
}

// strandedRetry is how long after it could not leave a failing host an unprotected VM is tried again.
const strandedRetry = 10 * time.Minute

// strandedVM is an unprotected VM that could not leave a failing host. It is not tracked while it waits, because its
// autostart would be off if the host rebooted (P12).
type strandedVM struct {
	request ledger.MigrationRequest
	at      time.Time
	why     string
}

// leavesFailingHost reports whether an unprotected VM is to be tracked, so that it can leave a failing host.
func (pr *protector) leavesFailingHost(s *ledger.State, host haven.HostID, id haven.VMID) bool {
	want, due := hardwareRequest(s, s.Hosts[host], &pr.in)
	last := pr.stranded[id]
	return due && (!last.request.Same(want.MigrationRequest) || pr.now.Sub(last.at) >= strandedRetry)
}

// noteStranded updates the unprotected VMs that cannot leave a failing host, and adds them to the output.
func (pr *protector) noteStranded(s *ledger.State) {
	pr.out.Stranded = map[haven.VMID]string{}
	var requests []ledger.MigrationRequest
	for _, h := range s.Hosts {
		want, due := hardwareRequest(s, h, &pr.in)
		if !due {
			continue
		}
		requests = append(requests, want.MigrationRequest)
		for _, vm := range vmsOn(s, h) {
			if why := whyStuck(vm, want.MigrationRequest); vm.Unprotected && why != "" {
				pr.stranded[vm.ID] = strandedVM{want.MigrationRequest, pr.now, why}
			}
		}
	}
	maps.DeleteFunc(pr.stranded, func(_ haven.VMID, last strandedVM) bool { return !slices.ContainsFunc(requests, last.request.Same) })
	for id, last := range pr.stranded {
		pr.out.Stranded[id] = last.why
	}
}

// StayingVM is a VM that cannot leave a failing host.
type StayingVM struct {
	VM        haven.VMID
	Name, Why string
}

// HardwareResponse says what Haven does about a host that is degraded or failing, as a sentence without its full
// stop, and which VMs cannot leave it. stranded is Output.Stranded.
func HardwareResponse(s *ledger.State, h *ledger.Host, in *Input, cfg *Config, stranded map[haven.VMID]string) (string, []StayingVM) {
	if h.Hardware.Degree() < haven.DegreeFailing {
		return "Haven moves no VM, and gives it VMs only if no other host can take them", nil
	}
	want, due := hardwareRequest(s, h, in)
	if !due {
		return "Haven does not move its VMs, because " + whyNotEmptied(s, h, in, cfg), nil
	}
	var staying []StayingVM
	leaving := 0
	for _, info := range in.Hosts[h.ID].CurrentInventory().VMs {
		if !info.State.Present() {
			continue
		}
		if why := whyStays(s.VMs[info.ID], info, want, stranded); why != "" {
			staying = append(staying, StayingVM{VM: info.ID, Name: info.Name, Why: why})
		} else {
			leaving++
		}
	}
	slices.SortFunc(staying, func(a, b StayingVM) int { return natural.Compare(a.Name, b.Name) })
	switch other := hostBeingLeft(s); {
	case leaving > 0 && other != "" && other != h.ID:
		return fmt.Sprintf("Haven migrates its VMs to other hosts once those of %s have left", other), staying
	case leaving > 0:
		return "Haven is migrating its VMs to other hosts", staying
	case len(staying) > 0:
		return "Haven has moved the VMs that it can, and stops none", staying
	}
	return "No VM runs there, and none migrates to it", nil
}

// whyStays returns why a VM cannot leave a failing host, or "". vm is nil if the ledger does not have it.
func whyStays(vm *ledger.VM, info haven.VMInfo, want moveRequest, stranded map[haven.VMID]string) string {
	switch {
	case info.State == haven.VMMigrating, info.StateClass() == haven.ClassMoving:
		return ""
	case vm == nil:
		return cmp.Or(WhyNotTrackable(info), stranded[info.ID])
	case vm.MoveRequest != nil && vm.MoveRequest.At.After(want.Since): // It comes first.
		return whyStuck(vm, ledger.MigrationRequest{Cause: ledger.MoveOperator, Since: vm.MoveRequest.At})
	}
	return whyStuck(vm, want.MigrationRequest)
}

// whyNotEmptied returns why no migration is due for the VMs of a failing host.
func whyNotEmptied(s *ledger.State, h *ledger.Host, in *Input, cfg *Config) string {
	isOwn := func(f ledger.Fault) bool { return f.Degree() == haven.DegreeFailing && !f.Shared }
	switch {
	case cfg.Hardware != haven.HardwareMigrate:
		return "response.hardware.action is " + string(cfg.Hardware)
	case !slices.ContainsFunc(h.Hardware.Faults, isOwn):
		return "most hosts have that fault"
	case !slices.ContainsFunc(h.Hardware.Faults, ledger.Fault.MovesVMs):
		return "the same part has made it do so within the last week"
	}
	return cmp.Or(whyNotEmptiedNow(s, h, in), "the part does not read as failed now")
}
