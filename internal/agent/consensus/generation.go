package consensus

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven/internal/ledger"
)

// A generation begins when an operator restores the ledger, or recovers it from one
// survivor. Masters of an older one may be left, on a side that was given up: they have
// to hear of it and stand still.

// NoteGeneration notes a generation that another agent has seen.
func (nd *Node) NoteGeneration(g uint64) {
	for {
		old := nd.newest.Load()
		if g <= old || nd.newest.CompareAndSwap(old, g) {
			return
		}
	}
}

// NewestGeneration is the highest that this agent knows of: by its own memory on the disk,
// by reports, by gossip and by beats.
func (nd *Node) NewestGeneration() uint64 {
	newest := max(nd.newest.Load(), nd.d.Executor.Highest().Generation)
	for _, m := range nd.Gossip.Members() {
		// One that follows this agent leads nobody astray, whatever a restore that was
		// broken off left in its copy.
		if m.Trusted() && !m.Self && m.Meta.Master != "" && m.Meta.Master != nd.d.Host {
			newest = max(newest, m.Meta.Generation)
		}
	}
	snaps, done := nd.d.BorrowSnapshots()
	defer done()
	for _, s := range snaps {
		for i := range s.Hosts {
			h := &s.Hosts[i]
			if _, ours := nd.d.Config.Host(h.Host); ours && h.Agent.Seen {
				newest = max(newest, h.Agent.Beat.Term.Generation)
			}
		}
	}
	return newest
}

// Superseded says whether this agent leads a ledger that was given up: hosts obey a newer
// generation. Nothing is decided by it any more.
func (nd *Node) Superseded(ctx context.Context) bool {
	own, newest := nd.d.Ledger.Generation(), nd.NewestGeneration()
	if own == 0 || newest <= own {
		return false
	}
	nd.d.Throttle.Warn(ctx, nd.d.Log, "superseded", "this agent leads a ledger that was given up: it decides nothing", "generation", own, "newest", newest,
		"advice", "this host rejoins by itself once it reaches the master of the newer generation; see 'haven status'")
	return true
}

// PendingOperations says what a restore of the ledger would lose sight of, or nothing.
func (nd *Node) PendingOperations() (why string) {
	nd.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		starting, moving := 0, 0
		for _, vm := range s.VMs {
			if vm.Phase == ledger.PhaseOrdered {
				starting++
			}
			if vm.Moving() != nil {
				moving++
			}
		}
		if starting+moving > 0 {
			why = countVMs(starting, moving)
		}
	})
	return why
}

func countVMs(starting, moving int) string {
	return fmt.Sprintf("%d VMs are being started and %d moved", starting, moving)
}
