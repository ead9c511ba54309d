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

// rankByNetworks adds to the planner's ranks, so that hosts on which one of the networks is down
// come last among those that can start the VM.
func rankByNetworks(ranks map[haven.HostID]int, state guestnet.State, networks []haven.GuestNetwork) map[haven.HostID]int {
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
	if len(all) == 0 {
		return ranks
	}
	for host, rank := range ranks {
		all[host] += rank
		if rank > ledger.MaxAttempts { // The host lacks something that the VM needs, so it must stay the worst choice.
			all[host] += offlineRank * len(networks)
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
		want.Failed = rankByNetworks(want.Failed, pl.in.Networks, WatchedNetworks(s, vm, &pl.cfg))
	}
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
// down, the VM cannot wait, so those targets only become the last choice.
func (mg *migrator) keepNetworks(s *ledger.State, l pendingMove, want *vmrestart.PlanVM) {
	want.Failed = rankByNetworks(want.Failed, mg.in.Networks, WatchedNetworks(s, l.vm, &mg.cfg))
	if l.want.Cause != ledger.MoveShutdown {
		asked := l.want.Cause == "" || l.want.Cause == ledger.MoveOperator || l.want.Cause == ledger.MoveMaintenance
		want.Lacks = withReasons(want.Lacks, NetworkUnfit(s, l.vm, &mg.in, &mg.cfg, !asked))
	}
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
func (o *PlanningInput) addNetworks(s *ledger.State, state guestnet.State, cfg *Config) {
	if !state.HasFaults {
		return
	}
	o.Offline = map[haven.VMID]map[haven.HostID]string{}
	first := map[string]*vmrestart.PlanVM{}
	for i := range o.VMs {
		vm := &o.VMs[i]
		networks := WatchedNetworks(s, s.VMs[vm.ID], cfg)
		key := fmt.Sprint(networks)
		if same := first[key]; same != nil {
			vm.Failed, o.Offline[vm.ID] = same.Failed, o.Offline[same.ID]
			continue
		}
		first[key] = vm
		vm.Failed = rankByNetworks(nil, state, networks)
		o.Offline[vm.ID] = map[haven.HostID]string{}
		for host := range vm.Failed {
			if down := state.Down(networks, host); len(down) > 0 {
				o.Offline[vm.ID][host] = NetworkProblems(state, down, host)
			}
		}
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
