package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
)

func TestOnlyAnotherMasterResetsSoleMasterSince(t *testing.T) {
	for name, tc := range map[string]struct {
		before     map[uint64]uint64
		generation uint64
		kept       bool
	}{
		"no entry in between":      {before: map[uint64]uint64{9: 5}, kept: true},
		"its own unfinished term":  {before: map[uint64]uint64{9: 7, 7: 5}, kept: true},
		"another master":           {before: map[uint64]uint64{9: 7, 7: 6, 6: 5}},
		"the log does not show it": {},
		"a restored ledger":        {before: map[uint64]uint64{9: 5}, generation: 1},
	} {
		var own ownTerms
		first := &consensus.Leadership{Term: haven.Term{Term: 5}, ReadyAt: time.Unix(5, 0)}
		next := &consensus.Leadership{Term: haven.Term{Term: 9, Generation: tc.generation}, ReadyAt: time.Unix(9, 0)}
		own.setSoleMasterSince(first, nil)
		own.recordWin(7)
		own.recordWin(9)
		own.setSoleMasterSince(next, func(term uint64) uint64 { return tc.before[term] })
		if next.SoleMasterSince.Before(next.ReadyAt) != tc.kept {
			t.Errorf("%s: it counts from %s", name, next.SoleMasterSince)
		}
	}
}
