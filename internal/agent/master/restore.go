package master

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
)

// ReplaceLedger ends this master's term and replaces the ledger with a backup, under a new generation
// number. It calls audit after verifying its leadership, and before it changes anything.
func (rn *Reconciler) ReplaceLedger(ctx context.Context, h backup.Header, state []byte, q client.Act, audit func(context.Context) error) error {
	select { // This blocks the reconcile loop.
	case rn.passLock <- struct{}{}:
		defer func() { <-rn.passLock; rn.d.Detector.Wake() }()
	case <-ctx.Done():
		return fmt.Errorf("restore ledger: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
	m := rn.d.Consensus.Leading()
	if m == nil {
		return haven.ErrNotMaster
	}
	if err := rn.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return err
	}
	if err := audit(ctx); err != nil {
		return err
	}
	s, err := rn.beginGeneration(ctx, state, q.By)
	if err != nil {
		return err
	}
	rn.d.Log.Warn("the ledger was restored",
		"by", q.By, "reason", q.Reason, "generation", s.Generation, "from_generation", h.Generation, "from_index", h.Index,
		"taken_at", h.TakenAt)
	return nil
}

// replaceOtherLedger makes this ledger the next generation, after the quorum was also recovered on another host. The
// other master's hosts then set their ledger aside and rejoin. No VM starts until all of them have reported (P1).
func (rn *Reconciler) replaceOtherLedger(ctx context.Context, m *Term, other haven.HostID) error {
	if err := rn.d.Consensus.VerifyLeadership(ctx, m.Leadership); err != nil {
		return err
	}
	state, err := rn.d.Ledger.Snapshot()
	if err != nil {
		return err
	}
	s, err := rn.beginGeneration(ctx, state, string(rn.d.Host))
	if err != nil {
		return err
	}
	rn.d.Log.Warn("the quorum was recovered twice; this ledger is kept, and the other master's hosts rejoin",
		"other_master", other, "generation", s.Generation)
	return nil
}

// beginGeneration ends this master's term, and makes a snapshot the next generation of the ledger. The caller holds
// passLock.
func (rn *Reconciler) beginGeneration(ctx context.Context, state []byte, by string) (*ledger.State, error) {
	rn.endTerm()
	present, err := rn.d.Ledger.Clone()
	if err != nil {
		return nil, err
	}
	// The Raft log continues at its current index, not at the backup's. If this master fails now, it can catch
	// up later only if the other voters' log is longer than its own (P7).
	index := rn.d.Consensus.LedgerIndex()
	next, s, err := ledger.Renew(state, ledger.Renewal{
		By: by, At: time.Now(), HighestGeneration: rn.d.Consensus.NewestGeneration(), Index: index, CurrentLedger: present, Configured: rn.d.Hosts.Roles(),
	})
	if err != nil {
		return nil, api.Refused("%s", err)
	}
	if err := rn.d.Consensus.Election.RestoreState(ctx, 0, next, by); err != nil {
		return nil, err
	}
	rn.lastDecisionIndex.Store(0)
	return s, nil
}
