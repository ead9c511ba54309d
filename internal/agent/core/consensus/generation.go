package consensus

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven/internal/ledger"
)

// A new generation starts when an operator restores the ledger or recovers it from one survivor. A master
// of an older generation may survive in an abandoned partition. It must learn of the new generation and
// stop making decisions.

// NoteGeneration records a generation that another agent has seen.
func (nd *Node) NoteGeneration(g uint64) {
	for {
		old := nd.reportedGeneration.Load()
		if g <= old || nd.reportedGeneration.CompareAndSwap(old, g) {
			return
		}
	}
}

// NewestGeneration returns the highest generation known from this host's disk, reports, gossip and
// heartbeats.
func (nd *Node) NewestGeneration() uint64 {
	newest := max(nd.reportedGeneration.Load(), nd.d.Executor.Highest().Generation)
	for _, m := range nd.Gossip.Members() {
		// Ignore this agent's own followers. An interrupted restore may have left a higher generation in their
		// copy of the ledger, which does not mean that another master exists.
		if m.Trusted() && !m.Self && m.Meta.Master != "" && m.Meta.Master != nd.d.Host {
			newest = max(newest, m.Meta.Generation)
		}
	}
	snaps, done := nd.d.BorrowSnapshots()
	defer done()
	for _, s := range snaps {
		for i := range s.Hosts {
			h := &s.Hosts[i]
			if _, ours := nd.d.Config.Current().Host(h.Host); ours && h.Agent.Seen {
				newest = max(newest, h.Agent.Heartbeat.Term.Generation)
			}
		}
	}
	return newest
}

// Superseded reports whether this agent's ledger is obsolete because hosts obey a newer generation. Such a
// master must make no decisions.
func (nd *Node) Superseded(ctx context.Context) bool {
	own, newest := nd.d.Ledger.Generation(), nd.NewestGeneration()
	if own == 0 || newest <= own {
		return false
	}
	nd.d.Throttle.Warn(ctx, nd.d.Log, "superseded", "ledger generation is obsolete; recovery is suspended on this master",
		"generation", own, "newest", newest,
		"advice", "this host rejoins by itself once it reaches the master of the newer generation; see 'haven status'")
	return true
}

// PendingOperations describes the starts and migrations that a restore of the ledger would lose track of.
// It returns an empty string if there are none.
func (nd *Node) PendingOperations() (why string) {
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		starting, moving := 0, 0
		for _, vm := range s.VMs {
			if vm.Phase == ledger.PhaseOrdered {
				starting++
			}
			if vm.OpenMigration() != nil {
				moving++
			}
		}
		if starting+moving > 0 {
			why = fmt.Sprintf("VM starts in progress: %d, migrations in progress: %d", starting, moving)
		}
	})
	return why
}
