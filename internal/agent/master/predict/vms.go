package predict

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// WithReadiness adds to the views of VMs whether each would be restarted if its host failed now. It predicts the
// failure of no other hosts than theirs.
func (pl *Planner) WithReadiness(vms []client.VM) []client.VM {
	owners := map[haven.HostID]bool{}
	for i := range vms {
		if failover.HasReadiness(&vms[i]) {
			owners[vms[i].Owner] = true
		}
	}
	if m := pl.readyTerm(); m != nil && len(owners) > 0 {
		isOwner := func(id haven.HostID) bool { return owners[id] }
		failover.DescribeVMs(pl.failureFacts(m, pl.placementsFor(m, owners), isOwner), vms)
	}
	return vms
}
