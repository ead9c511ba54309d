package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/obs"
)

// FSM is the replicated state machine, which the caller implements. Apply, Snapshot
// and Restore are never called concurrently.
type FSM interface {
	// Apply executes a committed command, and its result is returned by Node.Apply.
	// It must be deterministic and must not block. A command may arrive twice under
	// different indexes, so commands carry IDs. at is the leader's clock when it
	// accepted the command, and is for display only.
	Apply(index, term uint64, at time.Time, cmd []byte) any
	// Snapshot returns the whole state. Nothing is applied meanwhile.
	Snapshot() ([]byte, error)
	// Restore replaces the whole state.
	Restore(state []byte) error
}

// Config configures a Node. Zero durations and counts take the defaults named
// beside them.
type Config struct {
	Cluster string
	Host    haven.HostID
	Address string // where the other hosts reach this one's Raft, ip:port
	Log     *slog.Logger

	// AddressOf, if set, returns a host's current address, which takes precedence
	// over the one in the Raft configuration.
	AddressOf func(haven.HostID) (addr string, ok bool)
	// LedgerSeen, if set, describes evidence of an existing ledger (on a peer or a
	// store), or returns "". It must not block. While there is such evidence, this
	// host takes no part in a bootstrap.
	LedgerSeen func() string
	// Stores, if set, returns the stores that can vote, the best first. StoreKeys returns the keys that
	// all hosts share, the one in use first. Neither must block.
	Stores    func() []Store
	StoreKeys func() [][]byte
	// Heartbeat is how long a voter waits for the leader: 1 s. Election is how
	// long an election may be without a winner, at least Heartbeat, and Lease how
	// long a leader goes on without a majority, at most Heartbeat. Both are
	// Heartbeat when zero.
	// A stall of the leader longer than the lease costs a change of master.
	Heartbeat, Election, Lease time.Duration
	// CommitTimeout is how often the leader sends the commit index to an idle
	// follower: 200 ms.
	CommitTimeout time.Duration
	// RPCTimeout bounds one request to another server: 3 s.
	RPCTimeout time.Duration
	// CheckEvery (1 s) and CheckDeadline (5 s) configure the leader's self-check; see
	// selfCheck. CheckDeadline is at least twice Heartbeat.
	CheckEvery    time.Duration
	CheckDeadline time.Duration
	// Every SnapshotInterval (60 s), a snapshot is taken if SnapshotThreshold entries
	// (4096) have been added since the last one. TrailingLogs entries (1024) are kept
	// for followers that lag slightly.
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	TrailingLogs      uint64
}

func (c Config) withDefaults() Config {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.Heartbeat, time.Second)
	def(&c.Election, c.Heartbeat)
	def(&c.Lease, c.Heartbeat)
	def(&c.CommitTimeout, 200*time.Millisecond)
	def(&c.RPCTimeout, 3*time.Second)
	def(&c.CheckEvery, time.Second)
	def(&c.CheckDeadline, max(5*time.Second, 2*c.Heartbeat))
	def(&c.SnapshotInterval, time.Minute)
	if c.Stores == nil || c.StoreKeys == nil {
		c.Stores, c.StoreKeys = func() []Store { return nil }, func() [][]byte { return nil }
	}
	if c.SnapshotThreshold == 0 {
		c.SnapshotThreshold = 4096
	}
	if c.TrailingLogs == 0 {
		c.TrailingLogs = 1024
	}
	return c
}

func (c Config) check() error {
	if _, err := haven.ParseHostID(string(c.Host)); err != nil {
		return err
	}
	if c.Cluster == "" || c.Address == "" || c.Log == nil {
		return errors.New("cluster, address and log must be set")
	}
	if c.Election < c.Heartbeat || c.Lease > c.Heartbeat {
		return fmt.Errorf("lease %s, heartbeat %s and election %s must be in this order", c.Lease, c.Heartbeat, c.Election)
	}
	if c.CheckDeadline < 2*c.Heartbeat {
		return fmt.Errorf("the self-check's deadline (%s) must be at least twice the heartbeat timeout (%s)", c.CheckDeadline, c.Heartbeat)
	}
	return nil
}

func (c Config) raft(id ServerID) *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(id)
	// Add a margin, so that hastenElections can shorten the timeout.
	r.HeartbeatTimeout, r.ElectionTimeout, r.LeaderLeaseTimeout = c.Heartbeat+timeoutMargin, c.Election+timeoutMargin, c.Lease
	r.CommitTimeout = c.CommitTimeout
	r.SnapshotThreshold, r.SnapshotInterval, r.TrailingLogs = c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs
	r.ShutdownOnRemove = false // A server that lost its vote stays, idle, and may get it back.
	r.NoLegacyTelemetry = true
	r.Logger = obs.HCLog(c.Log)
	return r
}

// Node is this host's Raft server. It is safe for concurrent use.
type Node struct {
	cfg      Config
	id       ServerID
	raft     *raft.Raft
	raftConf *raft.Config
	stores   *stores
	layer    *streamLayer
	trans    *transport
	store    *storeVoter
	contacts *contacts
	disk     *diskWatch
	conf     *committedConfig
	snapshot newestSnapshot
	calls    *calls
	promises *Promises
	changes  chan Leadership

	failed atomic.Pointer[error]
	fatal  chan error

	cancel    context.CancelFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
	closeErr  error
}

// ErrFailed is returned after the node has stopped with a fatal error; see Node.Run.
var ErrFailed = errors.New("the raft server failed")

// Open starts this host's Raft server. A server that is in no configuration stays
// idle until a leader adds it or it takes part in a bootstrap. Open blocks if the
// disk hangs. The node takes ownership of stream. The caller must call Close.
func Open(cfg Config, fsm FSM, stream Stream, storage Storage) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.check(); err != nil {
		return nil, fmt.Errorf("configure election: %w", err)
	}
	opened, err := storage.open(obs.HCLog(cfg.Log))
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg: cfg, contacts: newContacts(), disk: newDiskWatch(), calls: newCalls(), conf: &committedConfig{},
		changes: make(chan Leadership, 1), fatal: make(chan error, 1),
	}
	n.stores = n.disk.watch(opened)
	n.stores.snaps = trackedSnapshots{opened.snaps, n.conf, &n.snapshot}
	if err := n.start(fsm, stream); err != nil {
		if n.trans != nil {
			_ = n.trans.Close()
		}
		return nil, errors.Join(err, opened.close())
	}
	return n, nil
}

func (n *Node) start(fsm FSM, stream Stream) error {
	var err error
	if n.id, err = loadServerID(n.stores, n.cfg.Cluster, n.cfg.Host); err != nil {
		return err
	}
	if err := checkStorage(n.stores); err != nil {
		return err
	}
	if n.promises, err = openPromises(n); err != nil {
		return err
	}
	hist, err := openHistory(n.stores.stable)
	if err != nil {
		return err
	}
	n.layer = &streamLayer{
		history: hist, stream: stream, cluster: n.cfg.Cluster, self: n.id, address: n.cfg.Address,
		addressOf: n.cfg.AddressOf, log: n.cfg.Log, conns: map[net.Conn]struct{}{},
	}
	n.raftConf = n.cfg.raft(n.id)
	n.trans = newTransport(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:          n.layer,
		MaxPool:         3,
		MaxRPCsInFlight: 1, // Pipelined replication can wedge after a stall (hashicorp/raft#612).
		Timeout:         n.cfg.RPCTimeout,
		Logger:          n.raftConf.Logger,
	}), n.contacts)
	if err := n.startRaft(fsm); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	hist.started(n.boundToHistory)
	n.contacts.setCommitIndex(n.raft.CommitIndex)
	n.disk.setOnError(n.diskFailed)
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.store = newStoreVoter(ctx, n)
	n.trans.store = n.store
	close(n.trans.started)
	n.wg.Go(n.store.watch)
	n.wg.Go(func() { n.trans.filter(ctx.Done(), n.mayVote, n.rejectIfStray, n.matchSnapshot) })
	n.wg.Go(func() { n.repairStrays(ctx) })
	n.wg.Go(func() { n.watch(ctx) })
	n.wg.Go(func() { n.selfCheck(ctx) })
	n.wg.Go(func() { n.hastenElections(ctx) })
	return nil
}

// startRaft creates the Raft server. raft.NewRaft panics with an error if it cannot write the term or read a log
// entry. It has started no goroutine by then, so that error is returned like any other.
func (n *Node) startRaft(fsm FSM) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case runtime.Error:
			panic(p)
		case error:
			err = p
		default:
			panic(p)
		}
	}()
	n.raft, err = raft.NewRaft(n.raftConf, &fsmAdapter{fsm, n.conf}, n.stores.log, n.stores.stable, n.stores.snaps, n.trans)
	return err
}

// mayVote reports whether this server answers requests for its vote. Without a log
// it does so only after it has promised to take part in another server's bootstrap.
// Every other server gets the log from a leader before it gets a vote.
//
// The candidate need not be the proposer, which may have died after only some voters
// got the log. It does belong to the proposer's cluster: it asks only the voters of
// its configuration, by their random ids (see hello), and an id without a log becomes
// a voter only through its one promise.
func (n *Node) mayVote() bool {
	if n.raft.LastIndex() > 0 {
		return true
	}
	p, ok := n.promises.Held()
	return ok && p.Proposer != n.id
}

// ServerID returns this server's ID, which changes if the data directory is lost.
func (n *Node) ServerID() ServerID { return n.id }

// Promises returns this server's record of bootstrap promises.
func (n *Node) Promises() *Promises { return n.promises }

// HasLedger reports whether this server has, or has heard of, a replicated log.
func (n *Node) HasLedger() bool { return n.raft.LastIndex() > 0 || n.raft.CurrentTerm() > 1 }

// fail marks the node as failed and closes its connections, so that the others elect
// a new leader. Only a process restart recovers from this. It does not block.
func (n *Node) fail(err error) {
	err = errors.Join(ErrFailed, err)
	if !n.failed.CompareAndSwap(nil, &err) {
		return
	}
	n.cfg.Log.Error("raft server failed, the process must exit", "err", err)
	_ = n.layer.Close()
	n.fatal <- err
}

func (n *Node) failure() error {
	if p := n.failed.Load(); p != nil {
		return *p
	}
	return nil
}

// diskFailed handles a failed write to the log. On a leader the error is fatal: Raft
// would step down but might re-elect it at once, with its disk in an unknown state.
// A follower just does not acknowledge the write, and Status shows the error.
func (n *Node) diskFailed(err error) {
	if errors.Is(err, errTermUnsaved) {
		// A panic would leave the watchdog armed. Raft must not go on either, so its goroutine ends here.
		n.fail(err)
		runtime.Goexit()
	}
	if n.raft.State() == raft.Leader {
		n.fail(fmt.Errorf("this leader cannot write its log: %w", err))
		return
	}
	n.cfg.Log.Error("cannot write the raft log", "err", err)
}

// Run waits until ctx ends or the node fails, and closes it. The error is the
// failure, or that of closing.
func (n *Node) Run(ctx context.Context) error {
	var failure error
	select {
	case <-ctx.Done():
	case failure = <-n.fatal:
		n.fatal <- failure // Put it back for other waiters.
	}
	return errors.Join(failure, n.Close())
}

// Timeouts for Close.
const (
	quiesceTimeout  = time.Second
	shutdownTimeout = 10 * time.Second
)

// ErrStuck is returned when Raft or its disk does not shut down in time. Its
// goroutines keep running until the process exits.
var ErrStuck = errors.New("raft did not shut down in time")

// Close ends the node within about ten seconds. Calling it again gives the
// same result.
func (n *Node) Close() error {
	n.closeOnce.Do(func() { n.closeErr = n.close() })
	return n.closeErr
}

func (n *Node) close() error {
	n.calls.close(quiesceTimeout)
	n.cancel()
	_ = n.layer.Close() // Requests that are under way fail now, not at their timeout.
	done := make(chan error, 1)
	go func() {
		err := n.raft.Shutdown().Error()
		_ = n.trans.Close()
		n.wg.Wait()
		n.store.lock <- struct{}{} // An operation under way ends with its context.
		n.store.closeDevicesExcept("")
		done <- errors.Join(err, n.stores.close())
	}()
	t := time.NewTimer(shutdownTimeout)
	defer t.Stop()
	select {
	case err := <-done:
		return err
	case <-t.C:
		return ErrStuck
	}
}
