package agent

import (
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/config"
)

func (a *Agent) openCluster(self config.Host) (*cluster.Cluster, error) {
	peers := map[haven.HostID]netip.AddrPort{}
	for _, id := range a.cfg.HostIDs() {
		h, _ := a.cfg.Host(id)
		peers[id] = netip.AddrPortFrom(h.Address, uint16(a.cfg.Gossip.Port))
	}
	g := a.cfg.Gossip
	timing := cluster.DefaultTiming()
	timing.ProbeInterval, timing.ProbeTimeout, timing.SuspicionMult = g.ProbeInterval, g.ProbeTimeout, g.SuspicionMultiplier
	timing.GossipInterval, timing.PushPullInterval = g.Interval, g.PushPullInterval
	timing.RejoinMin, timing.RejoinMax = g.RejoinInterval, 2*g.RejoinInterval
	return cluster.New(cluster.Config{
		Cluster: a.cfg.Cluster, Host: a.d.Host, Bind: netip.AddrPortFrom(self.Address, uint16(g.Port)),
		Keys: a.d.GossipKeys, Peers: peers, Meta: a.meta(), Timing: timing, Net: a.d.Net, Log: a.d.Log,
	})
}

func (a *Agent) electionConfig(self config.Host) election.Config {
	return election.Config{
		Cluster: a.cfg.Cluster, Host: a.d.Host, Log: a.d.Log,
		Address:   netip.AddrPortFrom(self.Address, uint16(a.cfg.API.Port)).String(),
		AddressOf: a.apiAddress, LedgerSeen: a.ledgerSeen,
		Heartbeat: a.cfg.Raft.Heartbeat, Election: a.cfg.Raft.Election, Lease: a.cfg.Raft.Lease, CommitTimeout: a.cfg.Raft.Commit,
	}
}

// openGossip listens on the gossip port.
func (a *Agent) openGossip(self config.Host) (err error) {
	a.cluster, err = a.openCluster(self)
	return err
}

// openElection opens the Raft log and starts to apply it to the ledger. All parts must exist by then.
func (a *Agent) openElection(self config.Host) (err error) {
	a.election, err = election.Open(a.electionConfig(self), machine{a}, a.mux.Raft(), a.d.Raft)
	return err
}

// ledgerSeen tells of signs that a ledger exists somewhere.
func (a *Agent) ledgerSeen() string {
	if id := a.cluster.KnowsLedger(); id != "" {
		return fmt.Sprintf("host %s knows one", id)
	}
	for _, s := range a.snapshots() {
		for _, h := range s.Hosts {
			if h.Host != a.d.Host && h.Agent.Seen && h.Agent.Beat.KnowsLedger {
				return fmt.Sprintf("the beat of host %s on store %s says so", h.Host, s.Store)
			}
		}
	}
	return ""
}
