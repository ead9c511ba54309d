package heartbeat

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven/internal/agent/core/members"
)

// TestSearch: each host has its turns to read all beats, few have theirs at once (P8), and
// none says that it has searched before it did (P3).
func TestSearch(t *testing.T) {
	const hosts, reads = 1000, 2 * (1000/members.MaxHeartbeatReaders + 1)
	var together [reads]int
	for place := range hosts {
		s, turns := newSearch(place, hosts), 0
		for n := range reads {
			due := s.FullReadDue(false)
			if s.done.Load() != (turns > 0) {
				t.Fatalf("host %d has read all %d times, and says %v", place, turns, s.done.Load())
			}
			if due {
				turns, together[n] = turns+1, together[n]+1
			}
		}
		if turns != 2 {
			t.Fatalf("host %d has %d turns in %d reads", place, turns, reads)
		}
	}
	if most := slices.Max(together[:]); most != members.MaxHeartbeatReaders {
		t.Errorf("%d hosts read all at once", most)
	}
	s := newSearch(0, hosts)
	for n, read := range []struct{ failed, done bool }{{false, false}, {true, false}, {true, true}, {false, false}} {
		if due := s.FullReadDue(read.failed); due != (n == 0) || s.done.Load() != read.done {
			t.Errorf("read %d of a store that fails twice: due %v, done %v", n, due, s.done.Load())
		}
	}
}

// TestSearchTwin holds a search against its rules, looked up in all that it was told: it has its turns
// by its place alone (P8), and is done only after a read of all that worked, or while a store cannot
// be read even in part (P3).
func TestSearchTwin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hosts := rapid.IntRange(members.MaxHeartbeatReaders+1, 6*members.MaxHeartbeatReaders).Draw(t, "hosts")
		place := rapid.IntRange(0, hosts-1).Draw(t, "place")
		fails := rapid.SliceOfN(rapid.Bool(), 1, 40).Draw(t, "whether each read fails")
		// The hosts stand in rows, which take turns.
		turn := func(read int) bool {
			return read%(hosts/members.MaxHeartbeatReaders+1) == place/members.MaxHeartbeatReaders
		}
		s := newSearch(place, hosts)
		for n := range fails {
			whole, hopeless := false, false
			for read, failed := range fails[:n] {
				if turn(read) {
					whole = whole || !failed
				} else {
					hopeless = failed
				}
			}
			if due := s.FullReadDue(n > 0 && fails[n-1]); due != turn(n) || s.done.Load() != (whole || hopeless) {
				t.Fatalf("before read %d: due %t, done %t; the twin says %t, %t", n, due, s.done.Load(), turn(n), whole || hopeless)
			}
		}
	})
}
