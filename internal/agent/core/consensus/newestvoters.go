package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus/quorum"
	"github.com/haven-ha/haven/internal/api/peer"
)

// A host that was away when the voters changed has an outdated list of them, and only a master sends it
// the newer log. Without a master it asks other hosts for their lists, so that it can tell an operator
// which hosts are needed. The answers are only for display.

// voterListInterval is how often an agent without a master asks. An election is over sooner.
const voterListInterval = 3 * time.Second

// RunVoterListUpdates keeps NewestVoters up to date until ctx ends.
func (nd *Node) RunVoterListUpdates(ctx context.Context) {
	tick := time.NewTicker(voterListInterval)
	defer tick.Stop()
	hadMaster := true
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		_, hasMaster := nd.Master()
		if hasMaster {
			nd.learnedVoters.Store(nil)
		} else if !hadMaster {
			nd.askForVoters(ctx)
		}
		hadMaster = hasMaster
	}
}

func (nd *Node) askForVoters(ctx context.Context) {
	history, bound := nd.Election.History()
	newest := nd.newestVoterList()
	for _, h := range nd.askForHellos(ctx, nd.hostsToAskForVoters()) {
		// Positions in logs of different histories cannot be compared.
		if h.Raft != nil && (!bound || h.Raft.History == history) {
			newest = quorum.NewerVoters(newest, h.Raft.Voters)
		}
	}
	nd.learnedVoters.Store(&newest)
}

// hostsToAskForVoters returns the other live hosts that vote, by their own account or by this agent's.
func (nd *Node) hostsToAskForVoters() []haven.HostID {
	live := nd.Gossip.Live()
	hosts := slices.Concat(nd.Gossip.Voters(), nd.NewestVoters())
	slices.Sort(hosts)
	hosts = slices.DeleteFunc(slices.Compact(hosts), func(id haven.HostID) bool { return id == nd.d.Host || !slices.Contains(live, id) })
	if len(nd.Election.Voters()) == 0 { // There may be hundreds of hosts without a log, and one voter knows what the others know.
		return hosts[:min(1, len(hosts))]
	}
	return hosts
}

// newestVoterList returns this agent's own list of voters or, without a master, a newer one of another host.
func (nd *Node) newestVoterList() peer.VoterList {
	var own peer.VoterList
	own.Term, own.Index = nd.Election.LastEntry()
	own.Hosts = nd.Election.Voters()
	learned := nd.learnedVoters.Load()
	if _, hasMaster := nd.Master(); hasMaster || learned == nil {
		return own
	}
	return quorum.NewerVoters(own, *learned)
}

// NewestVoters is KnownVoters for display. Without a master, it also uses the logs of the reachable hosts.
func (nd *Node) NewestVoters() []haven.HostID {
	if hosts := nd.newestVoterList().Hosts; len(hosts) > 0 {
		return slices.Clone(hosts)
	}
	return nd.KnownVoters()
}
