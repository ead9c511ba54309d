package detect

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
)

func reliable(id haven.HostID, zone string, lastAsked uint64) neighbour {
	return neighbour{ID: id, Zone: zone, Reliable: true, LastAskedRound: lastAsked}
}

// The evidence for a verdict comes from several zones, and from reliable agents.
func TestNeighboursAreChosenByReliabilityAndZone(t *testing.T) {
	tests := []struct {
		name string
		in   []neighbour
		own  string
		n    int
		want []haven.HostID
	}{
		{"no candidates", nil, "a", 3, nil},
		{"none wanted", []neighbour{reliable("k1", "a", 0)}, "b", 0, nil},
		{"fewer than wanted", []neighbour{reliable("k2", "", 0), reliable("k1", "", 0)}, "", 3, []haven.HostID{"k1", "k2"}},
		{"another zone first, the own one last", []neighbour{reliable("k1", "a", 0), reliable("k2", "a", 0), reliable("k3", "b", 0), reliable("k4", "c", 0)}, "a", 3, []haven.HostID{"k3", "k4", "k1"}},
		{"one of each zone before a second", []neighbour{reliable("k1", "b", 0), reliable("k2", "b", 0), reliable("k3", "c", 5)}, "a", 2, []haven.HostID{"k1", "k3"}},
		{"not asked for longest", []neighbour{reliable("k1", "", 3), reliable("k2", "", 1), reliable("k3", "", 2)}, "", 2, []haven.HostID{"k2", "k3"}},
		{"reliable ones first, whatever the zone", []neighbour{{ID: "k1", Zone: "b"}, reliable("k2", "a", 9)}, "a", 1, []haven.HostID{"k2"}},
		{"an unreliable one is better than none", []neighbour{{ID: "k1", Zone: "b"}, reliable("k2", "a", 9)}, "a", 2, []haven.HostID{"k2", "k1"}},
		{"the unresponsive one last", []neighbour{{ID: "k1", Reliable: true, Unresponsive: true}, {ID: "k2"}, reliable("k3", "", 9)}, "", 2, []haven.HostID{"k3", "k2"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := chooseNeighbours(tt.in, tt.own, tt.n); !slices.Equal(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}

// No neighbour is chosen twice or passed over for a worse one, and the order of the candidates does not matter.
func TestChosenNeighboursAreDistinctAndTheBest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ids := rapid.SliceOfNDistinct(rapid.StringMatching(`k[0-9]{1,2}`), 0, 20, rapid.ID).Draw(t, "hosts")
		n := rapid.IntRange(0, 6).Draw(t, "n")
		var in []neighbour
		for _, id := range ids {
			in = append(in, neighbour{
				ID: haven.HostID(id), Zone: rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "zone"),
				Reliable: rapid.Bool().Draw(t, "reliable"), Unresponsive: rapid.Bool().Draw(t, "unresponsive"), LastAskedRound: rapid.Uint64Range(0, 4).Draw(t, "last asked"),
			})
		}
		got := chooseNeighbours(in, "a", n)
		if len(got) != min(n, len(in)) {
			t.Fatalf("%d of %d were chosen, of %d", len(got), n, len(in))
		}
		if distinct := slices.Compact(slices.Sorted(slices.Values(got))); len(distinct) != len(got) {
			t.Fatalf("chosen twice: %v", got)
		}
		if again := chooseNeighbours(rapid.Permutation(in).Draw(t, "order"), "a", n); !slices.Equal(again, got) {
			t.Fatalf("%v, in another order %v", got, again)
		}
		for _, c := range in { // No better one was left out.
			for _, d := range in {
				if !slices.Contains(got, c.ID) && slices.Contains(got, d.ID) && c.Reliable && !c.Unresponsive && (d.Unresponsive || !d.Reliable) {
					t.Fatalf("%+v was chosen before %+v", d, c)
				}
			}
		}
	})
}

// A neighbour that never answers is skipped while others are available, and is asked again later.
func TestNeighboursAreAskedInRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q askedNeighbours
		ids := []haven.HostID{"k1", "k2", "k3", "k4", "k5", "k6", "k7"}
		count := map[haven.HostID]int{}
		round := func() {
			var in []neighbour
			for _, id := range ids {
				c := neighbour{ID: id, Reliable: true}
				c.LastAskedRound, c.Unresponsive = q.History(id, time.Now())
				in = append(in, c)
			}
			chosen := chooseNeighbours(in, "", 3)
			q.recordRound(chosen)
			for _, id := range chosen {
				count[id]++
				q.recordAnswer(id, id != "k2", time.Now())
			}
		}
		for range 12 {
			round()
		}
		for _, id := range ids {
			if id == "k2" && count[id] != 1 || id != "k2" && count[id] < 5 {
				t.Errorf("%s was asked %d times", id, count[id])
			}
		}
		time.Sleep(unresponsiveFor)
		for range 3 {
			round()
		}
		if count["k2"] != 2 {
			t.Errorf("the unresponsive neighbour was asked %d times, want a second chance", count["k2"])
		}
	})
}

func TestNeighbourThatKeepsMissingIsNotWaitedFor(t *testing.T) {
	var q askedNeighbours
	now := time.Now()
	for miss := 1; miss <= maxMisses+1; miss++ {
		now = now.Add(time.Second)
		q.recordAnswer("k2", false, now) // about another suspect
		if counts := q.recordAnswer("k2", false, now); counts != (miss <= maxMisses) {
			t.Errorf("missing answer %d counts: %t", miss, counts)
		}
		if !q.recordAnswer("k2", true, now) {
			t.Errorf("after %d misses its answer is dropped", miss)
		}
	}
	if !q.recordAnswer("k2", false, now.Add(unresponsiveFor)) {
		t.Error("old misses are not forgotten")
	}
}
