package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// bootstrap takes part in beginning the cluster, until there is a ledger.
func (a *Agent) bootstrap(ctx context.Context) error {
	return a.election.RunBootstrap(ctx, election.Bootstrap{
		Members: a.cfg.HostIDs(), Expect: a.cfg.BootstrapExpect, Live: a.liveHosts, Peers: founders{a},
	})
}

// liveHosts are the configured hosts that gossip holds for alive.
func (a *Agent) liveHosts() []haven.HostID {
	ids := []haven.HostID{a.d.Host}
	for _, id := range a.cluster.Live() {
		if id != a.d.Host {
			ids = append(ids, id)
		}
	}
	return ids
}

// founders reaches the other hosts' promises.
type founders struct{ a *Agent }

func (f founders) RequestPromise(ctx context.Context, host haven.HostID, req election.PromiseRequest) (election.PromiseReply, error) {
	if err := f.a.searched(); err != nil {
		return election.PromiseReply{}, err
	}
	return f.a.peers.Promise.Call(ctx, host, req)
}

func (f founders) ProposalWithdrawn(ctx context.Context, host haven.HostID, p election.Promise) (bool, error) {
	return f.a.peers.Withdrawn.Call(ctx, host, p)
}

// servePromise answers a host that asks for this host's vote to bootstrap the cluster.
func (a *Agent) servePromise(ctx context.Context, from haven.HostID, q election.PromiseRequest) (election.PromiseReply, error) {
	if err := a.searched(); err != nil {
		return election.PromiseReply{Reason: err.Error()}, nil
	}
	return a.election.Promises().Request(ctx, from, a.cfg.HostIDs(), q)
}

// serveWithdrawn reports whether this host has withdrawn a bootstrap proposal.
func (a *Agent) serveWithdrawn(_ context.Context, _ haven.HostID, p election.Promise) (bool, error) {
	return a.election.Promises().Withdrawn(p), nil
}

// found names the cluster in a ledger that has just been begun. Where an older one was
// lost, agents remember its terms, and obey only a newer generation.
func (a *Agent) found(ctx context.Context) error {
	if a.ledger.Generation() > 0 {
		return nil
	}
	return a.propose(ctx, ledger.Found{Cluster: a.cfg.Cluster, Generation: a.newestGeneration() + 1, By: string(a.d.Host), At: time.Now()})
}
