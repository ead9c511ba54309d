package election

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/race"
)

// After the master crashes another host takes over, and the old master catches up
// when it returns (P7).
func TestLeaderCrash(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		first := c.waitLeader(20 * time.Second)
		c.apply(first, "one")
		term := first.node.Leader().Term

		first.crash()
		second := c.waitLeader(10 * time.Second)
		if second.node.Leader().Term <= term {
			t.Fatalf("term %d after %d", second.node.Leader().Term, term)
		}
		c.apply(second, "two")

		first.start()
		c.eventually(10*time.Second, "all have all commands", func() bool {
			return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return !slices.Equal(h.fsm.list(), []string{"one", "two"}) })
		})
		if lead := first.node.Leader(); lead.Self || lead.Host != second.id || lead.Address != second.ip+":7947" {
			t.Fatalf("the returned host sees %+v, want %s", lead, second.id)
		}
	})
}

func TestCleanRestartOfAll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 2, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		c.apply(lead, "one")
		ids := map[haven.HostID]ServerID{}
		for _, h := range c.hosts {
			ids[h.id] = h.node.ServerID()
			h.stop()
		}
		c.startAll()
		lead = c.waitLeader(10 * time.Second)
		if err := lead.node.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := lead.fsm.list(); !slices.Equal(got, []string{"one"}) {
			t.Fatalf("after the restart: %v", got)
		}
		for _, h := range c.hosts {
			if h.node.ServerID() != ids[h.id] {
				t.Errorf("host %s was %s and is %s", h.id, ids[h.id], h.node.ServerID())
			}
		}
	})
}

// A host that lost its disk is a new server: it never answers for the old one,
// which is removed before the new one is added.
func TestLostDisk(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		c.apply(lead, "one")
		lost := c.hosts[0]
		if lost == lead {
			lost = c.hosts[1]
		}
		old := lost.node.ServerID()
		lost.crash()
		crashed := time.Now()
		lost.mem.Wipe()
		lost.start()
		if lost.node.ServerID() == old {
			t.Fatal("the new disk has the old id")
		}
		c.eventually(time.Minute, "the new server votes and the old one is gone", func() bool {
			servers := lead.node.servers()
			// An answer of the old server may still be in flight, but only to a request sent before the crash.
			if n, _ := lead.node.contacts.get(old, lead.node.Leader().Term); !n.at.Before(crashed) {
				t.Fatal("the new server answered for the old one")
			}
			both := slices.ContainsFunc(servers, func(s Server) bool { return s.ID == old }) &&
				slices.ContainsFunc(servers, func(s Server) bool { return s.ID == lost.node.ServerID() })
			if both {
				t.Fatal("the new server was added before the old one was removed")
			}
			return slices.Equal(lead.voters(), c.members()) && slices.Contains(lost.fsm.list(), "one")
		})
	})
}

// A follower that comes back after the log was trimmed gets a snapshot.
func TestLaggingFollowerGetsSnapshot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, func(cfg *Config) {
			cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = 20, time.Second, 5
		})
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		late := c.hosts[2]
		if late == lead {
			late = c.hosts[1]
		}
		c.apply(lead, "0")
		late.crash()
		for i := 1; i <= 200; i++ {
			c.apply(lead, fmt.Sprint(i))
		}
		c.eventually(20*time.Second, "a trimmed log", func() bool {
			first, err := lead.node.stores.log.FirstIndex()
			return err == nil && first > 100
		})
		late.start()
		c.eventually(20*time.Second, "the late host has everything", func() bool { return len(late.fsm.list()) == 201 })
		if !slices.Equal(late.fsm.list(), lead.fsm.list()) {
			t.Fatal("the lists differ")
		}
		if err := late.node.stores.log.GetLog(50, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatalf("no snapshot was used: it has entry 50 (%v)", err)
		}
	})
}

// P8: a master whose disk hangs still sends heartbeats. It must detect the hang,
// close its connections and report a fatal error.
func TestLeaderDiskHangs(t *testing.T) {
	for idle := time.Duration(0); idle < 4*time.Second; idle += 900 * time.Millisecond { // at different points between two barriers
		t.Run(idle.String(), func(t *testing.T) { leaderDiskHangs(t, idle) })
	}
}

func leaderDiskHangs(t *testing.T, idle time.Duration) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		time.Sleep(idle)
		release := make(chan struct{})
		lead.setFault(func(op Op) error {
			if op == OpWriteLog {
				<-release
			}
			return nil
		})
		began := time.Now()
		select {
		case err := <-lead.node.fatal:
			if !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), string(OpWriteLog)) {
				t.Fatalf("got %v", err)
			}
			if took := time.Since(began); took > 8*time.Second {
				t.Fatalf("noticed after %s", took)
			}
		case <-time.After(time.Minute):
			t.Fatal("not noticed")
		}
		if lead.node.IsLeader() {
			t.Error("the failed node says that it leads")
		}
		if _, err := lead.node.Verify(t.Context()); !errors.Is(err, haven.ErrNotMaster) {
			t.Errorf("verify: %v", err)
		}
		var others []*testHost
		for _, h := range c.hosts {
			if h != lead {
				others = append(others, h)
			}
		}
		c.apply(c.waitLeader(10*time.Second, others...), "after")
		close(release)
	})
}

// A master that cannot write its log fails at once; a follower only reports the error.
func TestDiskErrors(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		broken := errors.New("input/output error")
		fail := func(op Op) error {
			if op == OpWriteLog {
				return broken
			}
			return nil
		}
		follower := c.hosts[0]
		if follower == lead {
			follower = c.hosts[1]
		}
		follower.setFault(fail)
		c.apply(lead, "one")
		c.eventually(10*time.Second, "the follower shows its disk", func() bool {
			return strings.Contains(follower.node.Status().Disk.Error, broken.Error())
		})
		select {
		case err := <-follower.node.fatal:
			t.Fatalf("the follower gave up: %v", err)
		default:
		}
		c.eventually(10*time.Second, "the leader shows that the follower is behind", func() bool {
			for _, s := range lead.node.Status().Servers {
				if s.Host == follower.id && s.ContactMS >= 0 && s.ContactMS < 1000 && s.BehindMS > 2000 {
					return true
				}
			}
			return false
		})
		follower.setFault(nil)
		c.eventually(20*time.Second, "the follower caught up", func() bool { return len(follower.fsm.list()) == 1 })

		lead.setFault(fail)
		select {
		case err := <-lead.node.fatal:
			if !errors.Is(err, broken) {
				t.Fatalf("got %v", err)
			}
		case <-time.After(10 * time.Second):
			t.Fatal("not noticed")
		}
	})
}

// Seven hosts, five voters: dead voters are replaced, the master's own host
// too, and the number stays right.
func TestVotersReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 7, 5, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		c.eventually(time.Minute, "five voters", func() bool { return len(lead.voters()) == MaxVoters })
		c.apply(lead, "one")
		for i := range 2 {
			victim := lead
			if i == 0 {
				for _, h := range c.hosts {
					if h != lead && slices.Contains(lead.voters(), h.id) {
						victim = h
					}
				}
			}
			victim.crash()
			c.eventually(time.Minute, "the dead voter is replaced", func() bool {
				lead = c.leader(c.hosts...)
				return lead != nil && len(lead.voters()) == MaxVoters && !slices.Contains(lead.voters(), victim.id)
			})
			c.apply(lead, "again")
		}
		c.eventually(10*time.Second, "all voters have all", func() bool {
			for _, h := range c.hosts {
				if h.up && slices.Contains(lead.voters(), h.id) && len(h.fsm.list()) != 3 {
					return false
				}
			}
			return true
		})
		// A removed voter that returns starts no election, so the term does not change.
		term := lead.node.Leader().Term
		for _, h := range c.hosts {
			if !h.up {
				h.start()
			}
		}
		time.Sleep(30 * time.Second)
		if now := lead.node.Leader(); !now.Self || now.Term != term {
			t.Fatalf("the returning hosts disturbed the leader of term %d: %+v", term, now)
		}
	})
}

// P3: on a master without a majority, Verify fails in time, and the outcome of an
// accepted command is ambiguous.
func TestIsolatedLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		if v, ok := lead.node.VerifiedWithin(time.Second); !ok || v.Term != lead.node.Leader().Term {
			t.Fatalf("not verified by heartbeats: %+v", v)
		}
		var others []*testHost
		for _, h := range c.hosts {
			if h != lead {
				others = append(others, h)
			}
		}
		c.partition(true, []*testHost{lead}, others)
		got := make(chan error, 1)
		go func() {
			_, err := lead.node.Apply(t.Context(), []byte("lost?"))
			got <- err
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if v, err := lead.node.Verify(ctx); !errors.Is(err, haven.ErrNotMaster) {
			t.Fatalf("verified in isolation: %+v, %v", v, err)
		}
		if err := <-got; !errors.Is(err, ErrAmbiguous) {
			t.Fatalf("apply in isolation: %v", err)
		}
		if _, ok := lead.node.VerifiedWithin(time.Second); ok {
			t.Fatal("verified by heartbeats in isolation")
		}
		next := c.waitLeader(10*time.Second, others...)
		c.apply(next, "kept")
		c.partition(false, []*testHost{lead}, others)
		c.eventually(20*time.Second, "the old master follows", func() bool {
			return !lead.node.IsLeader() && slices.Equal(lead.fsm.list(), next.fsm.list())
		})
		if _, err := lead.node.Apply(t.Context(), []byte("no")); !errors.Is(err, haven.ErrNotMaster) || errors.Is(err, ErrAmbiguous) {
			t.Fatalf("apply on a follower: %v", err)
		}
	})
}

// Raft's VerifyLeader counts non-voters. Verify must not, because the leader and a
// non-voter are not a majority of three voters.
func TestVerifyCountsVotersOnly(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.alone = true
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		var others []*testHost
		for _, h := range c.hosts {
			if h != lead {
				others = append(others, h)
			}
		}
		extra := c.newHost(4)
		extra.start()
		defer extra.stop()
		change := Change{Kind: AddNonvoter, Server: Server{ID: extra.node.ServerID(), Address: extra.ip + ":7947"}}
		if err := lead.node.applyVoterChange(t.Context(), change, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(500 * time.Millisecond)
		c.partition(true, []*testHost{lead}, others)
		time.Sleep(10 * time.Millisecond)
		if err := lead.node.raft.VerifyLeader().Error(); err != nil {
			t.Fatalf("raft counts right today, the test shows nothing: %v", err)
		}
		if v, err := lead.node.Verify(t.Context()); !errors.Is(err, haven.ErrNotMaster) {
			t.Fatalf("verified with one voter of three: %+v, %v", v, err)
		}
	})
}

// Changes coalesces updates, and its last value is the current leadership.
func TestChangesEndsWithCurrentLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		watcher := c.hosts[0]
		if watcher == lead {
			watcher = c.hosts[1]
		}
		c.eventually(10*time.Second, "all have the log", func() bool { // Who has none votes only for the founder.
			return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return len(h.voters()) != 3 })
		})
		lead.crash() // Nobody reads the channel meanwhile.
		next := c.waitLeader(10 * time.Second)
		time.Sleep(2 * time.Second)
		got := <-watcher.node.Changes()
		if got.Host != next.id || got.Term != next.node.Leader().Term || got.Self != (watcher == next) {
			t.Fatalf("got %+v, want %s", got, next.id)
		}
		select {
		case more := <-watcher.node.Changes():
			t.Fatalf("a second, older change: %+v", more)
		default:
		}
	})
}

// The two sides of a partition never both bootstrap a cluster.
func TestBootstrapInPartition(t *testing.T) {
	for split := 1; split <= 4; split++ {
		t.Run(fmt.Sprintf("%d and %d hosts", split, 5-split), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := newTestCluster(t, 5, 3, nil)
				left, right := c.hosts[:split], c.hosts[split:]
				c.partition(true, left, right)
				c.startAll()
				time.Sleep(20 * time.Second)
				lead := c.leader(c.hosts...)
				if lead == nil {
					t.Fatal("no side began the cluster")
				}
				c.apply(lead, "one")
				minority := left
				if split > 2 {
					minority = right
				}
				for _, h := range minority {
					if h.node.HasLedger() {
						t.Fatalf("host %s of the minority has a ledger", h.id)
					}
				}
				c.partition(false, left, right)
				c.eventually(time.Minute, "all have the one ledger", func() bool {
					return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return !slices.Equal(h.fsm.list(), []string{"one"}) })
				})
			})
		})
	}
}

// The proposer crashes before or while it writes the first entry. It resumes after
// its restart, and no other host bootstraps.
func TestBootstrapCrash(t *testing.T) {
	for _, cutOff := range []Op{OpWriteState, OpWriteLog} {
		t.Run(string(cutOff), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := newTestCluster(t, 3, 2, nil)
				proposer := c.hosts[0]
				writes := 0
				proposer.setFault(func(op Op) error {
					if op == OpWriteState {
						writes++
					}
					// Cluster, id, term 0 and promise are saved, then term 1,
					// then the first entry.
					if op == cutOff && (op == OpWriteLog || writes > 4) {
						return errors.New("power lost")
					}
					return nil
				})
				c.startAll()
				select {
				case <-proposer.node.fatal: //nolint:errcheck // Only the failure matters, not its cause.
				case <-time.After(time.Minute):
					t.Fatal("the proposer did not get as far as that")
				}
				id := proposer.node.ServerID()
				proposer.crash()
				proposer.setFault(nil)
				time.Sleep(20 * time.Second)
				if c.leader(c.hosts...) != nil {
					t.Fatal("the others began a cluster of their own")
				}
				proposer.start()
				lead := c.waitLeader(30 * time.Second)
				if proposer.node.ServerID() != id {
					t.Fatal("the proposer is another server")
				}
				c.apply(lead, "one")
				c.eventually(time.Minute, "all have the one ledger", func() bool {
					return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return !slices.Equal(h.fsm.list(), []string{"one"}) })
				})
			})
		})
	}
}

// A server without a log votes only after it has given its promise.
func TestVoteNeedsPromise(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.hosts[0].start() // Alone, it waits.
		h := c.hosts[0].node
		if h.mayVote() {
			t.Fatal("a vote without a promise")
		}
		req := PromiseRequest{Cluster: "test", Members: c.members(), Proposer: "kvm-02/0123456789abcdef", Round: 1}
		reply, err := h.Promises().Request(t.Context(), "kvm-02", c.members(), req)
		if err != nil || !reply.Granted {
			t.Fatalf("%+v, %v", reply, err)
		}
		if !h.mayVote() {
			t.Fatal("the vote does not follow the promise")
		}
		req.Proposer = "kvm-03/0123456789abcdef"
		if reply, err := h.Promises().Request(t.Context(), "kvm-03", c.members(), req); err != nil || reply.Granted {
			t.Fatalf("promised twice: %+v, %v", reply, err)
		}
		if reply, err := h.Promises().Request(t.Context(), "kvm-01", c.members(), req); err != nil || reply.Granted {
			t.Fatalf("a request in another host's name: %+v, %v", reply, err)
		}
		c.hosts[0].crash()
		c.hosts[0].start()
		h = c.hosts[0].node
		if held, _ := h.Promises().Held(); !h.mayVote() || held.Proposer != "kvm-02/0123456789abcdef" {
			t.Fatal("a crash changed the promise")
		}
	})
}

// The first leader is lost after only one follower got the log. The other two are a
// majority, and must elect that follower.
func TestFirstLeaderLostBeforeAllHaveTheLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		follower, empty := c.hosts[1], c.hosts[2]
		empty.setFault(func(op Op) error {
			if op == OpWriteLog {
				return errors.New("disk is full")
			}
			return nil
		})
		c.startAll()
		first := c.waitLeader(20 * time.Second)
		c.apply(first, "one")
		first.crash()
		time.Sleep(100 * time.Millisecond) // What it sent last arrives, in virtual time.
		if last := empty.node.raft.LastIndex(); last != 0 {
			t.Fatalf("the third server has %d log entries, want none", last)
		}
		empty.setFault(nil)
		if next := c.waitLeader(10 * time.Second); next != follower {
			t.Fatalf("%s leads, want %s", next.id, follower.id)
		}
		c.apply(follower, "two")
		c.eventually(10*time.Second, "the third server has every command", func() bool {
			return slices.Equal(empty.fsm.list(), []string{"one", "two"})
		})
	})
}

// A withdrawn round cannot bootstrap, even if it has enough promises.
func TestWithdrawnRoundCannotBootstrap(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.hosts[0].start()
		n := c.hosts[0].node
		if err := n.Promises().propose(t.Context()); err != nil {
			t.Fatal(err)
		}
		held, _ := n.Promises().Held()
		voters := []Server{{ID: n.ServerID(), Address: "10.0.0.1:7947"}}
		if n.Promises().Withdrawn(held) {
			t.Fatal("a live round is said to be over")
		}
		if err := n.Promises().withdraw(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := n.Promises().propose(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := n.createCluster(t.Context(), held, voters); !errors.Is(err, errRoundOver) || n.HasLedger() {
			t.Fatalf("begun in an old round: %v", err)
		}
		if now, _ := n.Promises().Held(); now.Round <= held.Round || !n.Promises().Withdrawn(held) {
			t.Fatalf("round %d after round %d", now.Round, held.Round)
		}
	})
}

// An operator keeps the state and restores it later, into the same cluster.
func TestRestoreState(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		c.apply(lead, "one")
		saved, err := lead.fsm.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		c.apply(lead, "two")
		if err := lead.node.RestoreState(t.Context(), 0, saved, ""); err == nil {
			t.Fatal("restored in nobody's name")
		}
		before := lead.node.Status().LastIndex
		if err := lead.node.RestoreState(t.Context(), 0, bytes.Replace(saved, []byte("one"), []byte("ONE"), 1), "ann"); err != nil {
			t.Fatal(err)
		}
		if at := lead.node.Status().LastIndex; at <= before || at > before+2 { // the state, and Raft's empty entry
			t.Fatalf("the log was at %d and goes on at %d", before, at)
		}
		c.apply(lead, "three")
		c.eventually(20*time.Second, "all have the restored state", func() bool {
			return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return !slices.Equal(h.fsm.list(), []string{"ONE", "three"}) })
		})
		// The keeper still knows the configuration's index after a restore.
		if conf := lead.node.voterConfig(); !conf.Settled || conf.Index == 0 {
			t.Fatalf("%+v", conf)
		}
		// The restored state survives a restart of all hosts.
		for _, h := range c.hosts {
			h.stop()
		}
		c.startAll()
		lead = c.waitLeader(10 * time.Second)
		if err := lead.node.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(lead.fsm.list(), []string{"ONE", "three"}) {
			t.Fatalf("after the restart: %v", lead.fsm.list())
		}
		if conf := lead.node.voterConfig(); conf.Index == 0 {
			t.Fatalf("%+v", conf)
		}
	})
}

// An operator can transfer leadership, and remove a server unless that would cost the
// majority.
func TestTransferAndRemove(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.alone = true
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		c.eventually(10*time.Second, "three voters that answer", func() bool { return len(lead.voters()) == 3 })
		var others []*testHost
		for _, h := range c.hosts {
			if h != lead {
				others = append(others, h)
			}
		}
		for _, bad := range []haven.HostID{lead.id, "kvm-77"} {
			if err := lead.node.Transfer(t.Context(), bad); !errors.Is(err, ErrRefused) {
				t.Errorf("to %s: %v", bad, err)
			}
		}
		if err := others[0].node.Transfer(t.Context(), ""); !errors.Is(err, haven.ErrNotMaster) {
			t.Errorf("by a follower: %v", err)
		}
		if err := lead.node.Transfer(t.Context(), others[1].id); err != nil {
			t.Fatal(err)
		}
		c.eventually(10*time.Second, "the one named leads", func() bool { return c.leader(others[1]) != nil })
		was, lead := lead, others[1]
		c.apply(lead, "one") // commits its term, and with it the configuration
		if err := lead.node.Remove(t.Context(), lead.id); !errors.Is(err, ErrRefused) {
			t.Errorf("the leader: %v", err)
		}
		was.crash()
		c.eventually(10*time.Second, "it is seen that one is silent", func() bool {
			return slices.ContainsFunc(lead.node.Status().Servers, func(s ServerStatus) bool { return s.Host == was.id && s.ContactMS > 2*freshContact.Milliseconds() })
		})
		if err := lead.node.Remove(t.Context(), others[0].id); !errors.Is(err, ErrRefused) {
			t.Errorf("one that the majority needs: %v", err)
		}
		if err := lead.node.Remove(t.Context(), was.id); err != nil {
			t.Fatal(err)
		}
		if got := lead.voters(); len(got) != 2 || slices.Contains(got, was.id) {
			t.Errorf("voters %v", got)
		}
		if err := lead.node.Remove(t.Context(), was.id); !errors.Is(err, haven.ErrNotFound) {
			t.Errorf("again: %v", err)
		}
	})
}

// Three of five voters are lost, and the cluster is recovered from one survivor. If the lost
// voters return, they form a majority of the old cluster. Neither side may accept the other's
// entries, and a host that discards its old log joins the survivor.
func TestRecovery(t *testing.T) {
	race.Skip(t)
	wait := time.Minute
	if testing.Short() {
		wait = 15 * time.Second
	}
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 5, 5, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		c.apply(lead, "one")
		c.eventually(20*time.Second, "all have it", func() bool {
			return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return len(h.fsm.list()) != 1 })
		})
		var rest []*testHost
		for _, h := range c.hosts {
			if h != lead {
				rest = append(rest, h)
			}
		}
		survivor, other, lost := rest[0], rest[1], []*testHost{lead, rest[2], rest[3]}
		survivor.stop()
		c.apply(lead, "two") // which the survivor never heard of
		c.eventually(20*time.Second, "the other has it", func() bool { return len(other.fsm.list()) == 2 })
		for _, h := range lost {
			h.crash()
		}
		refuse := errors.New("the operator changed his mind")
		r := Recovery{Cluster: "test", Host: survivor.id, Address: survivor.ip + ":7947", Log: testLog(), Storage: survivor.disk}
		r.Renew = func(s Survivor, _ uint64, _ []byte) ([]byte, error) {
			if s.Index == 0 || len(s.Servers) != 5 {
				t.Errorf("%+v", s)
			}
			return nil, refuse
		}
		if err := r.Run(&listFSM{}); !errors.Is(err, refuse) {
			t.Fatal(err)
		}
		r.Renew = func(_ Survivor, _ uint64, state []byte) ([]byte, error) {
			return bytes.Replace(state, []byte("one"), []byte("ONE"), 1), nil
		}
		if err := r.Run(&listFSM{}); err != nil {
			t.Fatal(err)
		}
		survivor.start()
		if got := c.waitLeader(20*time.Second, survivor); got != survivor {
			t.Fatal("the survivor does not lead")
		}
		c.apply(survivor, "three")
		want := []string{"ONE", "three"}
		for _, h := range lost {
			h.start()
		}
		old := append(slices.Clone(lost), other)
		was := c.waitLeader(time.Minute, old...)
		c.apply(was, "four")
		time.Sleep(5 * wait) // Both leaders try to add every host.
		if got := survivor.fsm.list(); !slices.Equal(got, want) || c.leader(survivor) == nil {
			t.Fatalf("the survivor has %v", got)
		}
		if got := was.fsm.list(); !slices.Equal(got, []string{"one", "two", "four"}) {
			t.Fatalf("the lost ones have %v", got)
		}
		history, _ := survivor.node.History()
		for _, h := range old { // one at a time: the old leader must not take it in again
			h.stop()
			if _, err := SetAside(h.disk, "old", history, testLog()); err != nil {
				t.Fatal(err)
			}
			h.start()
			time.Sleep(wait)
			if got, bound := h.node.History(); got != history || !bound || slices.Contains(h.fsm.list(), "one") || len(h.mem.Aside()) != 1 {
				t.Fatalf("%s has history %q and %v", h.id, got, h.fsm.list())
			}
		}
		c.eventually(10*time.Minute, "all follow the survivor", func() bool {
			return !slices.ContainsFunc(c.hosts, func(h *testHost) bool { return !slices.Equal(h.fsm.list(), want) })
		})
	})
}
