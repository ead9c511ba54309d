package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// NetworksWait is the longest time for which a new master delays restarts to ask the hosts which networks work.
	NetworksWait = 2 * time.Second
	// networkPatience is the number of failed starts after which a VM also tries hosts without its network.
	networkPatience = 3
	// offlineRank is the penalty for a host on which one of a VM's networks is down. It makes that host a worse choice
	// than any host on which the VM's start has merely failed.
	offlineRank = ledger.MaxAttempts + 2
)

// rankByNetworks adds to the planner's ranks, so that hosts on which one of the networks is down, and those in
// cutOff, come last among those that can start the VM.
func rankByNetworks(
	ranks map[haven.HostID]int, state guestnet.State, networks []haven.GuestNetwork, cutOff []haven.HostID,
) map[haven.HostID]int {
	all := map[haven.HostID]int{}
	for _, n := range networks {
		for _, host := range state.Networks[n].Faulty {
			if state.Of(n, host).Recovering() {
				all[host] = max(all[host], 1)
			} else {
				all[host] += offlineRank
			}
		}
	}
	for _, host := range cutOff {
		all[host] = max(all[host], offlineRank)
	}
	if len(all) == 0 {
		return ranks
	}
	for host, rank := range ranks {
		all[host] += rank
		if rank > ledger.MaxAttempts { // The host lacks something that the VM needs, so it must stay the worst choice.
			all[host] += offlineRank * max(1, len(networks))
		}
	}
	return all
}

// avoidLostNetworks makes hosts without a VM's networks the last choice for its start.
func (pl *placer) avoidLostNetworks(s *ledger.State, vm *ledger.VM, want *vmrestart.PlanVM) {
	failed := 0
	for _, a := range vm.Attempts {
		if !a.DisksLocked && !a.StoppedUnexpectedly && !a.At.Before(vm.QueuedAt) {
			failed += 1 + a.MergedCount
		}
	}
	if failed < networkPatience {
		pl.rankByNetworks(s, vm, want)
	}
}

// rankByNetworks makes the hosts on which a VM would lack a network its last choice.
func (pl *placer) rankByNetworks(s *ledger.State, vm *ledger.VM, want *vmrestart.PlanVM) {
	cutOff := pl.cutOffHosts(s).lastChoicesFor(s, vm, pl.now, &pl.cfg)
	want.Failed = rankByNetworks(want.Failed, pl.in.Networks, WatchedNetworks(s, vm, &pl.cfg), cutOff)
}

// awaitsNetworks reports whether a VM's start must wait because this master is new, and has not yet asked all
// hosts which networks work.
func (pl *placer) awaitsNetworks(s *ledger.State, vm *ledger.VM) bool {
	if pl.now.Sub(pl.firstStep) >= NetworksWait || len(WatchedNetworks(s, vm, &pl.cfg)) == 0 {
		return false
	}
	pl.wake(100 * time.Millisecond)
	return slices.ContainsFunc(pl.hostIDs, func(id haven.HostID) bool {
		return pl.in.Hosts[id].Connected && s.Hosts[id].Role != haven.RoleWitness && !pl.in.Networks.Asked[id]
	})
}

// keepNetworks rules out the migration targets on which a VM would lose a network. If the VM's host is shutting
// down, the VM cannot wait, so those targets only become the last choice. From a failing host, it goes to one whose
// links may be flapping, but not to one where it is known to be cut off.
func (mg *migrator) keepNetworks(s *ledger.State, l pendingMove, want *vmrestart.PlanVM) {
	mg.placement.rankByNetworks(s, l.vm, want)
	if l.want.Cause != ledger.MoveShutdown {
		canWait := !l.want.asked() && l.want.Cause != ledger.MoveHardware
		want.Lacks = withReasons(want.Lacks, NetworkUnfit(s, l.vm, &mg.in, &mg.cfg, canWait))
	}
	want.Lacks = withReasons(mg.cutOffHosts(s).unfitFor(s, l, mg.now, &mg.cfg), want.Lacks)
	if l.want.CutOff { // NetworkUnfit allows these hosts if the network is down on the VM's own host too.
		want.Lacks = withReasons(want.Lacks, hostsWithout(mg.in.Networks, l.vm.CurrentCutOff().Path.Network))
	}
}

// hostsWithout returns the hosts on which a network is down, each with the reason.
func hostsWithout(state guestnet.State, n haven.GuestNetwork) map[haven.HostID]string {
	down := map[haven.HostID]string{}
	for _, host := range state.Networks[n].Faulty {
		if state.Of(n, host).Works == haven.No {
			down[host] = state.Problem(n, host)
		}
	}
	return down
}

// withReasons merges two maps of reasons without modifying either. For a host that is in both, first wins.
func withReasons(first, more map[haven.HostID]string) map[haven.HostID]string {
	switch {
	case len(more) == 0:
		return first
	case len(first) == 0:
		return more
	}
	all := maps.Clone(more)
	maps.Copy(all, first)
	return all
}

// addNetworks ranks the hosts for each VM as a restart would. VMs with the same networks share their maps.
func (o *PlanningInput) addNetworks(s *ledger.State, in *Input, cfg *Config) {
	state, cutOffHosts := in.Networks, findCutOffHosts(s, in)
	first := map[string]*vmrestart.PlanVM{}
	for i := range o.VMs {
		vm, record := &o.VMs[i], s.VMs[o.VMs[i].ID]
		cutOff := cutOffHosts.lastChoicesFor(s, record, in.Now, cfg)
		if !state.HasFaults && len(cutOff) == 0 {
			continue
		}
		if o.Offline == nil {
			o.Offline = map[haven.VMID]map[haven.HostID]string{}
		}
		networks := WatchedNetworks(s, record, cfg)
		offline := cutOffHosts.markedProblems(s, record, cfg)
		key := fmt.Sprint(networks, cutOff, offline)
		if same := first[key]; same != nil {
			vm.Failed, o.Offline[vm.ID] = same.Failed, o.Offline[same.ID]
			continue
		}
		first[key] = vm
		vm.Failed = rankByNetworks(nil, state, networks, cutOff)
		for host := range vm.Failed {
			if down := state.Down(networks, host); len(down) > 0 {
				offline[host] = NetworkProblems(state, down, host)
			}
		}
		o.Offline[vm.ID] = offline
	}
}

// RestartedOffline returns, for each host, the names of the VMs whose networks work now, but that would restart
// without one of them if the host failed. unplaced is the result of Unplaced.
func (o PlanningInput) RestartedOffline(unplaced map[haven.HostID][]vmrestart.Placement) map[haven.HostID][]string {
	if len(o.Offline) == 0 {
		return nil
	}
	names := map[haven.VMID]string{}
	o.VMs = slices.Clone(o.VMs)
	for i := range o.VMs {
		vm := &o.VMs[i]
		if offline := o.Offline[vm.ID]; len(offline) > 0 && offline[vm.Last] == "" {
			vm.Lacks, names[vm.ID] = withReasons(vm.Lacks, offline), vm.Name
		}
	}
	all := map[haven.HostID][]string{}
	for host, left := range o.Unplaced() {
		for _, p := range left {
			if name, ok := names[p.VM]; ok && !slices.ContainsFunc(unplaced[host], func(q vmrestart.Placement) bool { return q.VM == p.VM }) {
				all[host] = append(all[host], name)
			}
		}
	}
	return all
}
