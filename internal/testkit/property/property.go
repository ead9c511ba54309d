// Package property is for tests with random cases that show nothing unless certain ones come up.
package property

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// maxRounds is how often rapid draws its cases at most: 100, or 20 in short tests. What is missing
// from every other round is missing from all of them once in a billion runs.
const maxRounds = 30

// Lacks tells of a case that has not come up often enough yet.
type Lacks func(format string, args ...any)

// Check is rapid.Check, and goes on with new cases until enough finds nothing lacking in all that
// were drawn. The test fails with the first case that breaks the property, or when what lacks
// does not come.
func Check(t *testing.T, property func(*rapid.T), enough func(Lacks)) {
	t.Helper()
	CheckRounds(t, 1, property, enough)
}

// CheckRounds is Check with at least the given number of rounds; enough may be nil. Use it instead
// of a loop around rapid.Check, which draws the same cases again if the seed is fixed.
func CheckRounds(t *testing.T, rounds int, property func(*rapid.T), enough func(Lacks)) {
	t.Helper()
	var lacking []string
	limit := rounds - 1 + maxRounds
	for round := range limit {
		if rapid.Check(t, shifted(property, round)); t.Failed() {
			return
		}
		if round+1 < rounds {
			continue
		}
		if enough == nil {
			return
		}
		lacking = nil
		enough(func(format string, args ...any) { lacking = append(lacking, fmt.Sprintf(format, args...)) })
		if len(lacking) == 0 {
			return
		}
	}
	t.Errorf("after %d rounds of cases: %s", limit, strings.Join(lacking, "; "))
}

// shifted discards the start of each case's random stream, a longer part in each round. With a
// fixed seed (RAPID_SEED), every round would otherwise draw the same cases.
func shifted(property func(*rapid.T), round int) func(*rapid.T) {
	if round == 0 {
		return property
	}
	const drawsPerRound = 101
	discard := rapid.Custom(func(t *rapid.T) int {
		rapid.SliceOfN(rapid.Bool(), round*drawsPerRound, round*drawsPerRound).Draw(t, "discarded")
		return round
	})
	return func(t *rapid.T) {
		discard.Draw(t, "round")
		property(t)
	}
}
