package heartbeat

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven/internal/agent/core/members"
)

// Each host gets turns to read all heartbeats, and only a few at once (P8). None reports the search as done before
// its turn (P3).
func TestHostsTakeTurnsAtFullReads(t *testing.T) {
	const hosts, reads = 1000, 2 * (1000/members.MaxHeartbeatReaders + 1)
	var concurrent [reads]int
	for position := range hosts {
		s, turns := newSearch(position, hosts), 0
		for n := range reads {
			due := s.FullReadDue(false)
			if s.done.Load() != (turns > 0) {
				t.Fatalf("host %d has made %d full reads, and done is %v", position, turns, s.done.Load())
			}
			if due {
				turns, concurrent[n] = turns+1, concurrent[n]+1
			}
		}
		if turns != 2 {
			t.Fatalf("host %d has %d turns in %d reads", position, turns, reads)
		}
	}
	if most := slices.Max(concurrent[:]); most != members.MaxHeartbeatReaders {
		t.Errorf("%d hosts make a full read at once", most)
	}
	s := newSearch(0, hosts)
	for n, read := range []struct{ failed, done bool }{{false, false}, {true, false}, {true, true}, {false, false}} {
		if due := s.FullReadDue(read.failed); due != (n == 0) || s.done.Load() != read.done {
			t.Errorf("read %d of a store that fails twice: due %v, done %v", n, due, s.done.Load())
		}
	}
}

// A host's turns depend only on its position (P8). Its search is done only after a successful full read, or while
// even a partial read fails (P3).
func TestSearchMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hosts := rapid.IntRange(members.MaxHeartbeatReaders+1, 6*members.MaxHeartbeatReaders).Draw(t, "hosts")
		position := rapid.IntRange(0, hosts-1).Draw(t, "position")
		fails := rapid.SliceOfN(rapid.Bool(), 1, 40).Draw(t, "whether each read fails")
		// The hosts form groups, which take turns.
		turn := func(read int) bool {
			return read%(hosts/members.MaxHeartbeatReaders+1) == position/members.MaxHeartbeatReaders
		}
		s := newSearch(position, hosts)
		for n := range fails {
			fullReadWorked, partialReadFailed := false, false
			for read, failed := range fails[:n] {
				if turn(read) {
					fullReadWorked = fullReadWorked || !failed
				} else {
					partialReadFailed = failed
				}
			}
			if due := s.FullReadDue(n > 0 && fails[n-1]); due != turn(n) || s.done.Load() != (fullReadWorked || partialReadFailed) {
				t.Fatalf("before read %d: due %t, done %t; the model says %t, %t", n, due, s.done.Load(), turn(n), fullReadWorked || partialReadFailed)
			}
		}
	})
}
