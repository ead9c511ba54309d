package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
)

// gossipEvery is how often what gossip tells of this agent is brought up to
// date. The gossip layer announces changes only. A change of master is told at
// once; the rest, such as who votes, is a hint that may wait.
const gossipEvery = time.Second

func (a *Agent) tellGossip(ctx context.Context) {
	tick := time.NewTicker(gossipEvery)
	defer tick.Stop()
	tell := func() {
		if err := a.cluster.SetMeta(a.meta()); err != nil && a.leaving() == haven.LeaveNone {
			a.quiet.Warn(ctx, a.log, "meta", "gossip does not take what is to be told", "error", err)
		}
	}
	tell()
	events := a.cluster.Events()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			tell()
		case l := <-a.election.Changes():
			a.log.Info("leadership changed", "master", l.Host, "raft_term", l.Term)
			tell()
			a.redirect()
			a.reportSoon()
			a.kick()
		case e, ok := <-events:
			if !ok {
				events = nil
				continue
			}
			a.log.Info("gossip", "event", e.Kind, "host", e.Member.Host, "detail", e.Detail)
			a.redirect()
			a.kick()
		}
	}
}

// meta is what gossip tells of this agent.
func (a *Agent) meta() cluster.Meta {
	self, _ := a.cfg.Host(a.d.Host)
	m := cluster.Meta{Boot: a.d.Boot, APIPort: uint16(a.cfg.API.Port), Role: self.Role, Version: a.d.Version}
	if a.election == nil {
		return m // not open yet
	}
	m.Server, m.Voter = string(a.election.ServerID()), a.election.Votes()
	m.Generation, m.DataDiskLow = a.ledger.Generation(), a.ownDataDisk() != nil
	m.Ledger = m.Generation > 0 || a.election.HasLedger()
	if lead := a.election.Leader(); lead.Host != "" {
		m.Master, m.MasterTerm = lead.Host, haven.Term{Generation: m.Generation, Term: lead.Term}
	}
	return m
}
