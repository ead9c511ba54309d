package master

import (
	"slices"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
)

// maxWonTerms bounds ownTerms.wonSinceLast. A term beyond the limit is taken for another master's. That is safe: it only
// restarts the master's wait for the watchdogs of failed hosts to expire.
const maxWonTerms = 16

// ownTerms tracks the Raft terms that this process has won, to tell whether it was re-elected with no other master
// in between.
type ownTerms struct {
	last         *consensus.Leadership // the last term in which this process became ready to act as the master
	wonSinceLast []uint64              // the terms that this process has won after that one
}

func (o *ownTerms) recordWin(term uint64) {
	if len(o.wonSinceLast) < maxWonTerms {
		o.wonSinceLast = append(o.wonSinceLast, term)
	}
}

// setSoleMasterSince sets l.SoleMasterSince at the start of a term. termBefore returns the term that precedes a given term in the
// Raft log. A master answers reports only after it has committed an entry, so the log shows any other master that
// was active in between.
func (o *ownTerms) setSoleMasterSince(l *consensus.Leadership, termBefore func(uint64) uint64) {
	l.SoleMasterSince = l.ReadyAt
	if o.last != nil && o.last.Term.Generation == l.Term.Generation {
		before := termBefore(l.Term.Term)
		for slices.Contains(o.wonSinceLast, before) {
			before = termBefore(before)
		}
		if before == o.last.Term.Term {
			l.SoleMasterSince = o.last.SoleMasterSince
		}
	}
	o.last, o.wonSinceLast = l, nil
}
