package election

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Leadership identifies the leader, as far as this server knows.
type Leadership struct {
	Server  ServerID     `json:"server,omitempty"` // empty: none is known
	Host    haven.HostID `json:"host,omitempty"`
	Address string       `json:"address,omitempty"`
	Term    uint64       `json:"term"`
	Self    bool         `json:"self"` // this server is the leader
}

// Leader returns the current leader. Followers may be wrong for a while; a leader that
// must be sure calls Verify.
func (n *Node) Leader() Leadership {
	for range 8 {
		before := n.raft.CurrentTerm()
		state := n.raft.State()
		addr, _ := n.raft.LeaderWithID()
		// Raft leaves a state before it increments the term, and enters the next state
		// afterwards. If the term has not changed, the three values are consistent.
		if n.raft.CurrentTerm() != before {
			continue
		}
		return n.leadership(before, state, string(addr))
	}
	return Leadership{Term: n.raft.CurrentTerm()}
}

func (n *Node) leadership(term uint64, state raft.RaftState, leader string) Leadership {
	l := Leadership{Term: term}
	if state == raft.Leader && n.failure() == nil {
		l.Server, l.Host, l.Address, l.Self = n.id, n.cfg.Host, n.cfg.Address, true
		return l
	}
	if leader == "" {
		return l
	}
	id, addr, err := splitAddress(leader)
	if err != nil || id == n.id { // Just stepped down, or failed.
		return l
	}
	l.Server, l.Host, l.Address = id, id.Host(), addr
	return l
}

// IsLeader reports whether this server considers itself the leader.
func (n *Node) IsLeader() bool { return n.Leader().Self }

// Changes returns a channel of leadership changes, for a single reader. It holds only
// the latest value: if a leader loses and wins again between two reads, the reader
// sees only the new term.
func (n *Node) Changes() <-chan Leadership { return n.changes }

// watchEvery is the polling interval for changes that Raft did not announce.
const watchEvery = time.Second

// watch publishes leadership changes. It uses Raft's notifications only as wake-ups,
// because Raft drops them rather than block.
func (n *Node) watch(ctx context.Context) {
	wake := make(chan raft.Observation, 1)
	obs := raft.NewObserver(wake, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	n.raft.RegisterObserver(obs)
	defer n.raft.DeregisterObserver(obs)
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	var last Leadership
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-n.raft.LeaderCh():
		case <-tick.C:
		}
		now := n.Leader()
		if now == last {
			continue
		}
		last = now
		select { // This is the only sender, so the send below cannot block.
		case <-n.changes:
		default:
		}
		n.changes <- now
	}
}

// Verified confirms that this server was the leader in Term from its election until
// at least At.
type Verified struct {
	Term uint64
	At   time.Time // with Go's monotonic reading
}

// Age returns the verification's age by the monotonic clock or the wall clock,
// whichever is greater, because the monotonic clock stops during a suspend.
func (v Verified) Age(now time.Time) time.Duration {
	return max(now.Sub(v.At), now.Round(0).Sub(v.At.Round(0)))
}

const (
	// verifyTimeout bounds Verify when its context does not.
	verifyTimeout = 5 * time.Second
	// verifyPause is the delay between two heartbeat rounds of one Verify.
	verifyPause = 10 * time.Millisecond
)

// Verify makes sure that this server leads now: a majority of the voters
// acknowledged its term in answer to requests that went out after Verify was
// called. At in the result is the time of the call. The error wraps
// haven.ErrNotMaster.
//
// It says nothing about the state machine; a new leader calls Barrier before
// it trusts what it reads there.
func (n *Node) Verify(ctx context.Context) (Verified, error) {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	lead := n.Leader()
	for {
		if err := n.failure(); err != nil {
			return Verified{}, notMaster("verify leadership", err)
		}
		if !lead.Self {
			return Verified{}, notMaster("verify leadership", raft.ErrNotLeader)
		}
		err := n.calls.do(ctx, func() error {
			if n.store.extendsLease(lead.Term) {
				n.store.verify(lead.Term, started)
				return nil
			}
			return n.raft.VerifyLeader().Error()
		})
		if err != nil {
			return Verified{}, notMaster("verify leadership", err)
		}
		// Raft also counts non-voters, and responses that were already in flight. So
		// count only voters, by the time the request was sent, and repeat if they are
		// not a majority.
		at, now := n.majorityContact()
		if !now.Self || now.Term != lead.Term {
			return Verified{}, notMaster("verify leadership", raft.ErrLeadershipLost)
		}
		if !at.Before(started) {
			return Verified{Term: lead.Term, At: started}, nil
		}
		if !sleep.For(ctx, verifyPause) {
			return Verified{}, notMaster("verify leadership", ctx.Err())
		}
	}
}

// VerifiedWithin reports whether past heartbeats prove that this server was the
// leader at some time within the last d. It sends nothing.
func (n *Node) VerifiedWithin(d time.Duration) (Verified, bool) {
	at, lead := n.majorityContact()
	v := Verified{Term: lead.Term, At: at}
	return v, lead.Self && !at.IsZero() && v.Age(time.Now()) <= d
}

// majorityContact returns the current leadership, and the latest time at which a majority
// of the voters, including this server, is known to have followed it.
func (n *Node) majorityContact() (time.Time, Leadership) {
	return n.majorityContactAmong(func(ServerID) bool { return true })
}

// majorityContactAmong is like majorityContact, but counts only the answers of some servers.
func (n *Node) majorityContactAmong(counts func(ServerID) bool) (time.Time, Leadership) {
	now := time.Now()
	lead := n.Leader()
	if !lead.Self {
		return time.Time{}, lead
	}
	var times []time.Time
	voters := 0
	for _, s := range n.servers() {
		if !s.Voter {
			continue
		}
		voters++
		if s.ID == n.id {
			times = append(times, now)
		} else if c, ok := n.contacts.get(s.ID, lead.Term); ok && counts(s.ID) {
			times = append(times, c.at)
		}
	}
	quorum := voters/2 + 1
	if len(times) < quorum {
		return time.Time{}, lead
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times[quorum-1], lead
}

func notMaster(what string, err error) error {
	if errors.Is(err, haven.ErrNotMaster) {
		return err
	}
	return fmt.Errorf("%s: %w: %w", what, haven.ErrNotMaster, err)
}
