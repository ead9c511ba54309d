package consensus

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

func (nd *Node) RunGossipUpdates(ctx context.Context) {
	tick := time.NewTicker(gossipEvery)
	defer tick.Stop()
	tell := func() {
		if err := nd.Gossip.SetMeta(nd.meta()); err != nil && nd.d.Leaving() == haven.LeaveNone {
			nd.d.Throttle.Warn(ctx, nd.d.Log, "meta", "gossip does not take what is to be told", "error", err)
		}
	}
	tell()
	events := nd.Gossip.Events()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			tell()
		case l := <-nd.Election.Changes():
			nd.d.Log.Info("leadership changed", "master", l.Host, "raft_term", l.Term)
			tell()
			nd.d.Redirect()
			nd.d.ReportSoon()
			nd.d.Wake()
		case e, ok := <-events:
			if !ok {
				events = nil
				continue
			}
			nd.d.Log.Info("gossip", "event", e.Kind, "host", e.Member.Host, "detail", e.Detail)
			nd.d.Redirect()
			nd.d.Wake()
		}
	}
}

// meta is what gossip tells of this agent.
func (nd *Node) meta() cluster.Meta {
	self, _ := nd.d.Config.Host(nd.d.Host)
	m := cluster.Meta{Boot: nd.d.Boot, APIPort: uint16(nd.d.Config.API.Port), Role: self.Role, Version: nd.d.Version}
	if nd.Election == nil {
		return m // not open yet
	}
	m.Server, m.Voter = string(nd.Election.ServerID()), nd.Election.Votes()
	m.Generation, m.DataDiskLow = nd.d.Ledger.Generation(), nd.d.Problem() != nil
	m.Ledger = m.Generation > 0 || nd.Election.HasLedger()
	if lead := nd.Election.Leader(); lead.Host != "" {
		m.Master, m.MasterTerm = lead.Host, haven.Term{Generation: m.Generation, Term: lead.Term}
	}
	return m
}
