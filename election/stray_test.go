package election

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/haven-ha/haven/internal/testkit/property"
)

// drawLog appends random entries to a log, with terms that never decrease.
func drawLog(t *rapid.T, from []*raft.Log, term uint64, name string) []*raft.Log {
	log := append([]*raft.Log{}, from...)
	for _, setUptime := range rapid.SliceOfN(rapid.SampledFrom([]uint64{0, 0, 0, 1}), 1, 8).Draw(t, name) {
		term += setUptime
		log = append(log, &raft.Log{Index: uint64(len(log) + 1), Term: term})
	}
	return log
}

// P7: by the reference definition, a server is stray if its newest snapshot is not a position in the
// leader's log. No other server may be reported as stray. A stray one must be detected by every request
// with an entry that a later leader wrote within the range of its snapshot.
func TestStrayDetectionMatchesReference(t *testing.T) {
	found := 0
	check := func(t *rapid.T) {
		agreed := drawLog(t, nil, 1, "agreed")
		fell := agreed[len(agreed)-1].Term
		log := drawLog(t, agreed, fell+1, "written by later leaders")
		// A leader restores a state beyond the end of its log, in its own term, and is deposed.
		restored := &raft.Log{Index: uint64(len(agreed) + rapid.IntRange(1, 12).Draw(t, "above")), Term: fell}
		// Snapshots are opened in any order: an old one, too, to be sent or to fall back on.
		opened := rapid.SliceOfN(rapid.SampledFrom(append(slices.Clip(agreed), restored, restored, log[len(log)-1])), 0, 4).Draw(t, "opened")
		var s newestSnapshot
		stray, fetched := false, false
		for _, at := range opened {
			s.note(at.Index, at.Term)
			stray, fetched = stray || at == restored, fetched || at == log[len(log)-1]
		}
		for first := range log {
			for end := first; end <= len(log); end++ {
				want := false
				for _, e := range log[first:end] {
					want = want || stray && !fetched && e.Index > uint64(len(agreed)) && e.Index <= restored.Index
				}
				if got := s.contradicts(log[first:end]); got != want {
					t.Fatalf("entries %d to %d show it to be stray: %t; the twin says %t", first+1, end, got, want)
				}
				if want {
					found++
				}
			}
		}
	}
	// The cases are cheap, and few of them have a stray.
	property.CheckRounds(t, 20, check, func(lacks property.Lacks) {
		if found == 0 {
			lacks("no server was stray: the test shows nothing")
		}
	})
}
