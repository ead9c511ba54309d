package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// networkNoReturn is how long Haven does not by itself move a VM back to the host that it left for
// a lost network. The ledger has that move, so the limit outlasts a change of master.
const networkNoReturn = time.Hour

func networkPolicy(s *ledger.State, vm *ledger.VM, cfg *Config) haven.NetworkLostPolicy {
	if w := s.Overrides[vm.ID]; w != nil && w.Policy.NetworkLost != "" {
		return w.Policy.NetworkLost
	}
	return cmp.Or(vm.Facts.Policy.NetworkLost, cfg.NetworkLost)
}

// WatchedNetworks returns a VM's networks, unless its policy ignores them.
func WatchedNetworks(s *ledger.State, vm *ledger.VM, cfg *Config) []haven.GuestNetwork {
	if networkPolicy(s, vm, cfg) == haven.NetworkLostIgnore {
		return nil
	}
	return vm.Facts.Needs.GuestNetworks()
}

// LostNetworks returns the networks from which a running, protected VM is cut off.
func LostNetworks(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config) []haven.GuestNetwork {
	switch {
	case !in.Networks.HasFaults:
		return nil
	case !vm.Runs() || vm.Unprotected || s.OptedOut(vm.ID):
		return nil
	case !in.Hosts[vm.Owner].Connected: // The state of a silent host's networks is unknown.
		return nil
	}
	return in.Networks.Down(WatchedNetworks(s, vm, cfg), vm.Owner)
}

// NetworkProblems describes networks that are down on a host.
func NetworkProblems(state guestnet.State, down []haven.GuestNetwork, host haven.HostID) string {
	all := make([]string, len(down))
	for i, n := range down {
		all[i] = state.Problem(n, host)
	}
	return plain.JoinAtMost(all, 3)
}

// networksUnread reports whether a VM's record comes from an older version, which did not record the networks to
// which the VM is connected. Its definition must then be read again.
func networksUnread(vm *ledger.VM) bool {
	return len(vm.Facts.Needs.Connected) == 0 && len(vm.Facts.Needs.GuestNetworks()) > 0
}

const operatorComesFirst = "the migration that an operator requested comes first"

// whyNoNetworkMoves returns what keeps Haven from moving a VM because of its networks, whatever its policy, or "".
func whyNoNetworkMoves(s *ledger.State, vm *ledger.VM) string {
	switch {
	case s.Shutdown.Active():
		return "the cluster is shutting down or starting"
	case s.Disarm != nil:
		return "recovery is disarmed"
	case s.Hosts[vm.Owner].Maintenance != nil:
		return "its host is in maintenance"
	}
	return ""
}

// networkMove returns the migration that is due for a VM that is cut off, or why there is none.
func networkMove(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config, lost []haven.GuestNetwork) (want moveRequest, whyNot string) {
	state := in.Networks
	first := state.Networks[lost[0]]
	lost = slices.DeleteFunc(slices.Clone(lost), func(n haven.GuestNetwork) bool { return state.Networks[n].Widespread })
	switch {
	case len(lost) == 0 && len(first.Faulty) == 1:
		return want, "that network is not known to work on any other host"
	case len(lost) == 0:
		return want, "most hosts have lost that network"
	case networkPolicy(s, vm, cfg) != haven.NetworkLostMigrate:
		return want, "its network_lost policy is report"
	case whyNoNetworkMoves(s, vm) != "":
		return want, whyNoNetworkMoves(s, vm)
	}
	since := in.Now
	for _, n := range lost {
		if at := state.Of(n, vm.Owner).Since; at.Before(since) {
			since = at
		}
	}
	if vm.MoveRequest != nil && vm.MoveRequest.At.After(since) { // An older request may have failed long ago.
		return want, operatorComesFirst
	}
	if in.Now.Sub(since) < cfg.NetworkLostDelay {
		return want, "the network has not been down for " + plain.Duration(cfg.NetworkLostDelay) + " yet"
	}
	unfit := NetworkUnfit(s, vm, in, cfg, true)
	for host := range state.Networks[lost[0]].Hosts {
		if unfit[host] == "" && !slices.ContainsFunc(lost, func(n haven.GuestNetwork) bool { return !state.Of(n, host).Steady }) {
			want.among = append(want.among, host)
		}
	}
	if len(want.among) == 0 {
		if left := vm.LostNetwork; left != nil && in.Now.Sub(left.At) < networkNoReturn && state.Of(lost[0], left.Host).Steady {
			return want, fmt.Sprintf("it lost a network on %s within the last hour, and no other host can take it", left.Host)
		}
		return want, "no other host has had its networks for long enough"
	}
	want.MigrationRequest = ledger.MigrationRequest{Cause: ledger.MoveNetwork, Since: since, Reason: fmt.Sprintf("on %s, %s", vm.Owner, NetworkProblems(state, lost, vm.Owner))}
	return want, ""
}

// networkRequest returns the migration that a lost network calls for, if any.
func (mg *migrator) networkRequest(s *ledger.State, vm *ledger.VM) (moveRequest, bool) {
	if want, due := mg.cutOffRequest(s, vm); due {
		return want, true
	}
	lost := LostNetworks(s, vm, &mg.in, &mg.cfg)
	if len(lost) == 0 {
		return moveRequest{}, false
	}
	want, whyNot := networkMove(s, vm, &mg.in, &mg.cfg, lost)
	return want, whyNot == ""
}

// networkMoveUseless reports whether the target has lost networks too, or the policy has changed. A move
// goes on if only the source's link returns, because that may be flapping. That of a guest that was cut
// off ends when its traffic returns.
func (mg *migrator) networkMoveUseless(s *ledger.State, vm *ledger.VM, mig *ledger.Migration) bool {
	if mig.Request.CutOff {
		return vm.CurrentCutOff() == nil
	}
	down := func(host haven.HostID) int { return len(mg.in.Networks.Down(WatchedNetworks(s, vm, &mg.cfg), host)) }
	return networkPolicy(s, vm, &mg.cfg) != haven.NetworkLostMigrate || down(mig.To) >= max(1, down(mig.From))
}

// NetworkStatus says why a VM is cut off, and what Haven does about it. Both are empty if it is not.
func NetworkStatus(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config) (problem, response string) {
	lost := LostNetworks(s, vm, in, cfg)
	if len(lost) == 0 {
		return "", ""
	}
	problem = NetworkProblems(in.Networks, lost, vm.Owner)
	want, whyNot := networkMove(s, vm, in, cfg, lost)
	switch {
	case vm.OpenMigration() != nil:
		response = "Haven is moving it to " + string(vm.Migration.To)
	case vm.CurrentCutOff() != nil && cutOffByHaven(vm):
		response, _ = CutOffResponse(s, vm, in, cfg)
	case whyNot != "":
		response = "Haven does not move it, because " + whyNot
	default:
		response, _ = moveProgress(vm, want.MigrationRequest)
	}
	return problem, response
}

// NetworkUnfit returns the hosts to which a running VM should not migrate because it would lose a network there,
// each with the reason. unasked is set for a migration that Haven begins by itself, which also avoids hosts whose
// links may be flapping.
func NetworkUnfit(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config, unasked bool) map[haven.HostID]string {
	unfit := map[haven.HostID]string{}
	if left := vm.LostNetwork; unasked && left != nil && in.Now.Sub(left.At) < networkNoReturn {
		unfit[left.Host] = "the VM lost a network there within the last hour"
	}
	for _, n := range WatchedNetworks(s, vm, cfg) {
		if in.Networks.Of(n, vm.Owner).Works == haven.No {
			continue
		}
		for _, host := range in.Networks.Networks[n].Faulty {
			if !in.Networks.Of(n, host).Recovering() {
				unfit[host] = in.Networks.Problem(n, host)
			} else if unasked {
				unfit[host] = n.String() + " was down a short time ago"
			}
		}
	}
	return unfit
}
