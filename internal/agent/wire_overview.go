package agent

import "github.com/haven-ha/haven/internal/agent/operator/overview"

func (a *Agent) newOverview() *overview.Overview {
	return overview.New(overview.Deps{
		Config: a.cfg, Host: a.d.Host, Client: a.client, Evidence: a.ev, Ledger: a.ledger,
		Audit: a.operator.Audit, Consensus: a.consensus, Heartbeats: a.heartbeat, Hosts: a.members, Views: a.views,
		Planner: a.planner, PlatformProblems: a.platform.Problems,
	})
}
