// Package haven holds the nouns that the parts of Haven share: hosts, virtual
// machines, evidence, verdicts, incidents, proofs and orders. It imports the
// standard library only and does nothing; the verbs live in the packages that
// use these words.
//
// docs/concepts.md defines the terms. The rules P1 to P11 that comments refer to
// are in docs/dev/safety-rules.md.
package haven
