package consensus

import (
	"errors"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/storagebeat"
)

// In a cluster of two hosts, a store is the third Raft voter, and keeps its vote in reserved blocks.
// These constants fail to compile unless storagebeat reserves the blocks that election needs.
const (
	_ = uint(storagebeat.VoteBlocks - election.StoreBlocks)
	_ = -uint(storagebeat.VoteBlockSize - election.StoreBlockSize)
)

// voteStores returns the stores that can vote. Each gets a device of its own, so that the vote does not delay heartbeats.
func (nd *Node) voteStores() (all []election.Store) {
	if nd.d.OpenStore == nil {
		return nil
	}
	cfg := nd.d.Config.Current()
	for _, s := range cfg.VoteStores() {
		all = append(all, election.Store{
			Name: s.Name, Place: s.Location(), Rank: cfg.VoteRank(s),
			Shared:   func() bool { return nd.sharesStore(s.Name) },
			ServedBy: func() haven.HostID { return nd.serverOf(s.Name) },
			Open:     func() (election.StoreDevice, error) { return nd.openVote(s) },
		})
	}
	return all
}

func (nd *Node) openVote(s config.Store) (election.StoreDevice, error) {
	dev, err := nd.d.OpenStore(s)
	voter, ok := dev.(election.StoreDevice)
	if err == nil && !ok {
		err = errors.ErrUnsupported
	}
	return voter, err
}

// serverOf returns the hypervisor that serves a store, or "". Only a master has the reports that show it.
func (nd *Node) serverOf(store string) haven.HostID {
	for host, served := range nd.d.ServedStorage() {
		if slices.Contains(served.Stores, store) {
			return host
		}
	}
	return ""
}

// sharesStore reports whether another agent's heartbeat advances on a store.
func (nd *Node) sharesStore(name string) bool {
	_, found := nd.OtherHeartbeat(name)
	return found
}

// OtherHeartbeat returns the heartbeat of another agent that advances on a store.
func (nd *Node) OtherHeartbeat(store string) (storagebeat.Heartbeat, bool) {
	for _, s := range nd.d.Snapshots() {
		for _, h := range s.Hosts {
			if s.Store == store && h.Host != nd.d.Host && h.Agent.Moving == haven.Yes {
				return h.Agent.Heartbeat, true
			}
		}
	}
	return storagebeat.Heartbeat{}, false
}

func (nd *Node) voteKeys() (keys [][]byte) {
	for _, key := range nd.Gossip.Ring() {
		keys = append(keys, key)
	}
	return keys
}

// storeMayVote reports whether two hypervisors have registered, and stay in the cluster.
func (nd *Node) storeMayVote() bool {
	able, leaving := 0, nd.hostBeingRemoved()
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range nd.d.Hosts.Hypervisors() {
			if id != leaving && s.Hosts[id] != nil {
				able++
			}
		}
	})
	return able == 2
}

// IsPair reports whether the cluster is two hosts, with a store as the third voter.
func (nd *Node) IsPair() bool {
	hosts := nd.d.Hosts.All()
	return len(hosts) <= 3 && len(nd.d.Hosts.WithoutUnstarted(hosts)) == 2 && nd.Election.Store().ID != ""
}
