package master

import (
	"slices"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
)

// maxWonTerms bounds ownTerms.since. A term beyond the limit is taken for another master's. That is safe: it only
// restarts the master's wait for the watchdogs of failed hosts to expire.
const maxWonTerms = 16

// ownTerms tracks the Raft terms that this process has won, to tell whether it was re-elected with no other master
// in between.
type ownTerms struct {
	last  *consensus.Leadership // the last term in which this process became ready to act as the master
	since []uint64              // the terms that this process has won after that one
}

func (o *ownTerms) won(term uint64) {
	if len(o.since) < maxWonTerms {
		o.since = append(o.since, term)
	}
}

// ready sets l.SoleMasterSince at the start of a term. termBefore returns the term that precedes a given term in the
// Raft log. A master answers reports only after it has committed an entry, so the log shows any other master that
// was active in between.
func (o *ownTerms) ready(l *consensus.Leadership, termBefore func(uint64) uint64) {
	l.SoleMasterSince = l.ReadyAt
	if o.last != nil && o.last.Term.Generation == l.Term.Generation {
		before := termBefore(l.Term.Term)
		for slices.Contains(o.since, before) {
			before = termBefore(before)
		}
		if before == o.last.Term.Term {
			l.SoleMasterSince = o.last.SoleMasterSince
		}
	}
	o.last, o.since = l, nil
}
