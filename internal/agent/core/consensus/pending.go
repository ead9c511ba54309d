package consensus

import (
	"context"
	"fmt"
	"sync/atomic"
)

// A commit that times out may still be applied later. Until then, the ledger does not show its commands, so a decision
// that is made from the ledger could contradict them: two VMs could be given the same free memory, for example.

// pendingCommits counts this agent's commits whose outcome was unknown when they returned.
type pendingCommits struct {
	total   atomic.Uint64
	settled atomic.Uint64 // the total before the last barrier that succeeded
}

// HasPendingCommits reports whether an earlier commit of this agent may still be applied.
func (nd *Node) HasPendingCommits() bool {
	return nd.pending.settled.Load() < nd.pending.total.Load()
}

// SettleCommits waits until each earlier commit of this agent has been applied or is lost for good.
func (nd *Node) SettleCommits(ctx context.Context) error {
	if !nd.HasPendingCommits() {
		return nil
	}
	total := nd.pending.total.Load()
	ctx, cancel := context.WithTimeout(ctx, ApplyTimeout)
	defer cancel()
	if err := nd.Election.Barrier(ctx); err != nil {
		return fmt.Errorf("wait for an earlier commit: %w", err)
	}
	nd.pending.settled.Store(total)
	return nil
}
