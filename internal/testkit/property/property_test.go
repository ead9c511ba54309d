package property

import (
	"flag"
	"testing"

	"pgregory.net/rapid"
)

func fixSeed(t *testing.T) {
	t.Helper()
	seed := flag.Lookup("rapid.seed").Value
	before := seed.String()
	t.Cleanup(func() { _ = seed.Set(before) })
	if err := seed.Set("7"); err != nil {
		t.Fatal(err)
	}
}

func TestRoundsDifferWithFixedSeed(t *testing.T) {
	fixSeed(t)
	// One round draws at most 100 cases.
	const want = 150
	seen := map[[8]uint64]bool{}
	Check(t, func(t *rapid.T) {
		seen[[8]uint64(rapid.SliceOfN(rapid.Uint64(), 8, 8).Draw(t, "case"))] = true
	}, func(lacks Lacks) {
		if len(seen) < want {
			lacks("%d different cases, want %d", len(seen), want)
		}
	})
}

func TestEachRequiredRoundDrawsNewCases(t *testing.T) {
	fixSeed(t)
	distinct := func(rounds int, enough func(Lacks)) int {
		seen := map[[8]uint64]bool{}
		CheckRounds(t, rounds, func(t *rapid.T) {
			seen[[8]uint64(rapid.SliceOfN(rapid.Uint64(), 8, 8).Draw(t, "case"))] = true
		}, enough)
		return len(seen)
	}
	one := distinct(1, nil)
	for _, enough := range []func(Lacks){nil, func(Lacks) {}} {
		if got := distinct(3, enough); one == 0 || got != 3*one {
			t.Errorf("three rounds drew %d different cases, and one round %d", got, one)
		}
	}
}
