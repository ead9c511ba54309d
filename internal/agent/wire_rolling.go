package agent

import "github.com/haven-ha/haven/internal/agent/operator/rolling"

func (a *Agent) newRolling() *rolling.Driver {
	dr := rolling.New(rolling.Deps{
		Boot: a.d.Boot, Config: a.cfg, Host: a.d.Host, Log: a.log, Services: a.d.Services,
		Executor: a.executor, Inventory: a.watch, Ledger: a.ledger, Peers: a.peers,
		Audit: a.operator.Audit, Consensus: a.consensus, Detector: a.detect.Loop, Master: a.master.Reconciler,
		Notices: a.notices, Planner: a.planner, Settings: a.settings,
	})
	a.operator.API.Add(dr.Routes()...)
	return dr
}
