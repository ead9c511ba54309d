package recovery

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// This file decides about the one live migration of a guest that is cut off. The migrator carries it out like any
// other migration for a lost network.

// cutOffPlan is what Haven does about a guest that is cut off.
type cutOffPlan struct {
	// want is valid only if whyNot is empty.
	want   moveRequest
	whyNot string
	// passes is set if whyNot ends without an operator.
	passes bool
}

// planForCutOff decides whether a guest that is cut off migrates. The ledger need not know yet that it is.
func planForCutOff(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config) cutOffPlan {
	cut := vm.CurrentCutOff()
	if cut == nil {
		cut = &ledger.CutOff{Since: in.Now}
	}
	policy, placed := networkPolicy(s, vm, cfg), cutOffByHaven(vm)
	switch {
	case s.Level < ledger.GuestStatusLevel:
		return cutOffPlan{whyNot: "the upgrade of the cluster is not finished"}
	case policy == haven.NetworkLostIgnore:
		return cutOffPlan{whyNot: "its network_lost policy is ignore"}
	case hasHadItsTry(vm, in):
		earlier := vm.Verification.Earlier.Host
		return cutOffPlan{whyNot: fmt.Sprintf("it was cut off on %s too, and Haven tries only one other host", earlier)}
	case !placed && policy != haven.NetworkLostMigrate:
		return cutOffPlan{whyNot: "no move by Haven has caused this, and its network_lost policy is report"}
	case !placed && (vm.Unprotected || s.OptedOut(vm.ID)):
		return cutOffPlan{whyNot: "no move by Haven has caused this, and it is not protected"}
	case whyNoNetworkMoves(s, vm) != "":
		return cutOffPlan{whyNot: whyNoNetworkMoves(s, vm)}
	case vm.MoveRequest != nil && vm.MoveRequest.At.After(cut.Since):
		return cutOffPlan{whyNot: operatorComesFirst}
	case !placed && len(LostNetworks(s, vm, in, cfg)) > 0:
		return cutOffPlan{whyNot: "one of its networks is down on its host, and the rules for that apply"}
	case !placed && in.Now.Sub(cut.Since) < cfg.NetworkLostDelay:
		return cutOffPlan{whyNot: "it has not been cut off for " + plain.Duration(cfg.NetworkLostDelay) + " yet", passes: true}
	}
	reason := fmt.Sprintf("on %s, its guest is cut off from %s", vm.Owner, pathText(cut.Path))
	return cutOffPlan{want: moveRequest{Cause: ledger.MoveNetwork, Since: cut.Since, Reason: reason, CutOff: true}}
}

// beganWithMove reports whether a guest that is cut off has not worked since its latest move.
func beganWithMove(v *ledger.Verification) bool {
	return v != nil && (v.Open() || v.Result == gueststatus.ResultCutOff)
}

// cutOffByHaven reports whether a guest that is cut off has not worked since Haven put it on its host.
func cutOffByHaven(vm *ledger.VM) bool {
	v := vm.CurrentVerification()
	return beganWithMove(v) && !v.ByHand
}

// hasHadItsTry reports whether a guest was already cut off before its latest move, and has not worked since. If Haven
// could not tell, that counts for networkNoReturn.
func hasHadItsTry(vm *ledger.VM, in *Input) bool {
	v := vm.CurrentVerification()
	if v == nil || v.Earlier == nil || v.Result == gueststatus.ResultWorks {
		return false
	}
	return beganWithMove(v) || in.Now.Sub(v.ResultAt) < networkNoReturn
}

// cutOffRequest returns the migration that is due for a guest that is cut off, if any.
func (mg *migrator) cutOffRequest(s *ledger.State, vm *ledger.VM) (moveRequest, bool) {
	if vm.CurrentCutOff() == nil {
		return moveRequest{}, false
	}
	if report, _ := currentGuestReport(vm, &mg.in); report.Status.State == gueststatus.Working {
		return moveRequest{}, false // The ledger is about to learn that.
	}
	plan := planForCutOff(s, vm, &mg.in, &mg.cfg)
	return plan.want, plan.whyNot == ""
}

// The ranks of the hosts for a guest that is cut off. They count for less than those of lastChoices.
const (
	rankCameFrom = iota
	rankHasTraffic
	rankUntested
	cutOffRanks
	// rankBeingEmptied is worse than any other rank of a host whose networks work.
	rankBeingEmptied = ledger.MaxAttempts
)

// rankForCutOff refines the ranks of lastChoices, so that hosts on which the guest's network is known to work come first.
func (mg *migrator) rankForCutOff(s *ledger.State, vm *ledger.VM, ranks map[haven.HostID]int) {
	v, path := vm.CurrentVerification(), vm.CurrentCutOff().Path
	for _, id := range mg.hostIDs {
		view := mg.in.Hosts[id]
		ranks[id] *= cutOffRanks
		switch {
		case s.Hosts[id].Maintenance != nil:
			ranks[id] = rankBeingEmptied
		case view.Quarantine != "":
			ranks[id] += rankUntested
		case beganWithMove(v) && v.From == id:
			ranks[id] += rankCameFrom
		case reachesAGuest(view, path):
			ranks[id] += rankHasTraffic
		default:
			ranks[id] += rankUntested
		}
	}
}

// offerEmptiedHosts lets the planner use the hosts in maintenance to which a guest that is cut off may return. It
// returns why each of them refuses other VMs.
func (mg *migrator) offerEmptiedHosts(s *ledger.State, hosts []vmrestart.PlanHost, all []pendingMove) map[haven.HostID]string {
	refusals := map[haven.HostID]string{}
	for _, l := range all {
		if !l.want.CutOff {
			continue
		}
		for i, candidate := range hosts {
			if refusals[candidate.ID] == "" && s.MayReturnTo(l.vm, s.Hosts[candidate.ID]) {
				refusals[candidate.ID] = candidate.Refuses
				hosts[i].Refuses = whyRefusesDespiteMaintenance(s, mg.in, candidate.ID)
			}
		}
	}
	return refusals
}

// keepOffEmptiedHosts rules out those of the hosts from offerEmptiedHosts to which a VM may not return.
func keepOffEmptiedHosts(s *ledger.State, l pendingMove, refusals map[haven.HostID]string, want *vmrestart.PlanVM) {
	for host, why := range refusals {
		if !l.want.CutOff || !s.MayReturnTo(l.vm, s.Hosts[host]) {
			want.Lacks = withReasons(map[haven.HostID]string{host: why}, want.Lacks)
		}
	}
}

// CutOffResponse says what Haven does about a VM whose guest is cut off or detached, as a sentence without its full
// stop. final is set if Haven will not move it, so that a person must act. vm may be nil.
func CutOffResponse(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config) (response string, final bool) {
	if vm == nil || !vm.Runs() {
		return "Haven does not move it", true
	}
	if m := vm.OpenMigration(); m != nil {
		return "Haven is moving it to " + string(m.To), false
	}
	report, _ := in.Hosts[vm.Owner].GuestReport(vm.ID)
	_, isCutOff := cutOffPath(report, vm.CurrentVerification())
	if !isCutOff && vm.CurrentCutOff() == nil {
		return "Haven does not move it", true
	}
	h := s.Hosts[vm.Owner]
	if s.Disarm == nil && !hasHadItsTry(vm, in) && s.MaintenanceOf(h, vm) == ledger.MaintenanceMigrate {
		return moveProgress(vm, ledger.MigrationRequest{Cause: ledger.MoveMaintenance, Since: h.Maintenance.At})
	}
	plan := planForCutOff(s, vm, in, cfg)
	if plan.whyNot != "" {
		return "Haven does not move it, because " + plan.whyNot, !plan.passes
	}
	return moveProgress(vm, plan.want.MigrationRequest)
}

// moveProgress says how far the request to move a VM away from a lost network is, while no migration is open. final
// is set if it needs an operator.
func moveProgress(vm *ledger.VM, request ledger.MigrationRequest) (response string, final bool) {
	last := vm.Migration
	if last == nil || !last.Request.Same(request) || last.Detail == "" {
		return "Haven is about to move it", false
	}
	return "Haven could not move it: " + strings.TrimSuffix(last.Detail, "."), last.Result == ledger.MoveWaits || OutOfTries(vm)
}

// AwaitedGuest says why planned work waits for a guest that it has moved, as a clause that begins with the VM's name.
// final is set if that needs an operator.
func AwaitedGuest(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config) (why string, final bool) {
	cut := vm.CurrentCutOff()
	if cut == nil {
		if m := vm.OpenMigration(); m != nil {
			return fmt.Sprintf("%s is migrating to %s", vm.Name, m.To), false
		}
		return fmt.Sprintf("%s has not shown yet that it can be reached on %s", vm.Name, vm.Owner), false
	}
	response, final := CutOffResponse(s, vm, in, cfg)
	why = fmt.Sprintf("%s is cut off from %s on %s. %s", vm.Name, pathText(cut.Path), vm.Owner, response)
	if final {
		const advice = ". Repair that network or, if the guest is fine, run 'haven vm set %s network_lost=ignore'"
		why += fmt.Sprintf(advice, vmArgument(vm.Name))
	}
	return why, final
}

// pathText returns a name such as "bridge br0 (IPv4)".
func pathText(p gueststatus.Path) string {
	if p.Family == "" {
		return p.Network.String()
	}
	return fmt.Sprintf("%s (%s)", p.Network, p.Family)
}
