package agent

import "github.com/haven-ha/haven/internal/agent/operator/membership"

func (a *Agent) newMembership() *membership.Keeper {
	k := membership.New(membership.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log,
		Evidence: a.ev, Ledger: a.ledger, Mux: a.mux,
		Audit: a.operator.Audit, Commands: a.operator.Commands, Consensus: a.consensus, Hosts: a.members,
		Reporter: a.report, Settings: a.settings,
		GiveBack: a.vms.Definitions.GiveBack,
	})
	a.settings.AddGuard(k.Guard)
	a.operator.API.Add(k.Routes()...)
	return k
}
