package election

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/haven-ha/haven/internal/testkit/property"
)

// drawLog continues a log, whose terms never fall.
func drawLog(t *rapid.T, from []*raft.Log, term uint64, name string) []*raft.Log {
	log := append([]*raft.Log{}, from...)
	for _, rise := range rapid.SliceOfN(rapid.SampledFrom([]uint64{0, 0, 0, 1}), 1, 8).Draw(t, name) {
		term += rise
		log = append(log, &raft.Log{Index: uint64(len(log) + 1), Term: term})
	}
	return log
}

// TestStrayTwin guards P7. Its twin knows the truth: a server is stray when its newest snapshot is not
// at a place of the leader's log. No other one is called so, whatever it has opened and is sent; and
// one that is, is found by each request with an entry that a later leader wrote in its snapshot's place.
func TestStrayTwin(t *testing.T) {
	found := 0
	check := func(t *rapid.T) {
		agreed := drawLog(t, nil, 1, "agreed")
		fell := agreed[len(agreed)-1].Term
		log := drawLog(t, agreed, fell+1, "written by later leaders")
		// A leader restores above all that it has, in its own term, and falls.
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
