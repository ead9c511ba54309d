package agent

import (
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/config"
)

func (nd *consensusNode) openCluster(self config.Host) (*cluster.Cluster, error) {
	peers := map[haven.HostID]netip.AddrPort{}
	for _, id := range nd.d.Config.HostIDs() {
		h, _ := nd.d.Config.Host(id)
		peers[id] = netip.AddrPortFrom(h.Address, uint16(nd.d.Config.Gossip.Port))
	}
	g := nd.d.Config.Gossip
	timing := cluster.DefaultTiming()
	timing.ProbeInterval, timing.ProbeTimeout, timing.SuspicionMult = g.ProbeInterval, g.ProbeTimeout, g.SuspicionMultiplier
	timing.GossipInterval, timing.PushPullInterval = g.Interval, g.PushPullInterval
	timing.RejoinMin, timing.RejoinMax = g.RejoinInterval, 2*g.RejoinInterval
	return cluster.New(cluster.Config{
		Cluster: nd.d.Config.Cluster, Host: nd.d.Host, Bind: netip.AddrPortFrom(self.Address, uint16(g.Port)),
		Keys: nd.d.GossipKeys, Peers: peers, Meta: nd.meta(), Timing: timing, Net: nd.d.Net, Log: nd.d.Log,
	})
}

func (nd *consensusNode) electionConfig(self config.Host) election.Config {
	return election.Config{
		Cluster: nd.d.Config.Cluster, Host: nd.d.Host, Log: nd.d.Log,
		Address:   netip.AddrPortFrom(self.Address, uint16(nd.d.Config.API.Port)).String(),
		AddressOf: nd.d.Hosts.apiAddress, LedgerSeen: nd.ledgerSeen,
		Heartbeat: nd.d.Config.Raft.Heartbeat, Election: nd.d.Config.Raft.Election, Lease: nd.d.Config.Raft.Lease, CommitTimeout: nd.d.Config.Raft.Commit,
	}
}

// openGossip listens on the gossip port.
func (nd *consensusNode) openGossip(self config.Host) (err error) {
	nd.cluster, err = nd.openCluster(self)
	return err
}

// openElection opens the Raft log and starts to apply it to the ledger. All parts must exist by then.
func (nd *consensusNode) openElection(self config.Host) (err error) {
	nd.election, err = election.Open(nd.electionConfig(self), machine{nd}, nd.d.Mux.Raft(), nd.d.Raft)
	return err
}

// ledgerSeen tells of signs that a ledger exists somewhere.
func (nd *consensusNode) ledgerSeen() string {
	if id := nd.cluster.KnowsLedger(); id != "" {
		return fmt.Sprintf("host %s knows one", id)
	}
	for _, s := range nd.d.Snapshots() {
		for _, h := range s.Hosts {
			if h.Host != nd.d.Host && h.Agent.Seen && h.Agent.Beat.KnowsLedger {
				return fmt.Sprintf("the beat of host %s on store %s says so", h.Host, s.Store)
			}
		}
	}
	return ""
}
