package agent

import "github.com/haven-ha/haven/internal/agent/operator/rebalance"

func (a *Agent) newRebalance() *rebalance.Balancer {
	b := rebalance.New(rebalance.Deps{
		Config: a.cfg, Log: a.log, Ledger: a.ledger,
		Audit: a.operator.Audit, Consensus: a.consensus, Hosts: a.members, Master: a.master.Reconciler,
	})
	a.operator.API.Add(b.Routes()...)
	return b
}
