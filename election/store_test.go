package election

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// memStores are two stores and the key of a test cluster.
type memStores struct {
	mu     sync.Mutex
	blocks map[string]map[int][]byte
	broken string
	key    string
	// These name stores, like broken.
	slow, worse, removed string
	delay                time.Duration // of each call to a slow store
	denied               haven.HostID  // reaches no store
}

func (m *memStores) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

type memStore struct {
	*memStores
	name string
	host haven.HostID
}

func (m memStore) do(f func(blocks map[int][]byte)) (err error) {
	delay := time.Millisecond
	m.change(func() {
		if strings.Contains(m.slow, m.name) {
			delay = m.delay
		}
	})
	time.Sleep(delay)
	m.change(func() {
		if strings.Contains(m.broken, m.name) || m.denied == m.host {
			err = errors.New("input/output error")
		} else {
			f(m.blocks[m.name])
		}
	})
	return err
}

func (m memStore) ReadBlocks(_ context.Context, first, count int) ([]byte, error) {
	data := make([]byte, count*StoreBlockSize)
	return data, m.do(func(blocks map[int][]byte) {
		for i := range count {
			copy(data[i*StoreBlockSize:], blocks[first+i])
		}
	})
}

func (m memStore) WriteBlocks(_ context.Context, first int, data []byte) error {
	return m.do(func(blocks map[int][]byte) {
		for i := range len(data) / StoreBlockSize {
			blocks[first+i] = bytes.Clone(data[i*StoreBlockSize:][:StoreBlockSize])
		}
	})
}

func (memStore) Close() error { return nil }

// pair is two hosts whose store votes.
type pair struct {
	*testCluster
	stores      *memStores
	lead, other *testHost
}

func newPair(t *testing.T, broken string) pair {
	m := &memStores{blocks: map[string]map[int][]byte{"a": {}, "b": {}}, key: "first", broken: broken, delay: 400 * time.Millisecond}
	c := newTestCluster(t, 2, 2, func(cfg *Config) {
		cfg.Stores = func() (all []Store) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for _, name := range []string{"a", "b"} {
				if name != m.removed {
					all = append(all, Store{
						Name: name, Place: "/" + name, Rank: strings.Count(m.worse, name),
						Open: func() (StoreDevice, error) { return memStore{m, name, cfg.Host}, nil }, Shared: func() bool { return true },
					})
				}
			}
			return all
		}
		cfg.StoreKeys = func() (keys [][]byte) {
			m.change(func() { keys = [][]byte{[]byte(m.key)} })
			return keys
		}
	})
	c.startAll()
	return pair{c, m, c.waitLeader(time.Minute), c.hosts[1]}
}

// newVote waits for a vote other than the old one.
func (p pair) newVote(old ServerID) {
	p.t.Helper()
	p.eventually(2*time.Minute, "a new vote", func() bool {
		a, b := p.lead.node.Store(), p.other.node.Store()
		return a.Usable && b.Usable && a.ID == b.ID && a.ID != old
	})
}

func (p pair) cutCable() { p.partition(true, p.hosts[:1], p.hosts[1:]) }

// takesOver crashes the leader, and expects the other host to go on with all its commands.
func (p pair) takesOver() {
	p.t.Helper()
	want := append(p.lead.fsm.list(), "next")
	p.lead.crash()
	if !p.other.up {
		p.other.start()
	}
	p.apply(p.waitLeader(15*time.Second, p.other), "next")
	if got := p.other.fsm.list(); !slices.Equal(got, want) {
		p.t.Errorf("the survivor has %.20q, want %.20q", got, want)
	}
}

func TestStoreVoteLosesNoCommit(t *testing.T) {
	for name, before := range map[string]func(p pair){
		"both hosts have it":     func(pair) {},
		"just after a cut cable": pair.cutCable,
		"after a cut cable": func(p pair) {
			term := p.lead.node.Leader().Term
			p.cutCable()
			p.apply(p.lead, strings.Repeat("large", 9000))
			time.Sleep(10 * time.Second)
			if now := p.lead.node.Leader(); !now.Self || now.Term != term || !p.other.node.Store().OtherLeads {
				p.t.Errorf("after term %d: %+v, and the other host sees %+v", term, now, p.other.node.Store())
			}
		},
		"the leader restarted alone": func(p pair) {
			p.other.crash()
			for range 2 * lookBack {
				p.apply(p.lead, "alone")
			}
			p.lead.crash()
			p.lead.start()
			p.waitLeader(time.Minute, p.lead)
		},
		"the vote was deleted": func(p pair) {
			old := p.lead.node.Store().ID
			p.stores.change(func() { clear(p.stores.blocks["a"]) })
			p.newVote(old)
		},
		"its store failed": func(p pair) {
			p.stores.change(func() { p.stores.broken = "a" })
			p.newVote(p.lead.node.Store().ID)
		},
		"the key changed while a host was down": func(p pair) {
			old := p.lead.node.Store().ID
			p.other.crash()
			p.stores.change(func() { p.stores.key = "second" })
			p.eventually(time.Minute, "one voter", func() bool { return len(p.lead.node.servers()) == 1 })
			p.other.start()
			p.newVote(old)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := newPair(t, "")
				p.newVote("")
				before(p)
				p.apply(p.lead, "last")
				p.takesOver()
			})
		})
	}
}

func TestStaleHostNeverLeads(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPair(t, "")
		p.newVote("")
		p.other.crash()
		for range 5 { // more than the store holds
			p.apply(p.lead, strings.Repeat("x", MaxCommand))
		}
		p.lead.crash()
		p.other.start()
		term := p.other.node.Leader().Term
		time.Sleep(time.Minute)
		if st := p.other.node.Status(); st.Leader.Self || st.Term != term || !st.Store.Stale {
			t.Fatalf("the stale host: %+v", st)
		}
		p.lead.start()
		p.eventually(time.Minute, "it catches up", func() bool { return len(p.other.fsm.list()) == 5 && !p.other.node.Store().Stale })
	})
}

func TestLoneHostNeedsTheStore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPair(t, "")
		p.newVote("")
		vote := p.lead.node.Store().ID
		p.stores.change(func() { p.stores.broken = "ab" })
		time.Sleep(2 * moveStoreAfter)
		p.apply(p.lead, "without the store")
		if s := p.lead.node.Store(); s.ID != vote || s.Usable {
			t.Errorf("the vote of a failed store: %+v", s)
		}
		p.cutCable()
		if _, err := p.lead.node.Verify(t.Context()); err == nil {
			t.Error("a host verified its leadership alone")
		}
		if _, err := p.lead.node.Apply(t.Context(), []byte("alone")); err == nil {
			t.Error("a host committed alone")
		}
		p.stores.change(func() { p.stores.broken = "" })
		p.apply(p.waitLeader(time.Minute), "with the store")
	})
}

func TestTwoHostsKeepOneVoterUntilAStoreWorks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPair(t, "ab")
		time.Sleep(time.Minute)
		if s := p.lead.node.Store(); len(p.lead.voters()) != 1 || !strings.Contains(s.Error, "cannot vote") {
			t.Errorf("voters %v, store %+v", p.lead.voters(), s)
		}
		p.stores.change(func() { p.stores.broken = "" })
		p.newVote("")
		if err := p.lead.node.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		p.waitLeader(time.Minute, p.other)
	})
}

// A host leaves just after a third has joined, while the store still votes.
func TestStoreVoteEndsBeforeItsHostLeaves(t *testing.T) {
	now, a, b := time.Now(), newServerID("a"), newServerID("b")
	store := Server{ID: storePrefix + "1", Address: storeAddress(a, b, "nfs1"), Voter: true}
	change, _ := PlanVoters(now, DefaultVoterPolicy(),
		VoterConfig{Self: a, Settled: true, Servers: []Server{{ID: a, Voter: true}, {ID: b, Voter: true}, store}},
		Health{Configured: []haven.HostID{"a", "b", "c"}, Leaving: "b", Contacts: map[ServerID]ServerContact{b: {now, now}, store.ID: {now, now}}})
	if change.Kind != RemoveVoter || change.Server != store {
		t.Errorf("got %+v, want the store's removal", change)
	}
}
