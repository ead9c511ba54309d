package failover

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// Networks is what the master knows about the guests' networks.
type Networks struct {
	guestnet.State
	// Lost has the networks that are down on each host.
	Lost map[haven.HostID][]recovery.NetworkFault
	// Offline has, for each host, the names of the VMs that would restart without a network if that host failed.
	Offline map[haven.HostID][]string
	// Separable has the networks that end at their host, and whose VMs no rule keeps together.
	Separable []recovery.LocalNetwork
	// Marked has the hosts that are the last choice for a network, because they have cut a guest off.
	Marked []recovery.CutOffHost
}

const fixUplink = "Check the cable, the switch port and the VLANs of {host}"

// networkFindings lists the lost networks. They keep no VM from restarting, but a VM that is or
// would be unreachable fails the check.
func networkFindings(f Facts) (all []finding) {
	var risks []finding
	for _, h := range f.Hosts {
		if x, found := f.Networks.lostOn(h.ID); found {
			all = append(all, x)
		}
		if names := f.Networks.Offline[h.ID]; len(names) > 0 {
			risks = append(risks, blocking(client.CauseNoNetworkTarget, h.ID, "if it fails, "+recovery.SomeNames(names)+" would restart without a working network",
				"Repair the guests' networks on the other hosts. For details: haven plan --fail {host}").asRisk())
		}
	}
	var unheard []string
	for n, network := range f.Networks.Networks {
		if slices.ContainsFunc(f.Hosts, func(h Host) bool { return network.Hosts[h.ID].NoProbesHeard }) {
			unheard = append(unheard, n.String())
		}
	}
	if slices.Sort(unheard); len(unheard) > 0 {
		all = append(all, blocking(client.CauseNetworkUnheard, "", "no two hosts hear each other on "+plain.JoinAtMost(unheard, 3)+", so VMs may be cut off",
			"Check the switch and its VLANs. With response.network_lost.gateways, Haven can tell which host is affected").withLevel(client.LevelWarning))
	}
	for _, n := range f.Networks.Separable {
		all = append(all, separableFinding(n))
	}
	for _, mark := range f.Networks.Marked {
		all = append(all, markFinding(mark))
	}
	return append(all, risks...)
}

func markFinding(mark recovery.CutOffHost) finding {
	detail := mark.Problem + " there, so the host is the last choice for that network"
	fix := "Check the firewall, the bridge and the VLANs of {host}. The warning ends when traffic reaches a guest there"
	if mark.Test != "" {
		fix += ". To move one there: " + mark.Test
	}
	return blocking(client.CauseGuestWasCutOff, mark.Host, detail, fix).withLevel(client.LevelWarning)
}

func (n Networks) lostOn(host haven.HostID) (finding, bool) {
	var down []haven.GuestNetwork
	var vms []string
	for _, fault := range n.Lost[host] {
		down, vms = append(down, fault.Network), append(vms, fault.VMs...)
	}
	problem := recovery.NetworkProblems(n.State, down, host)
	if len(vms) == 0 {
		return blocking(client.CauseNetworkDown, host, problem+", so VMs that need it restart there only as a last resort", fixUplink).withLevel(client.LevelWarning), len(down) > 0
	}
	slices.SortFunc(vms, natural.Compare)
	fix := fixUplink
	if !slices.ContainsFunc(down, func(d haven.GuestNetwork) bool { return n.Networks[d].Widespread }) {
		fix += ". To move a VM now: haven vm migrate " + plain.ShellQuote(vms[0])
	}
	return blocking(client.CauseVMNetwork, host, problem+", which cuts off "+recovery.SomeNames(slices.Compact(vms)), fix).asRisk(), true
}
