package predict

import (
	"context"

	"github.com/haven-ha/haven/internal/api/peer"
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

// Replan brings the VMs' readiness up to date with a policy that has just been committed.
func (pl *Planner) Replan(ctx context.Context) {
	m := pl.readyTerm()
	if m == nil {
		return
	}
	ask, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
	defer cancel()
	pl.d.Survey.Round(ask, m, nil) // The policy may allow hosts that were not checked for the VM.
	pl.planEachFailure(ctx, m)
}
