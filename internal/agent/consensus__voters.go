package agent

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
)

// keepVoters replaces dead voters while this agent leads.
func (a *Agent) keepVoters(ctx context.Context) {
	a.election.RunKeeper(ctx, election.Keeper{Configured: a.cfg.HostIDs, Members: a.raftServers, Places: a.places})
}

// places says where the configured hosts stand, for the choice of voters.
func (a *Agent) places() map[haven.HostID]election.Place {
	all := map[haven.HostID]election.Place{}
	for _, id := range a.hostIDs() {
		host, _ := a.cfg.Host(id)
		all[id] = election.Place{Zone: host.Zone, Witness: host.Role == haven.RoleWitness}
	}
	return all
}

// raftServers are the configured hosts' Raft servers, as gossip has them.
func (a *Agent) raftServers() []election.Member {
	var all []election.Member
	for _, m := range a.cluster.Members() {
		addr, ok := a.apiAddress(m.Host)
		if !ok || m.Stranger != "" || m.Meta.Server == "" {
			continue
		}
		all = append(all, election.Member{
			Host: m.Host, Server: election.ServerID(m.Meta.Server), Address: addr, Alive: m.Self || m.Trusted(),
		})
	}
	return all
}

// voters are the hosts that vote: by the replicated log, or, where that is not
// kept, by what they last told in gossip.
func (a *Agent) voters() (hosts []haven.HostID) {
	if hosts = a.election.Voters(); len(hosts) > 0 {
		return hosts
	}
	for _, m := range a.cluster.Members() {
		if m.Meta.Voter && !m.Self {
			hosts = append(hosts, m.Host)
		}
	}
	return hosts
}

// Voters are the hosts that vote by this agent's log.
func (a *Agent) Voters() []haven.HostID { return a.election.Voters() }
