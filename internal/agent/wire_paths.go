package agent

import "github.com/haven-ha/haven/internal/agent/core/paths"

func (a *Agent) newPaths() *paths.Monitor {
	m := paths.New(paths.Deps{
		Address: a.d.Config.Hosts[a.d.Host].Address, Config: a.cfg, Host: a.d.Host, Log: a.log, Net: a.d.Net,
		Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Stack: a.net, Throttle: a.quiet,
		Consensus: a.consensus, Hosts: a.members, Notices: a.notices, Settings: a.settings,
		Leave: a.Leave, Leaving: a.Leaving,
	})
	a.settings.AddGuard(m.Guard)
	return m
}
