package agent

import (
	"context"

	"github.com/haven-ha/haven/internal/agent/rebalance"
)

func (a *Agent) newRebalance() *rebalance.Balancer {
	b := rebalance.New(rebalance.Deps{
		Config: a.cfg, Log: a.log, Ledger: a.ledger,
		Audit: a.operator.Audit, Consensus: a.consensus, Hosts: a.members, Master: a.master.Reconciler,
	})
	a.operator.API.Add(b.Routes()...)
	return b
}

// runRebalanceParts starts the parts that measure this host's load and rebalance the cluster.
func (a *Agent) runRebalanceParts(part func(name string, run func(context.Context) error)) {
	part("rebalancing", infallible(a.rebalance.Run))
	if a.d.Usage != nil {
		part("load measurement", infallible(func(ctx context.Context) { a.watch.MeasureUsage(ctx, a.d.Usage, a.log) }))
	}
}
