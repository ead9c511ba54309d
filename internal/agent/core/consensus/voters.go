package consensus

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// RunVoterKeeper replaces dead voters while this agent leads.
func (nd *Node) RunVoterKeeper(ctx context.Context) {
	nd.Election.RunKeeper(ctx, election.Keeper{
		Configured: nd.d.Hosts.All, Unstarted: nd.d.Hosts.Unstarted, Leaving: nd.hostBeingRemoved,
		Members: nd.raftServers, Places: nd.places, StoreMayVote: nd.storeMayVote,
	})
}

// hostBeingRemoved returns the host that is about to be removed, or "". That host must lose its vote before it leaves
// the host list. Afterwards its connections are refused, so a cluster with two voters would have no majority.
func (nd *Node) hostBeingRemoved() (host haven.HostID) {
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.HostBeingRemoved(); s.Drained(h) {
			host = h.ID
		}
	})
	return host
}

// places returns the zone and role of each configured host, for choosing voters.
func (nd *Node) places() map[haven.HostID]election.Place {
	all := map[haven.HostID]election.Place{}
	for _, id := range nd.d.Hosts.All() {
		host, _ := nd.d.Config.Current().Host(id)
		all[id] = election.Place{Zone: host.Zone, Witness: host.Role == haven.RoleWitness, PlannedOff: nd.plannedOff(id)}
	}
	return all
}

// plannedOff reports whether a host has announced a shutdown, or is in maintenance. A cluster shutdown does
// not count. It is an outage of the whole site, after which any majority of the hosts may be the first to return.
func (nd *Node) plannedOff(id haven.HostID) bool {
	var planned, clusterShutdown bool
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		clusterShutdown = s.Shutdown.Active()
		if h := s.Hosts[id]; h != nil {
			shutDown := h.ShutdownProof != nil && h.ShutdownProof.Boot == h.Boot
			planned = shutDown || h.Maintenance != nil
		}
	})
	return !clusterShutdown && (planned || nd.Gossip.Member(id).Leave == haven.LeaveShutdown)
}

// raftServers returns the Raft servers of the configured hosts, according to gossip.
func (nd *Node) raftServers() []election.Member {
	var all []election.Member
	for _, m := range nd.Gossip.Members() {
		addr, ok := nd.d.Hosts.APIAddress(m.Host)
		if !ok || m.Stranger != "" || m.Meta.Server == "" || nd.isImpostor(m.Host, m.Meta.Boot) {
			continue
		}
		all = append(all, election.Member{
			Host: m.Host, Server: election.ServerID(m.Meta.Server), Address: addr, Alive: m.Self || m.Trusted(),
		})
	}
	return all
}

// isImpostor reports whether the ledger has rejected a boot ID because it belongs to another machine that uses
// the host's name. Such a machine must not become a voter.
func (nd *Node) isImpostor(host haven.HostID, boot haven.BootID) (is bool) {
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		is = s.Hosts[host] != nil && s.Hosts[host].HasImpostor(ledger.Impostor{Boot: boot})
	})
	return is
}

// KnownVoters returns the voters from the Raft log or, if this agent has no log, from gossip.
func (nd *Node) KnownVoters() (hosts []haven.HostID) {
	if hosts = nd.Election.Voters(); len(hosts) > 0 {
		return hosts
	}
	for _, m := range nd.Gossip.Members() {
		if m.Meta.Voter && !m.Self {
			hosts = append(hosts, m.Host)
		}
	}
	return hosts
}

// Voters returns the voters in this agent's Raft log.
func (nd *Node) Voters() []haven.HostID { return nd.Election.Voters() }
