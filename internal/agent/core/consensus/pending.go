package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/haven-ha/haven/internal/ledger"
)

// A commit that times out may still be applied later. Until then, the ledger does not show its commands, so a decision
// that is made from the ledger could contradict them: two VMs could be given the same free memory, for example.

// pendingCommits counts this agent's commits that place a VM, and whose outcome was unknown when they returned.
// Other commits do not count: while disks are slow, those of the hosts' reports time out all the time.
type pendingCommits struct {
	mu      sync.Mutex
	total   uint64
	settled uint64 // the total before the latest barrier that succeeded
}

func placesVM(c ledger.Command) bool {
	switch c.(type) {
	case ledger.CommitOrder, ledger.BeginMigration, ledger.MoveVM, ledger.ClaimStart, ledger.StartVM:
		return true
	}
	return false
}

func (p *pendingCommits) add(entry []ledger.Command) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(entry, placesVM) {
		p.total++
	}
}

func (p *pendingCommits) count() (total uint64, unsettled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.total, p.settled < p.total
}

func (p *pendingCommits) settle(total uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settled = max(p.settled, total)
}

// HasPendingCommits reports whether an earlier commit of this agent may still place a VM.
func (nd *Node) HasPendingCommits() bool {
	_, unsettled := nd.pending.count()
	return unsettled
}

// SettleCommits waits until each such commit has been applied or is lost for good.
func (nd *Node) SettleCommits(ctx context.Context) error {
	total, unsettled := nd.pending.count()
	if !unsettled {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ApplyTimeout)
	defer cancel()
	if err := nd.Election.Barrier(ctx); err != nil {
		return fmt.Errorf("wait for an earlier commit: %w", err)
	}
	nd.pending.settle(total)
	return nil
}
