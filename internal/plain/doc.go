// Package plain has the building blocks of messages for people: counts, lists, durations, and the
// names of verdicts, proofs, holds and evidence. Each sentence is written where it arises, and
// stored text is shown as it is.
package plain
