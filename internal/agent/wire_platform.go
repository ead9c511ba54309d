package agent

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func (a *Agent) newPlatform() *platform.Manager {
	return platform.New(platform.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Open: a.d.Platform,
		Ledger: a.ledger, Consensus: a.consensus, Notices: a.notices, Hosts: a.hostViews,
	})
}

// hostViews returns the master's current view of each host, or nil if the term is over.
func (a *Agent) hostViews(term *consensus.Leadership) map[haven.HostID]recovery.HostView {
	m := a.master.Reconciler.CurrentTerm()
	if m == nil || m.Leadership != term {
		return nil
	}
	in, reports := a.master.Reconciler.CurrentInput(m)
	a.ledger.View(func(s *ledger.State, _ ledger.Position) { a.master.Reconciler.FillLedgerViews(s, &in, reports) })
	return in.Hosts
}
