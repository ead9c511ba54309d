package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// bootstrap takes part in beginning the cluster, until there is a ledger.
func (nd *consensusNode) bootstrap(ctx context.Context) error {
	return nd.election.RunBootstrap(ctx, election.Bootstrap{
		Members: nd.d.Config.HostIDs(), Expect: nd.d.Config.BootstrapExpect, Live: nd.liveHosts, Peers: founders{nd},
	})
}

// liveHosts are the configured hosts that gossip holds for alive.
func (nd *consensusNode) liveHosts() []haven.HostID {
	ids := []haven.HostID{nd.d.Host}
	for _, id := range nd.cluster.Live() {
		if id != nd.d.Host {
			ids = append(ids, id)
		}
	}
	return ids
}

// founders reaches the other hosts' promises.
type founders struct{ nd *consensusNode }

func (f founders) RequestPromise(ctx context.Context, host haven.HostID, req election.PromiseRequest) (election.PromiseReply, error) {
	if err := f.nd.d.Searched(); err != nil {
		return election.PromiseReply{}, err
	}
	return f.nd.d.Peers.Promise.Call(ctx, host, req)
}

func (f founders) ProposalWithdrawn(ctx context.Context, host haven.HostID, p election.Promise) (bool, error) {
	return f.nd.d.Peers.Withdrawn.Call(ctx, host, p)
}

// servePromise answers a host that asks for this host's vote to bootstrap the cluster.
func (nd *consensusNode) servePromise(ctx context.Context, from haven.HostID, q election.PromiseRequest) (election.PromiseReply, error) {
	if err := nd.d.Searched(); err != nil {
		return election.PromiseReply{Reason: err.Error()}, nil
	}
	return nd.election.Promises().Request(ctx, from, nd.d.Config.HostIDs(), q)
}

// serveWithdrawn reports whether this host has withdrawn a bootstrap proposal.
func (nd *consensusNode) serveWithdrawn(_ context.Context, _ haven.HostID, p election.Promise) (bool, error) {
	return nd.election.Promises().Withdrawn(p), nil
}

// found names the cluster in a ledger that has just been begun. Where an older one was
// lost, agents remember its terms, and obey only a newer generation.
func (nd *consensusNode) found(ctx context.Context) error {
	if nd.d.Ledger.Generation() > 0 {
		return nil
	}
	return nd.propose(ctx, ledger.Found{Cluster: nd.d.Config.Cluster, Generation: nd.newestGeneration() + 1, By: string(nd.d.Host), At: time.Now()})
}
