// Package quorum decides what an agent does, and tells operators, when the cluster has no
// master or has two. It does no I/O.
package quorum

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// Lost returns a problem that lists the unreachable voters, if too few voters are reachable to elect a
// master. It finds no problem if voters is empty. withDevice are the hosts that have a fence device.
// The fix never replaces the missing voters, because they may only be cut off. The status decides that.
func Lost(voters, reachable, withDevice []haven.HostID) (p client.ReadinessProblem, found bool) {
	var lost, left []haven.HostID
	for _, id := range slices.Compact(slices.Sorted(slices.Values(voters))) {
		if slices.Contains(reachable, id) {
			left = append(left, id)
		} else {
			lost = append(lost, id)
		}
	}
	all := len(lost) + len(left)
	needed := all/2 + 1 - len(left)
	if all == 0 || needed <= 0 {
		return p, false
	}
	return client.ReadinessProblem{
		Cause: client.CauseNoQuorum, Level: client.LevelBlocking, Hosts: lost,
		Detail: fmt.Sprintf("unreachable (%d of %d voters), so there is no quorum", len(lost), all),
		Fix:    fmt.Sprintf("Bring back %d of them: %s", needed, howToBringBack(lost, withDevice)),
	}, true
}

// NewerVoters returns the list from the newer log, which Raft would prefer in an election.
func NewerVoters(own, other peer.VoterList) peer.VoterList {
	if len(other.Hosts) > 0 && cmp.Or(cmp.Compare(other.Term, own.Term), cmp.Compare(other.Index, own.Index)) > 0 {
		return other
	}
	return own
}

// LostInPair adapts the result of Lost to a cluster of two hosts with a store as the third voter, in which
// this host cannot reach the other host.
func LostInPair(p client.ReadinessProblem, store election.StoreStatus) (_ client.ReadinessProblem, found bool) {
	switch {
	case store.OtherLeads:
		p.Detail = fmt.Sprintf("unreachable from here, but it is the master with the vote of store %s", store.Name)
		p.Fix = "Repair the network between the two hosts. Do not recover the quorum here"
	case store.Stale:
		p.Detail = fmt.Sprintf("unreachable, and it has ledger entries that neither this host nor store %s has, so there is no master", store.Name)
	case store.Error != "":
		p.Detail = fmt.Sprintf("unreachable, and store %s cannot vote (%s), so there is no quorum here", store.Name, store.Error)
		p.Fix = fmt.Sprintf("Repair the store ('haven store check %s' tests it), or the other host. %s", store.Name, p.Fix)
	default: // An election is under way.
		return p, false
	}
	return p, true
}

// NoVoter returns the problem of an agent that has no log and has seen no voter since it started,
// although the cluster has had a master. The voters are then among the unreachable hosts. There is
// no problem if all hosts are reachable, because they may be creating a new ledger.
func NoVoter(hosts, reachable, withDevice []haven.HostID) (p client.ReadinessProblem, found bool) {
	lost := slices.DeleteFunc(slices.Sorted(slices.Values(hosts)), func(id haven.HostID) bool { return slices.Contains(reachable, id) })
	if len(lost) == 0 {
		return p, false
	}
	return client.ReadinessProblem{
		Cause: client.CauseNoQuorum, Level: client.LevelBlocking, Hosts: lost,
		Detail: "unreachable, and no reachable host is a voter, so there is no quorum",
		Fix:    "Bring them back: " + howToBringBack(lost, withDevice),
	}, true
}

// howToBringBack names power commands only for a host that has a fence device, because others refuse them.
func howToBringBack(lost, withDevice []haven.HostID) string {
	i := slices.IndexFunc(lost, func(id haven.HostID) bool { return slices.Contains(withDevice, id) })
	if i < 0 {
		return "check their power, havend there and the network"
	}
	return fmt.Sprintf("'haven fence status %s' shows its power state, 'haven fence on %[1]s' powers it on. "+
		"If they are on, check havend there and the network", lost[i])
}

// OwnLedger is what an agent knows of its own ledger.
type OwnLedger struct {
	Generation     uint64
	Newest         uint64 // the highest generation that it has heard of
	History        string
	BoundToHistory bool // the agent has a Raft log, or waits to receive the log that History identifies
	HasLeader      bool
	Progress       peer.LedgerProgress // only on the leader
}

// IsOtherMaster reports whether the sender of h is the master of a different ledger than this agent's.
func (o OwnLedger) IsOtherMaster(h peer.Hello) bool {
	return o.BoundToHistory && h.Raft != nil && h.Raft.Leader && h.Raft.History != o.History
}

// MustJoin reports whether this agent must discard its log and join the sender of h. Only a working master of the
// newest generation is joined. A higher generation in the same history is a restored backup, which Raft replicates
// itself.
func (o OwnLedger) MustJoin(h peer.Hello) bool {
	return o.IsOtherMaster(h) && h.Raft.Ready && h.Generation > o.Generation && h.Generation >= o.Newest
}

// Outranks reports whether this ledger is to replace that of the sender of h, after the quorum was recovered on both
// sides. Both masters compare the same values. The ledger that knows of more starts and moves is kept, then the
// one with more hosts, and then the one that was recovered from the newer log.
//
// The other side does not simply join. This ledger's proofs may be wrong about those hosts, and they may have seen a
// higher term or the same order IDs. So this master begins a new generation, and MustJoin then applies (P1).
func (o OwnLedger) Outranks(h peer.Hello) bool {
	if !o.IsOtherMaster(h) || h.Generation != o.Generation {
		return false
	}
	return cmp.Or(
		cmp.Compare(o.Progress.PlacedVMs, h.Raft.Progress.PlacedVMs),
		cmp.Compare(o.Progress.RegisteredHosts, h.Raft.Progress.RegisteredHosts),
		cmp.Compare(o.History, h.Raft.History),
	) > 0
}

// MasterToJoin returns the master that this agent must join, if any. An agent that is still waiting for its ledger stays
// with its master unless another one is newer. Otherwise it would keep switching between two masters of one
// generation.
func (o OwnLedger) MasterToJoin(masters []peer.Hello) (master peer.Hello, found bool) {
	if o.Generation == 0 {
		if o.HasLeader {
			return master, false
		}
		for _, h := range masters {
			if h.Raft != nil && h.Raft.Leader && h.Raft.History == o.History {
				o.Generation = h.Generation
			}
		}
	}
	if i := slices.IndexFunc(masters, o.MustJoin); i >= 0 {
		return masters[i], true
	}
	return master, false
}

// OtherMaster is a second master. It leads another ledger, as after a quorum recovery.
type OtherMaster struct {
	Master     haven.HostID
	Generation uint64
	Hosts      []haven.HostID // the hosts that follow Master, including Master itself
	Outranked  bool           // see OwnLedger.Outranks
}

// Problem describes the second master for operators. generation is that of this agent's own ledger.
func (m OtherMaster) Problem(generation uint64) client.ReadinessProblem {
	p := client.ReadinessProblem{
		Cause: client.CauseSecondMaster, Level: client.LevelBlocking, Hosts: m.Hosts, Detail: "following a second master, " + string(m.Master),
	}
	const ifItLasts = "If this lasts, check the network between the hosts"
	switch {
	case m.Generation < generation:
		p.Fix = "Their ledger is obsolete. They rejoin by themselves once they reach the master. " + ifItLasts
	case m.Generation > generation:
		p.Fix = fmt.Sprintf("The ledger here is obsolete. Its hosts rejoin by themselves once they reach %s. %s", m.Master, ifItLasts)
	default:
		p.Fix = "The quorum was recovered twice. One master gives way as soon as the two reach each other, and its hosts rejoin by themselves. " + ifItLasts
	}
	return p
}
