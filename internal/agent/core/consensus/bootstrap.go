package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// RunBootstrap takes part in bootstrapping the cluster until a ledger exists.
func (nd *Node) RunBootstrap(ctx context.Context) error {
	return nd.Election.RunBootstrap(ctx, election.Bootstrap{Current: nd.bootstrapHosts, Live: nd.LiveHosts, Peers: BootstrapPeers{nd}, HasMaster: nd.mustRememberMaster})
}

// mustRememberMaster reports whether this host knows a master, and must stay out of later bootstraps.
// A cluster whose settings are in the ledger needs no such rule, because all its hosts must agree to a bootstrap.
func (nd *Node) mustRememberMaster() bool {
	_, known := nd.Master()
	return known && !nd.d.Config.Current().Managed()
}

// bootstrapHosts returns the configured hosts, and how many of them must agree to bootstrap the cluster.
//
// All hosts must agree if the settings are in the ledger. Such a cluster began with one host and grew by
// joins, so most of its hosts may have no copy of the ledger. They could otherwise create a second cluster
// while the voters are unreachable. All hosts must also agree if a ledger is known to have existed, because
// an absent host may still have it. The heartbeats cannot rule that out: a witness writes none, and a store
// may have been recreated.
func (nd *Node) bootstrapHosts() (hosts []haven.HostID, expect int) {
	hosts, cfg := nd.d.Hosts.All(), nd.d.Config.Current()
	if cfg.Managed() || nd.ledgerExisted() {
		return hosts, len(hosts)
	}
	return hosts, cfg.HostsToBootstrap()
}

// ledgerExisted reports whether this host remembers a master's term, or has heard of one.
func (nd *Node) ledgerExisted() bool {
	// Every non-voter calls this once a second, and NewestGeneration copies the member list, so it comes last.
	return nd.d.Executor.Highest().Generation > 0 || nd.NewestGeneration() > 0
}

// LiveHosts returns this host and the others that gossip considers alive.
func (nd *Node) LiveHosts() []haven.HostID {
	ids := []haven.HostID{nd.d.Host}
	for _, id := range nd.Gossip.Live() {
		if id != nd.d.Host {
			ids = append(ids, id)
		}
	}
	return ids
}

// BootstrapPeers sends bootstrap requests to other hosts.
type BootstrapPeers struct{ Node *Node }

// RequestPromise asks a host for its bootstrap vote, but not before the stores were searched for a ledger.
func (f BootstrapPeers) RequestPromise(ctx context.Context, host haven.HostID, req election.PromiseRequest) (election.PromiseReply, error) {
	if err := f.Node.d.CheckStoresSearched(); err != nil {
		return election.PromiseReply{}, err
	}
	return f.Node.d.Peers.Promise.Call(ctx, host, req)
}

// ProposalWithdrawn asks a host whether it has withdrawn a bootstrap proposal.
func (f BootstrapPeers) ProposalWithdrawn(ctx context.Context, host haven.HostID, p election.Promise) (bool, error) {
	return f.Node.d.Peers.Withdrawn.Call(ctx, host, p)
}

// ServePromise answers a host that asks for this host's vote to bootstrap the cluster.
func (nd *Node) ServePromise(ctx context.Context, from haven.HostID, q election.PromiseRequest) (election.PromiseReply, error) {
	if err := nd.d.CheckStoresSearched(); err != nil {
		return election.PromiseReply{Reason: err.Error()}, nil
	}
	if host := nd.absentHostThatMayHaveLedger(); host != "" {
		return election.PromiseReply{Ledger: true, Reason: fmt.Sprintf("it knew an earlier ledger, and host %s, which may still have it, is not up", host)}, nil
	}
	return nd.Election.Promises().Request(ctx, from, nd.d.Config.Current().HostIDs(), q)
}

// absentHostThatMayHaveLedger returns a host that is not up, if this host knows that a ledger existed. A proposer
// that has lost its data directory does not know that, and would settle for a majority.
func (nd *Node) absentHostThatMayHaveLedger() haven.HostID {
	if nd.d.Config.Current().Managed() || !nd.ledgerExisted() {
		return ""
	}
	for _, id := range nd.d.Hosts.All() {
		if id != nd.d.Host && !nd.Gossip.Member(id).Trusted() {
			return id
		}
	}
	return ""
}

// ServeWithdrawn reports whether this host has withdrawn a bootstrap proposal.
func (nd *Node) ServeWithdrawn(_ context.Context, _ haven.HostID, p election.Promise) (bool, error) {
	return nd.Election.Promises().Withdrawn(p), nil
}

// InitLedger writes the cluster name, generation and level into a new ledger. If an older ledger was lost, agents
// still remember its terms and obey only a higher generation.
func (nd *Node) InitLedger(ctx context.Context) error {
	if nd.d.Ledger.Generation() > 0 {
		return nil
	}
	level := nd.initialLevel(ctx)
	found := ledger.Found{Cluster: nd.d.Config.Current().Cluster, Generation: nd.NewestGeneration() + 1, By: string(nd.d.Host), At: time.Now()}
	return nd.Propose(ctx, found, ledger.RaiseLevel{Level: level, At: found.At})
}

// LedgerSeen describes any sign that another host has a ledger, or returns an empty string.
func (nd *Node) LedgerSeen() string {
	if id := nd.Gossip.KnowsLedger(); id != "" {
		return fmt.Sprintf("host %s reports one", id)
	}
	for _, s := range nd.d.Snapshots() {
		for _, h := range s.Hosts {
			if h.Host != nd.d.Host && h.Agent.Seen && h.Agent.Heartbeat.KnowsLedger {
				return fmt.Sprintf("the heartbeat of host %s on store %s reports one", h.Host, s.Store)
			}
		}
	}
	return ""
}
