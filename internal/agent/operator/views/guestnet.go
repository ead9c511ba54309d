package views

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// guestNetworks returns the state of the guests' networks on a host, sorted by name.
func (vw *Views) guestNetworks(host haven.HostID) (all []client.GuestNetwork) {
	for n, network := range vw.d.Master.CurrentTerm().Networks().Networks {
		if st, ok := network.Hosts[host]; ok {
			all = append(all, client.GuestNetwork{Name: n.String(), State: st.Label(), Detail: st.Detail})
		}
	}
	slices.SortFunc(all, func(a, b client.GuestNetwork) int { return natural.Compare(a.Name, b.Name) })
	return all
}

// addNetworkProblem adds to a VM's view whether one of its networks is down on its host, and how Haven
// responds.
func (vw *Views) addNetworkProblem(v *client.VM, s *ledger.State, vm *ledger.VM, cfg *recovery.Config) {
	if in := vw.guestInput(); in != nil {
		v.NetworkProblem, v.NetworkResponse = recovery.NetworkStatus(s, vm, in, cfg)
	}
	isCutOff := v.NetworkProblem != "" || vm.CurrentCutOff() != nil
	if m := vm.Migration; m != nil && m.Request.Cause == ledger.MoveNetwork && m.Result == ledger.MoveWaits && !isCutOff {
		v.Migration = nil // The network is back, so the migration is no longer needed.
	}
}
