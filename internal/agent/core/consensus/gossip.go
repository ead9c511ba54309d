package consensus

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
)

// gossipEvery is how often this agent's gossip metadata is refreshed; only changes are broadcast. A change
// of master is published at once. The rest, such as who votes, is a hint that can wait.
const gossipEvery = time.Second

// RunGossipUpdates publishes this agent's metadata, and wakes other parts when the master or the
// membership changes, until ctx ends.
func (nd *Node) RunGossipUpdates(ctx context.Context) {
	tick := time.NewTicker(gossipEvery)
	defer tick.Stop()
	publish := func() {
		if err := nd.Gossip.SetMeta(nd.meta()); err != nil && nd.d.Leaving() == haven.LeaveNone {
			nd.d.Throttle.Warn(ctx, nd.d.Log, "meta", "cannot update this host's gossip metadata", "error", err)
		}
	}
	publish()
	events := nd.Gossip.Events()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			publish()
		case l := <-nd.Election.Changes():
			nd.d.Log.Info("leadership changed", "master", l.Host, "raft_term", l.Term)
			publish()
			nd.d.MasterMayHaveChanged()
			nd.d.ReportSoon()
			nd.d.WakeDetector()
		case e, ok := <-events:
			if !ok {
				events = nil
				continue
			}
			nd.d.Log.Info("gossip", "event", e.Kind, "host", e.Member.Host, "detail", e.Detail)
			nd.d.MasterMayHaveChanged()
			nd.d.WakeDetector()
		}
	}
}

// meta returns this agent's gossip metadata.
func (nd *Node) meta() cluster.Meta {
	self, _ := nd.d.Config.Current().Host(nd.d.Host)
	m := cluster.Meta{Boot: nd.d.Boot, APIPort: uint16(nd.d.Config.Current().API.Port), Role: self.Role, Version: nd.d.Version}
	if nd.Election == nil {
		return m // not open yet
	}
	m.Server, m.Voter = string(nd.Election.ServerID()), nd.Election.Votes()
	m.Generation, m.DataDiskLow = nd.d.Ledger.Generation(), nd.d.DataDiskProblem() != nil
	m.Ledger = m.Generation > 0 || nd.Election.HasLedger()
	if lead := nd.Election.Leader(); lead.Host != "" {
		m.Master, m.MasterTerm = lead.Host, haven.Term{Generation: m.Generation, Term: lead.Term}
	}
	return m
}
