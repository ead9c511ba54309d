package election

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestStoreCandidates(t *testing.T) {
	now := time.Now()
	steady := storeHistory{sharedSince: now.Add(-time.Hour)}
	failed := storeHistory{sharedSince: steady.sharedSince, failed: now.Add(-time.Minute)}
	stores := []Store{{Name: "a", Rank: 1}, {Name: "b", Rank: 1}, {Name: "c"}}
	for _, tt := range []struct {
		name, present string
		state         voteState
		c             storeHistory
		want          string
	}{
		{"the first vote", "", voteMissing, storeHistory{sharedSince: now}, "cab"},
		{"not shared", "", voteMissing, storeHistory{}, "ab"},
		{"a better store", "b", voteWorks, steady, "c"},
		{"a better store that is new", "b", voteWorks, storeHistory{sharedSince: now.Add(-time.Minute)}, ""},
		{"a better store that failed", "b", voteWorks, failed, ""},
		{"the other host has just returned", "a", voteFails, storeHistory{sharedSince: now}, "b"},
		{"the last resort", "a", voteFails, failed, "bc"},
		{"slow stores do not take turns", "a", voteSlow, failed, "b"},
	} {
		choice := storeChoice{past: map[string]storeHistory{"a": steady, "b": steady, "c": tt.c}}
		var got strings.Builder
		for _, s := range choice.candidates(now, stores, tt.present, tt.state) {
			got.WriteString(s.Name)
		}
		if got.String() != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got.String(), tt.want)
		}
	}
}

func TestStoreThatAHostServesGetsNoVote(t *testing.T) {
	now := time.Now()
	steady := storeHistory{sharedSince: now.Add(-time.Hour)}
	choice := storeChoice{past: map[string]storeHistory{"export": steady, "nas": steady}}
	stores := []Store{{Name: "export", ServedBy: func() haven.HostID { return "kvm-01" }}, {Name: "nas", Rank: 2}}
	for present, state := range map[string]voteState{"": voteMissing, "export": voteWorks} {
		if got := choice.candidates(now, stores, present, state); len(got) != 1 || got[0].Name != "nas" {
			t.Errorf("with the vote on %q, the candidates are %+v", present, got)
		}
	}
	if got := choice.candidates(now, stores, "nas", voteFails); len(got) > 0 {
		t.Errorf("the vote would move to %+v", got)
	}
}

func TestVoteLeavesABadStore(t *testing.T) {
	for name, spoil := range map[string]func(pair){
		"slow":    func(p pair) { p.stores.slow = "a" },
		"worse":   func(p pair) { p.stores.worse = "a" },
		"removed": func(p pair) { p.stores.removed = "a" },
		"removed beside an unstarted host": func(p pair) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.unstarted, p.stores.removed = "kvm-03", "a"
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := newPair(t, "")
				p.newVote("")
				old := p.lead.node.Store().ID
				p.stores.change(func() { spoil(p) })
				p.eventually(2*betterStoreWorksFor, "a vote on b", func() bool { return p.lead.node.Store().Name == "b" })
				p.newVote(old)
				p.takesOver()
			})
		})
	}
}

func TestLeaderKnowsThatOtherHostCannotLead(t *testing.T) {
	for want, fault := range map[string]func(pair){
		"test writes": func(p pair) { p.stores.change(func() { p.stores.denied = p.other.id }) },
		"more ledger entries": func(p pair) {
			for range 5 {
				p.apply(p.lead, strings.Repeat("x", MaxCommand))
			}
		},
	} {
		t.Run(want, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := newPair(t, "b")
				p.newVote("")
				p.cutCable()
				p.apply(p.lead, "alone")
				cut := time.Now()
				p.eventually(time.Minute, "several test writes", func() bool {
					if why := p.lead.node.Store().OtherError; why != "" {
						t.Fatalf("after only a cut cable: %s", why)
					}
					return time.Since(cut) > 3*storeWriteEvery
				})
				fault(p)
				p.eventually(20*time.Second, want, func() bool { return strings.Contains(p.lead.node.Store().OtherError, want) })
				p.stores.change(func() { p.stores.denied = "" })
				p.partition(false, p.hosts[:1], p.hosts[1:])
				p.eventually(time.Minute, "no error", func() bool { return p.lead.node.Store().OtherError == "" })
			})
		})
	}
}
