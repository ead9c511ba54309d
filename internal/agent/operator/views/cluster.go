package views

import (
	"slices"

	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/client"
)

// Members returns the hosts as gossip on this agent sees them.
func (vw *Views) Members() client.Members {
	master, _ := vw.d.Consensus.Master()
	out := client.Members{
		Cluster: vw.d.Config.Current().Cluster, Self: vw.d.Host, Master: master, Term: vw.d.Consensus.Term(),
		HealthScore: vw.d.Consensus.Gossip.Health().Score,
	}
	for _, m := range vw.d.Consensus.Gossip.Members() {
		conf, _ := vw.d.Config.Current().Host(m.Host)
		v := client.Member{
			Host: m.Host, State: string(m.State), Since: client.MillisOf(m.Age), Left: m.Leave, Role: conf.Role, Zone: conf.Zone,
			Master: m.Host == master, Voter: m.Meta.Voter, Boot: m.Meta.Boot, Stranger: string(m.Stranger), Version: m.Meta.Version,
		}
		if m.Addr.IsValid() {
			v.Address = m.Addr.String()
		} else if conf.Address.IsValid() {
			v.Address = members.HostPort(conf.Address, vw.d.Config.Current().Gossip.Port)
		}
		out.Members = append(out.Members, v)
	}
	return out
}

// Raft returns this agent's Raft state and the servers that it knows.
func (vw *Views) Raft() client.Raft {
	st := vw.d.Consensus.Election.Status()
	out := client.Raft{
		Self: vw.d.Host, State: st.State, Leader: st.Leader.Host, Term: st.Term, Generation: vw.d.Ledger.Generation(),
		LastIndex: st.LastIndex, CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex, Snapshot: st.SnapshotIndex,
		Servers: []client.RaftServer{},
	}
	if s := st.Store; s.Name != "" || s.Error != "" {
		out.Store = &client.StoreVote{Store: s.Name, Error: s.Error}
	}
	for _, s := range st.Servers {
		v := client.RaftServer{ID: string(s.ID), Host: s.Host, Address: s.Address, Voter: s.Voter, Leader: s.ID == st.Leader.Server}
		if s.ContactMS >= 0 {
			ms := client.Millis(s.ContactMS)
			v.LastContact = &ms
		}
		out.Servers = append(out.Servers, v)
	}
	own, newest := vw.d.Consensus.Voters(), vw.d.Consensus.NewestVoters()
	slices.Sort(own)
	slices.Sort(newest)
	if len(own) > 0 && !slices.Equal(own, newest) {
		out.NewerVoters = newest
	}
	return out
}
