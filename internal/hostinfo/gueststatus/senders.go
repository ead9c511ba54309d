package gueststatus

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// maxPeers is the length limit of Flow.Peers.
	maxPeers = 4
	// recentSenders is how many samples with traffic show who the senders are.
	recentSenders = 12
)

// Absence is the reason why no traffic can be expected from a VM now. It is empty for one that can send.
type Absence string

// The reasons for an absence.
const (
	// Gone is a VM that is stopped, paused or faulty, or that runs on the same host as the guest in question.
	Gone Absence = "gone"
	// Returning is a VM that Haven is bringing back, by a restart or a migration, so its traffic should return.
	Returning Absence = "returning"
)

// senders finds the main senders of a flow.
type senders struct {
	// main is Flow.Peers. It is replaced, and never modified.
	main []string
	// recent has the sender in each of the latest samples with traffic, oldest first.
	recent  []string
	changes allowance
}

func (s *senders) add(mac string) {
	if len(s.recent) == recentSenders {
		s.recent = slices.Delete(s.recent, 0, 1)
	}
	s.recent = append(s.recent, mac)
}

// choose takes the most frequent of the recent senders as the main ones.
func (s *senders) choose() { s.main = s.mostFrequent() }

// review replaces the main senders if they have nearly stopped. It keeps a full list if no other would be much better,
// as for a server with many clients.
func (s *senders) review() {
	if len(s.recent) < recentSenders || 4*s.samplesOf(s.main) >= recentSenders || !s.changes.hasSome() {
		return
	}
	best := s.mostFrequent()
	if len(s.main) < maxPeers || 4*s.samplesOf(best) > 3*recentSenders {
		s.main = best
		s.changes.spend()
	}
}

// mostFrequent returns the recent senders, sorted, without those that are much rarer than the first.
func (s *senders) mostFrequent() []string {
	counts := map[string]int{}
	for _, mac := range s.recent {
		counts[mac]++
	}
	ranked := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
	})
	highest := counts[ranked[0]]
	ranked = slices.DeleteFunc(ranked, func(mac string) bool { return 4*counts[mac] <= highest })
	return slices.Sorted(slices.Values(ranked[:min(len(ranked), maxPeers)]))
}

// samplesOf returns how many of the recent samples had one of the given senders.
func (s *senders) samplesOf(macs []string) (n int) {
	for _, mac := range s.recent {
		if slices.Contains(macs, mac) {
			n++
		}
	}
	return n
}

// mostly reports whether more than half of the main senders meet a condition.
func (s *senders) mostly(meets func(mac string) bool) bool {
	n := 0
	for _, mac := range s.main {
		if meets(mac) {
			n++
		}
	}
	return 2*n > len(s.main)
}
