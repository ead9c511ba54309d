package election

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/election/internal/storevote"
)

// newSlowPair returns two hosts that have measured their only store. A commit is three calls to it.
func newSlowPair(t *testing.T, eachCall time.Duration) pair {
	p := newPair(t, "")
	p.newVote("")
	p.stores.change(func() { p.stores.slow, p.stores.removed, p.stores.delay = "a", "b", eachCall })
	time.Sleep(2 * storeWriteEvery)
	return p
}

func TestSlowStoreKeepsTheLeaderAndElectsTheNext(t *testing.T) {
	for _, ms := range []time.Duration{40, 45, 100, 200, 245} {
		t.Run((ms * time.Millisecond).String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := newSlowPair(t, ms*time.Millisecond)
				if why := p.other.node.Store().Error; why != "" {
					t.Fatal(why)
				}
				term := p.lead.node.Leader().Term
				p.cutCable()
				for range 10 {
					time.Sleep(3 * time.Second)
					if v, err := p.lead.node.Verify(t.Context()); err != nil || v.Term != term {
						t.Fatalf("the leader of term %d after a cut cable: %+v, %v", term, v, err)
					}
				}
				p.apply(p.lead, "alone")
				p.lead.crash()
				p.apply(p.waitLeader(40*time.Second, p.other), "next")
				if got := strings.Join(p.other.fsm.list(), " "); got != "alone next" {
					t.Errorf("the survivor has %q", got)
				}
			})
		})
	}
}

func TestTooSlowStoreIsReported(t *testing.T) {
	for want, eachCall := range map[string]time.Duration{"a read": 270 * time.Millisecond, "a commit": 400 * time.Millisecond} {
		bubble(t, func(t *testing.T) {
			p := newSlowPair(t, eachCall)
			if why := p.other.node.Store().Error; !strings.Contains(why, "too slowly: "+want) {
				t.Errorf("at %s for each call: %q", eachCall, why)
			}
		})
	}
}

func TestLoneLeaderStepsDownWhenItsSlowStoreFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newSlowPair(t, 200*time.Millisecond)
		p.other.crash()
		p.apply(p.lead, "alone")
		p.stores.change(func() { p.stores.broken = "a" })
		if _, err := p.lead.node.Verify(t.Context()); err == nil {
			t.Error("the extended lease counted as a verification")
		}
		p.eventually(5*time.Second, "no leader", func() bool { return !p.lead.node.IsLeader() })
	})
}

func TestSlowStoreDoesNotConfirmAReplacedLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newSlowPair(t, 200*time.Millisecond)
		p.cutCable()
		p.apply(p.lead, "alone")
		term, vote := p.lead.node.Leader().Term, p.lead.node.Store().ID
		_, err := p.other.node.store.withSeat(vote, func(ctx context.Context, seat *storevote.Seat) error {
			return seat.Append(ctx, term+1, storevote.Entries{})
		})
		if err != nil {
			t.Fatal(err)
		}
		replaced := time.Now()
		p.lead.node.store.verify(term, replaced)
		if c, ok := p.lead.node.contacts.get(vote, term); ok && !c.at.Before(replaced) {
			t.Error("the store confirmed the old term")
		}
	})
}
