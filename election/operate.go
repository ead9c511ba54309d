package election

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
)

// ErrRefused is returned when an operator requests a change that is invalid, or that would
// leave the cluster without a majority.
var ErrRefused = errors.New("refused")

// Transfer hands leadership to the voter on the given host or, if to is empty, to the most
// up-to-date voter. It may return shortly before that voter has become the leader.
func (n *Node) Transfer(ctx context.Context, to haven.HostID) error {
	if !n.IsLeader() {
		return notMaster("transfer leadership", raft.ErrNotLeader)
	}
	transfer := n.raft.LeadershipTransfer
	if store, votes := findStore(n.servers()); votes && to == "" { // Raft might choose the store.
		seats, _ := store.seats()
		to = slices.DeleteFunc(seats, func(id ServerID) bool { return id == n.id })[0].Host()
	}
	if to != "" {
		s, ok := n.serverOf(to)
		switch {
		case to == n.cfg.Host:
			return fmt.Errorf("transfer leadership: %w: host %s is already the master", ErrRefused, to)
		case !ok || !s.Voter:
			return fmt.Errorf("transfer leadership: %w: host %s has no vote", ErrRefused, to)
		}
		transfer = func() raft.Future {
			return n.raft.LeadershipTransferToServer(raft.ServerID(s.ID), raft.ServerAddress(joinAddress(s.ID, s.Address)))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := n.calls.do(ctx, func() error { return transfer().Error() }); err != nil {
		return fmt.Errorf("transfer leadership: %w: %w", haven.ErrUnavailable, err)
	}
	return nil
}

// HasServer reports whether a host's server is in the newest configuration, with or without a vote.
func (n *Node) HasServer(host haven.HostID) bool {
	_, ok := n.serverOf(host)
	return ok
}

func (n *Node) serverOf(host haven.HostID) (Server, bool) {
	all := n.servers()
	i := slices.IndexFunc(all, func(s Server) bool { return s.ID.Host() == host && !s.ID.IsStore() })
	if i < 0 {
		return Server{}, false
	}
	return all[i], true
}

// Remove removes a host's server from the Raft configuration. It refuses to remove the
// leader, or a voter without which no majority has responded recently. RunKeeper adds a
// live host again when it needs another voter.
func (n *Node) Remove(ctx context.Context, host haven.HostID) error {
	lead := n.Leader()
	if !lead.Self {
		return notMaster("remove server", raft.ErrNotLeader)
	}
	conf := n.voterConfig()
	s, ok := n.serverOf(host)
	switch {
	case !conf.Settled:
		return fmt.Errorf("remove server: a voter change is in progress: %w", haven.ErrUnavailable)
	case !ok:
		return fmt.Errorf("remove server: host %s has no raft server: %w", host, haven.ErrNotFound)
	case s.ID == n.id:
		return fmt.Errorf("remove server: %w: host %s is the master; run 'haven raft transfer' first", ErrRefused, host)
	}
	m := newVoterMap(time.Now(), DefaultVoterPolicy(), conf, Health{Contacts: n.contactsOf(lead.Term)})
	if s.Voter && !m.safeWithout(s) {
		return fmt.Errorf("remove server: %w: the remaining voters would have no reachable majority", ErrRefused)
	}
	n.cfg.Log.Warn("removing a raft server at an operator's request", "server", s.ID)
	if err := n.applyVoterChange(ctx, Change{Kind: RemoveVoter, Server: s}, conf.Index); err != nil {
		return fmt.Errorf("remove server: %w: %w", haven.ErrUnavailable, err)
	}
	return nil
}
