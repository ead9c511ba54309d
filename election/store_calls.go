package election

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven/election/internal/storevote"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// To Raft, the store is a voter that never campaigns. Its calls to that voter are answered here.

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) (err error) {
	if !ServerID(id).IsStore() {
		return onAnyPath(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
	}
	<-t.started
	resp.Granted, resp.Term, err = t.store.preVote(ServerID(id), args.Term, storevote.Position{Term: args.LastLogTerm, Index: args.LastLogIndex})
	return err
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !ServerID(id).IsStore() {
		return onAnyPath(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
	}
	<-t.started
	state, err := t.store.withSeat(ServerID(id), func(ctx context.Context, seat *storevote.Seat) (err error) {
		resp.Granted, err = seat.Vote(ctx, args.Term, storevote.Position{Term: args.LastLogTerm, Index: args.LastLogIndex})
		return err
	})
	resp.Term = state.Term()
	return err
}

// InstallSnapshot implements raft.Transport. The store keeps only the snapshot's position.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	if !ServerID(id).IsStore() {
		return t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	}
	<-t.started
	resp.Term, err = t.store.acknowledge(ServerID(id), args.Term, storevote.Position{Term: args.LastLogTerm, Index: args.LastLogIndex})
	resp.Success = err == nil && resp.Term == args.Term
	return err
}

func (t *transport) appendToStore(id ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	<-t.started
	var last storevote.Position
	if n := len(args.Entries); n > 0 {
		last = positionOf(args.Entries[n-1])
	}
	resp.Term, err = t.store.acknowledge(id, args.Term, last)
	resp.Success = err == nil && resp.Term == args.Term
	return err
}

// preVote refuses while the other server leads with the store's vote, so that a network partition does not
// move the master. If that server has died with entries that this one lacks, they are replayed first.
func (v *storeVoter) preVote(id ServerID, term uint64, last storevote.Position) (granted bool, storeTerm uint64, err error) {
	if v.voteUseSuspended() {
		return false, 0, nil
	}
	state, err := v.withSeat(id, readSeat)
	var firstWriteDue time.Time // when a leader that has just lost contact must have written to the store
	if slack := v.maxLivenessGap(); slack > 0 {
		firstWriteDue = v.n.raft.LastContact().Add(slack)
	}
	otherMayLead := func() bool {
		return time.Now().Before(firstWriteDue) || time.Now().Before(v.currentView().otherAliveUntil)
	}
	for counter := state.Other.Pulse; err == nil && otherMayLead(); state, err = v.withSeat(id, readSeat) {
		if state.Other.Pulse != counter || !sleep.For(v.ctx, v.n.cfg.Heartbeat/4) {
			return false, 0, nil
		}
	}
	if err == nil && last.Before(state.Other.Last) {
		return false, 0, v.replay(id)
	}
	return err == nil && state.Term() <= term && state.Covers(last), state.Term(), err
}

// acknowledge answers the leader of a term, whose log goes up to last, and returns the store's term.
// A heartbeat has no position.
//
// While the other host answers, the store is left alone, so both hosts have every commit. An answer
// without I/O is harmless: it covers only entries that are committed already, and Verify does not count it.
// The call waits instead of failing, because Raft backs off for up to ten seconds after errors.
func (v *storeVoter) acknowledge(id ServerID, term uint64, last storevote.Position) (uint64, error) {
	begun, hostWait := time.Now(), v.n.cfg.Lease/3
	for wait := time.Millisecond; ; wait = min(2*wait, hostWait/4) {
		hostsAnswer, lead := v.hasMajorityWithoutStore()
		if server, _ := findStore(v.n.servers()); !lead.Self || lead.Term != term || server.ID != id {
			return 0, errNoSeat
		}
		if last.Term != term || last.Index <= v.n.raft.CommitIndex() { // Raft commits only through entries of its own term.
			last = storevote.Position{}
		}
		if last.Index == 0 && (hostsAnswer || v.extendsLease(term)) {
			return term, nil
		}
		if (!hostsAnswer || time.Since(begun) >= hostWait) && !v.voteUseSuspended() {
			if storeTerm, err := v.append(id, term, last); err == nil {
				return storeTerm, nil
			}
		}
		if !sleep.For(v.ctx, wait) {
			return 0, v.ctx.Err()
		}
	}
}

func (v *storeVoter) append(id ServerID, term uint64, last storevote.Position) (uint64, error) {
	var begun time.Time
	state, err := v.withSeat(id, func(ctx context.Context, seat *storevote.Seat) error {
		if begun = time.Now(); last.Index == 0 && begun.Sub(v.livenessWrittenAt) < v.n.cfg.Heartbeat/4 {
			return seat.Read(ctx)
		}
		entries := v.n.entriesToStore(seat.State().Own, term, last)
		if v.n.raft.CurrentTerm() != term { // Another leader may have changed the log while it was read.
			return errNoSeat
		}
		err := seat.Append(ctx, term, entries)
		if err == nil {
			v.livenessWrittenAt = time.Now()
			if len(entries.Data) < storevote.BlockSize { // More would take longer on any store.
				v.update(func(w *storeView) { w.speed.commit = time.Since(begun) })
			}
		}
		return err
	})
	if err == nil && state.Term() <= term {
		v.n.contacts.note(id, contact{term: term, at: begun}, 0)
	}
	return max(term, state.Term()), err
}
