package election

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven/internal/netx"
)

// transport is Raft's network transport with four additions:
//
//   - It records which servers acknowledged this leader's term, and when.
//   - It keeps a server without a log from voting outside the bootstrap that it promised to join.
//   - It detects stray servers, whose restored snapshot was never committed (stray.go).
//   - It answers Raft's calls to a store that acts as a voter (store_calls.go).
type transport struct {
	*raft.NetworkTransport
	contacts     *contacts
	rpcs         chan raft.RPC
	strays       chan uint64   // the last index of a server that answered errStray
	deliveryLock chan struct{} // a lock that must be held to send to rpcs
	store        *storeVoter   // set once started is closed
	started      chan struct{}
}

func newTransport(inner *raft.NetworkTransport, c *contacts) *transport {
	return &transport{
		NetworkTransport: inner, contacts: c, rpcs: make(chan raft.RPC), strays: make(chan uint64),
		deliveryLock: make(chan struct{}, 1), started: make(chan struct{}),
	}
}

// AppendEntries notes when the request went out: an answer proves that the
// follower had not voted for a newer leader at that time, not later.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if ServerID(id).IsStore() {
		return t.appendToStore(ServerID(id), args, resp)
	}
	sent, committed := time.Now(), t.contacts.commitIndex()
	if err := onAnyPath(func() error { return t.NetworkTransport.AppendEntries(id, target, args, resp) }); err != nil {
		if err.Error() == errStray.Error() {
			select {
			case t.strays <- resp.LastLog:
			default:
			}
		}
		return err
	}
	if resp.Term == args.Term {
		c := contact{term: args.Term, at: sent, lastLog: resp.LastLog}
		if resp.Success {
			c.matched = args.PrevLogEntry + uint64(len(args.Entries))
		}
		t.contacts.note(ServerID(id), c, committed)
	}
	return nil
}

// onAnyPath repeats a call whose pooled connection was on a lost network path. Raft would pause after
// each such connection, and lose its lease or an election.
func onAnyPath(call func() error) error {
	err := call()
	for try := 0; try < 4 && netx.PathLost(err); try++ {
		err = call()
	}
	return err
}

// Consumer returns the requests that passed filter.
func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

var errNoPromise = errors.New("this server has no log and is not part of a bootstrap")

// filter passes requests on until done is closed. A request for a vote is
// refused unless mayVote agrees, and so is any request for which strays returns an answer. The others
// go through adjust.
func (t *transport) filter(done <-chan struct{}, mayVote func() bool, strays func(any) *raft.AppendEntriesResponse, adjust func(any)) {
	for {
		select {
		case <-done:
			return
		case rpc := <-t.NetworkTransport.Consumer():
			if asksForVote(rpc.Command) && !mayVote() {
				rpc.Respond(nil, errNoPromise)
				continue
			}
			if answer := strays(rpc.Command); answer != nil {
				rpc.Respond(answer, errStray)
				continue
			}
			adjust(rpc.Command)
			t.deliveryLock <- struct{}{} // A replay holds it for a bounded time.
			select {
			case t.rpcs <- rpc:
			case <-done:
			}
			<-t.deliveryLock
		}
	}
}

func asksForVote(command any) bool {
	switch command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return true
	}
	return false
}

// contact is the newest acknowledgement of one follower.
type contact struct {
	term     uint64
	at       time.Time // when the acknowledged request was sent
	lastLog  uint64    // the follower's last log index
	matched  uint64    // its log is this leader's up to here
	caughtUp time.Time // the last time lastLog was not behind what was committed
}

// contacts remembers the followers' acknowledgements. Servers that left the
// configuration are dropped by forget.
type contacts struct {
	mu       sync.Mutex
	byServer map[ServerID]contact
	commit   func() uint64
}

func newContacts() *contacts { return &contacts{byServer: map[ServerID]contact{}} }

func (c *contacts) setCommitIndex(f func() uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commit = f
}

func (c *contacts) commitIndex() uint64 {
	c.mu.Lock()
	f := c.commit
	c.mu.Unlock()
	if f == nil {
		return 0
	}
	return f()
}

func (c *contacts) note(id ServerID, n contact, committed uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.byServer[id]
	if old.term > n.term {
		return
	}
	if old.term == n.term {
		n.caughtUp = old.caughtUp
		if n.at.Before(old.at) { // Two requests are under way at times.
			n.at = old.at
		}
		n.lastLog, n.matched = max(n.lastLog, old.lastLog), max(n.matched, old.matched)
	}
	if n.lastLog >= committed {
		n.caughtUp = n.at
	}
	c.byServer[id] = n
}

// get returns a server's contact in the given term.
func (c *contacts) get(id ServerID, term uint64) (contact, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, ok := c.byServer[id]
	return n, ok && n.term == term
}

func (c *contacts) forget(keep func(ServerID) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.byServer {
		if !keep(id) {
			delete(c.byServer, id)
		}
	}
}
