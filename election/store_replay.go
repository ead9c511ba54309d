package election

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven/election/internal/storevote"
)

var errStale = errors.New("this host's ledger is too old to catch up from the store; it waits for the other host")

// replay appends the entries that the other server has put on the store to this server's log.
func (v *storeVoter) replay(id ServerID) error {
	if v.n.Store().Stale {
		return errStale
	}
	var journal storevote.Entries
	var damage error
	state, err := v.withSeat(id, func(ctx context.Context, seat *storevote.Seat) (err error) {
		if journal, err = seat.OtherEntries(ctx); errors.Is(err, storevote.ErrJournalDamaged) {
			damage, err = err, nil
		}
		return err
	})
	if err = errors.Join(err, damage); err == nil {
		ctx, cancel := context.WithTimeout(v.ctx, applyTimeout)
		defer cancel()
		err = v.n.adoptJournal(ctx, state.Other.Term, journal)
	}
	if errors.Is(err, errStale) || errors.Is(err, storevote.ErrJournalDamaged) {
		v.update(func(w *storeView) { w.unreplayable = state.Other.Last })
	}
	return err
}

// adoptJournal makes a leader's log this server's, if it is newer. That is safe in any term, because it
// acknowledges nothing: a newer log has every entry of the older one that can be committed.
func (n *Node) adoptJournal(ctx context.Context, term uint64, journal storevote.Entries) error {
	entries, err := decodeEntries(journal)
	if err != nil {
		return err
	}
	// The log must not change between the comparison and the append. So requests from the network are held
	// back, and the server becomes a follower first. It can then lead only in a term that refuses the append.
	select {
	case n.trans.deliveryLock <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-n.trans.deliveryLock }()
	if n.Leader().Server != "" {
		return nil
	}
	q := raft.AppendEntriesRequest{ProtocolVersion: n.raftConf.ProtocolVersion, Term: max(term, n.raft.CurrentTerm())}
	if err := n.trans.deliver(ctx, q); err != nil || n.raft.State() != raft.Follower {
		return err
	}
	log := n.localLog()
	own, ok := log.position(n.raft.LastIndex())
	if !ok || !own.Before(journal.Last) {
		return nil
	}
	shared := journal.After
	q.Entries = entries
	for i, entry := range entries {
		if entry.Index <= own.Index && log.has(positionOf(entry)) {
			shared, q.Entries = positionOf(entry), entries[i+1:]
		}
	}
	if !log.has(shared) || shared.Index < max(n.raft.CommitIndex(), log.snapshot.Index) {
		return errStale
	}
	q.PrevLogEntry, q.PrevLogTerm = shared.Index, shared.Term
	n.matchSnapshot(&q)
	if err := n.trans.deliver(ctx, q); err != nil {
		return err
	}
	n.cfg.Log.Info("caught up from the store", "entries", len(q.Entries), "index", journal.Last.Index)
	return nil
}

// deliver hands Raft a request that names no leader, and waits for the answer.
func (t *transport) deliver(ctx context.Context, q raft.AppendEntriesRequest) error {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case t.rpcs <- raft.RPC{Command: &q, RespChan: answer}:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case a := <-answer:
		if r, ok := a.Response.(*raft.AppendEntriesResponse); a.Error == nil && (!ok || !r.Success) {
			return fmt.Errorf("the log did not take the entries from the store in term %d", q.Term)
		}
		return a.Error
	case <-ctx.Done():
		return ctx.Err()
	}
}
