package predict

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// WithReadiness adds to the views of VMs whether each would be restarted if its host failed now.
func (pl *Planner) WithReadiness(vms []client.VM) []client.VM {
	if m := pl.readyTerm(); m != nil {
		failover.DescribeVMs(pl.readinessFacts(m), vms)
	}
	return vms
}
