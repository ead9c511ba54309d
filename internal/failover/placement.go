package failover

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// Stranded plans for the failure of each host alone, and returns the VMs that would find no
// other host. As for capacity, VMs that a policy keeps on their host or does not restart are left out.
func Stranded(o recovery.Outlook) map[haven.HostID][]VM {
	vms, names := slices.Clone(o.VMs), make(map[haven.VMID]string, len(o.VMs))
	used := map[haven.HostID]bool{}
	for i, vm := range vms {
		if recovery.Pinned(vm) {
			vms[i].Priority = haven.PriorityOff
		}
		names[vm.ID], used[vm.Last] = vm.Name, true
	}
	stranded := map[haven.HostID][]VM{}
	for host := range used {
		for _, p := range vmrestart.PlanFailure(o.Hosts, vms, o.Limits, []haven.HostID{host}) {
			if p.Host == "" && p.Hold != haven.HoldActionNone {
				stranded[host] = append(stranded[host], VM{Name: names[p.VM], Hold: p.Hold})
			}
		}
	}
	return stranded
}
