package agent

import "github.com/haven-ha/haven/internal/agent/operator/join"

// newJoin builds the part that admits hosts, and adds its routes to the operator API.
func (a *Agent) newJoin() *join.Server {
	sv := join.New(join.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Log: a.log, Secrets: a.d.Secrets, SignerFile: a.d.SignerFile,
		Client: a.client, Ledger: a.ledger, Peers: a.peers, Throttle: a.quiet,
		Audit: a.operator.Audit, Consensus: a.consensus, Notices: a.notices, Power: a.power, Settings: a.settings,
	})
	a.operator.API.Add(sv.Routes()...)
	return sv
}
