package recovery

import (
	"cmp"
	"errors"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// An operator may name the host on which a VM starts. That narrows the planner's choice, and changes none of the
// checks of a start.

// onlyOn returns a VM that may start on no other host than the given one, which must be among those allowed.
func onlyOn(want vmrestart.PlanVM, host haven.HostID) vmrestart.PlanVM {
	want.Allowed = []haven.HostID{host}
	want.Explain = want.Allowed
	return want
}

// checkPlacement returns why a VM would get none of the hosts, or not the one that is named.
func checkPlacement(want vmrestart.PlanVM, named haven.HostID, hosts []vmrestart.PlanHost, cfg *Config) error {
	if named != "" {
		if !slices.ContainsFunc(hosts, func(h vmrestart.PlanHost) bool { return h.ID == named }) {
			return errors.New(string(named) + " is not a hypervisor of this cluster")
		}
		if len(want.Allowed) > 0 && !slices.Contains(want.Allowed, named) {
			return errors.New(cmp.Or(want.AllowedWhy, string(named)+" is not one of the hosts on which it may run"))
		}
		want = onlyOn(want, named)
	}
	if p := vmrestart.Plan([]vmrestart.PlanVM{want}, hosts, cfg.Limits)[0]; p.Host == "" && p.Hold != "" {
		return errors.New(p.Why)
	}
	return nil
}

// keepToRequestedHost has the planner put a VM on the host that an operator has named, for as long as that can take it.
func (rs *restarter) keepToRequestedHost(s *ledger.State, vm *ledger.VM, want *vmrestart.PlanVM) {
	host := vm.Freed.StartOn
	if host != "" && checkPlacement(*want, host, Candidates(s, rs.in, rs.cfg), &rs.cfg) == nil {
		*want = onlyOn(*want, host)
	}
}
