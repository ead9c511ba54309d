package consensus

import (
	"net/netip"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/config"
)

func gossipPeers(cfg *config.Config) map[haven.HostID]netip.AddrPort {
	peers := make(map[haven.HostID]netip.AddrPort, len(cfg.Hosts))
	for id, h := range cfg.Hosts {
		peers[id] = netip.AddrPortFrom(h.Address, uint16(cfg.Gossip.Port))
	}
	return peers
}

// SetGossipPeers gives gossip the hosts of a new configuration.
func (nd *Node) SetGossipPeers(cfg *config.Config) error {
	peers := gossipPeers(cfg)
	delete(peers, nd.d.Host) // This host keeps its address until the agent restarts.
	return nd.Gossip.SetPeers(peers)
}

func (nd *Node) openCluster(self config.Host) (*cluster.Cluster, error) {
	peers := gossipPeers(nd.d.Config.Current())
	g := nd.d.Config.Current().Gossip
	timing := cluster.DefaultTiming()
	timing.ProbeInterval, timing.ProbeTimeout, timing.SuspicionMult = g.ProbeInterval, g.ProbeTimeout, g.SuspicionMultiplier
	timing.GossipInterval, timing.PushPullInterval = g.Interval, g.PushPullInterval
	timing.RejoinMin, timing.RejoinMax = g.RejoinInterval, 2*g.RejoinInterval
	return cluster.New(cluster.Config{
		Cluster: nd.d.Config.Current().Cluster, Host: nd.d.Host, Bind: netip.AddrPortFrom(self.Address, uint16(g.Port)),
		Keys: nd.d.GossipKeys, Peers: peers, Meta: nd.meta(), Timing: timing, Net: nd.d.Net, Log: nd.d.Log,
	})
}

func (nd *Node) electionConfig(self config.Host) election.Config {
	return election.Config{
		Cluster: nd.d.Config.Current().Cluster, Host: nd.d.Host, Log: nd.d.Log,
		Address:   netip.AddrPortFrom(self.Address, uint16(nd.d.Config.Current().API.Port)).String(),
		AddressOf: nd.d.Hosts.APIAddress, LedgerSeen: nd.LedgerSeen, Stores: nd.voteStores, StoreKeys: nd.voteKeys,
		Heartbeat: nd.d.Config.Current().Raft.Heartbeat, Election: nd.d.Config.Current().Raft.Election,
		Lease: nd.d.Config.Current().Raft.Lease, CommitTimeout: nd.d.Config.Current().Raft.Commit,
	}
}

// OpenGossip listens on the gossip port.
func (nd *Node) OpenGossip(self config.Host) (err error) {
	nd.Gossip, err = nd.openCluster(self)
	return err
}

// OpenElection opens the Raft log and starts to apply it to the ledger. All parts must exist by then.
func (nd *Node) OpenElection(self config.Host) (err error) {
	nd.Election, err = election.Open(nd.electionConfig(self), fsm{nd}, nd.d.Mux.Raft(), nd.d.Raft)
	return err
}
