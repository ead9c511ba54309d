package cluster

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// ErrClosed is returned when the cluster was closed, or this agent has left it.
var ErrClosed = errors.New("cluster is closed")

const (
	// leaveTimeout bounds each of the two broadcasts and the direct notices of a leave. In a quiet network
	// they take less than one second.
	leaveTimeout = 2 * time.Second
	// closeTimeout bounds how long Close waits for a leave that is under way: it
	// takes two broadcasts at most.
	closeTimeout = 2*leaveTimeout + time.Second
	// maxLines bounds the lines of memberlist's log that wait for the handler.
	maxLines = 256
)

// Cluster is this agent's membership. All methods are safe for concurrent use.
type Cluster struct {
	cfg       Config
	log       *slog.Logger
	list      *memberlist.Memberlist
	transport *transport

	keyMu sync.Mutex // orders changes of the key ring
	keys  *memberlist.Keyring

	events       chan Event
	logLines     chan string
	queued       chan struct{} // capacity 1; signals queued events
	metaSet      chan struct{} // capacity 1; signals changed meta
	announceLock chan struct{} // capacity 1; a lock for announcing this agent's meta or leave
	stop         chan struct{} // closed when Close begins
	closed       chan struct{} // closed when Close is done

	// mu is taken inside memberlist's callbacks, under memberlist's own lock: no
	// method of list may be called with it held.
	mu           sync.Mutex
	table        *table
	live         []haven.HostID // cache for Live; nil if outdated
	silence      silence
	queue        eventQueue
	meta         Meta
	encodedMeta  []byte            // meta encoded
	pendingLeave haven.LeaveReason // a leave that was announced, but has not happened yet
	running      bool
	leaving      bool
	closing      bool
	joining      map[haven.HostID]struct{}
	joinErr      map[haven.HostID]string
	work         sync.WaitGroup // joins and notices under way; added to under mu while not closing

	stats stats
}

// New checks the configuration, opens the sockets and starts gossip. Until Run is called, it answers other
// members but joins none. The caller must call Run or Close.
func New(cfg Config) (*Cluster, error) {
	cfg, err := cfg.prepare()
	if err != nil {
		return nil, fmt.Errorf("cluster configuration: %w", err)
	}
	c := &Cluster{
		cfg: cfg, log: cfg.Log,
		events: make(chan Event), logLines: make(chan string, maxLines),
		queued: make(chan struct{}, 1), metaSet: make(chan struct{}, 1),
		announceLock: make(chan struct{}, 1), stop: make(chan struct{}), closed: make(chan struct{}),
		table:   newTable(time.Now(), cfg.Host, cfg.Peers),
		joining: make(map[haven.HostID]struct{}), joinErr: make(map[haven.HostID]string),
	}
	c.stats.onDrop = cfg.OnDrop
	c.cfg.OnDrop = c.stats.drop
	if c.meta, c.encodedMeta, err = firstMeta(cfg.Meta); err != nil {
		return nil, fmt.Errorf("cluster configuration: %w", err)
	}
	if c.keys, err = newKeyring(cfg.Keys); err != nil {
		return nil, err
	}
	if c.transport, err = newTransport(c.cfg); err != nil {
		return nil, err
	}
	if c.list, err = memberlist.Create(c.memberlistConfig()); err != nil {
		return nil, errors.Join(fmt.Errorf("start gossip: %w", err), c.transport.Shutdown())
	}
	return c, nil
}

// firstMeta gives this start of the agent its session.
func firstMeta(m Meta) (Meta, []byte, error) {
	var session [8]byte
	_, _ = crand.Read(session[:]) // It never fails.
	m.Session, m.Leave = binary.BigEndian.Uint64(session[:]), haven.LeaveNone
	raw, err := m.encode()
	return m, raw, err
}

func newKeyring(keys []Key) (*memberlist.Keyring, error) {
	var raw [][]byte
	for _, k := range keys {
		raw = append(raw, k)
	}
	ring, err := memberlist.NewKeyring(raw, raw[0])
	if err != nil {
		return nil, fmt.Errorf("create gossip key ring: %w", err)
	}
	return ring, nil
}

func (c *Cluster) memberlistConfig() *memberlist.Config {
	t, d := c.cfg.Timing, &delegate{c}
	return &memberlist.Config{
		Name: string(c.cfg.Host), Label: c.cfg.Cluster,
		Transport: c.transport, Keyring: c.keys,
		Delegate: d, Events: d, Conflict: d, Alive: d,
		Logger: log.New(&lineSink{c}, "", 0),

		BindAddr: c.cfg.Bind.Addr().String(), BindPort: int(c.cfg.Bind.Port()),
		AdvertiseAddr: c.cfg.Advertise.Addr().String(), AdvertisePort: int(c.cfg.Advertise.Port()),
		ProtocolVersion: memberlist.ProtocolVersion2Compatible,

		TCPTimeout:    t.StreamTimeout,
		ProbeInterval: t.ProbeInterval, ProbeTimeout: t.ProbeTimeout, IndirectChecks: 3,
		// When too few members are left to confirm a suspicion, it lasts the
		// longest time: with memberlist's 6 that was seen to take 16 s among four
		// hosts of which two were dead. Here gossip is a hint, so 2 will do.
		SuspicionMult: t.SuspicionMult, SuspicionMaxTimeoutMult: 2, AwarenessMaxMultiplier: 8,
		GossipInterval: t.GossipInterval, GossipNodes: 3, RetransmitMult: 4,
		GossipToTheDeadTime: t.GossipToTheDead, DeadNodeReclaimTime: t.ReclaimAfter,
		// An exchange grows with the hosts, and memberlist stretches the time by their logarithm only.
		PushPullInterval: t.PushPullInterval * time.Duration(max(len(c.cfg.Peers), pushPullScaleHosts)) / pushPullScaleHosts,

		GossipVerifyIncoming: true, GossipVerifyOutgoing: true,
		EnableCompression: false, // It costs more CPU than the bytes are worth.
		HandoffQueueDepth: 1024, UDPBufferSize: 1400, QueueCheckInterval: 30 * time.Second,
	}
}

// Run joins the configured hosts, keeps joining those that are not alive, and
// delivers events. When ctx ends, or Close is called, it closes the cluster
// and returns after all its goroutines ended. It can be called once.
func (c *Cluster) Run(ctx context.Context) error {
	c.mu.Lock()
	again := c.running
	c.running = true
	c.mu.Unlock()
	if again {
		return errors.New("cluster is already running")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	for _, loop := range []func(context.Context){c.deliver, c.announceLoop, c.rejoinLoop, c.pingAllLoop, c.logLoop} {
		wg.Go(func() { loop(ctx) })
	}
	select {
	case <-ctx.Done():
	case <-c.stop:
	}
	cancel()
	err := c.Close()
	wg.Wait()
	close(c.events)
	return err
}

// Close stops gossip without an announcement, so others see a failure; call Leave first for a clean exit.
// It is idempotent. It takes a few milliseconds, or up to five seconds while a leave is in progress.
func (c *Cluster) Close() error {
	c.mu.Lock()
	first := !c.closing
	c.closing = true
	c.mu.Unlock()
	if !first {
		<-c.closed
		return nil
	}
	defer close(c.closed)
	close(c.stop)
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	select {
	case c.announceLock <- struct{}{}: // Kept: nothing is announced after this.
	case <-timer.C:
	}
	err := c.list.Shutdown()
	c.work.Wait()
	if err != nil {
		return fmt.Errorf("stop gossip: %w", err)
	}
	return nil
}

// Events returns the channel of changes, closed when Run returns. A consumer
// that falls behind by more than 256 events gets one EventResync instead of
// them, and reads Members then.
func (c *Cluster) Events() <-chan Event { return c.events }

// Members returns all configured hosts, including this one, and any unknown members, sorted by host.
func (c *Cluster) Members() []Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table.all(time.Now())
}

// Member returns what is known of one host; the zero member when nothing is.
func (c *Cluster) Member(host haven.HostID) Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.table.members[host] == nil {
		return Member{}
	}
	return c.table.member(time.Now(), host)
}

// Live returns the trusted members, including this one, sorted. The slice is cached and must not be
// modified.
func (c *Cluster) Live() []haven.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cutOff() {
		return []haven.HostID{c.cfg.Host}
	}
	if c.live == nil {
		c.live = slices.Clone(c.table.live)
	}
	return c.live
}

// Voters returns the live members that say that they vote, sorted.
func (c *Cluster) Voters() []haven.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table.voters()
}

// KnowsLedger returns another configured host, alive or not, that last reported knowing a ledger. It
// returns "" if there is none.
func (c *Cluster) KnowsLedger() haven.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.table
	for _, hosts := range [][]haven.HostID{t.votersOrMasterAware, t.sorted()} { // The first few usually suffice.
		for _, id := range hosts {
			if e := t.members[id]; e.meta.Ledger && id != t.self && t.mismatch(id, e) == StrangerNone {
				return id
			}
		}
	}
	return ""
}

// Master returns the newest master that another live member knows of or that recently announced itself, or
// "" if there is none.
func (c *Cluster) Master() haven.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cutOff() {
		return ""
	}
	return c.table.master(time.Now())
}

// SetMeta changes this agent's metadata and returns at once. The newest value is announced within
// MetaInterval; values in between may be skipped. It returns ErrClosed after a leave, or an error if m
// cannot be encoded.
func (c *Cluster) SetMeta(m Meta) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.setMeta(m)
}

// setMeta is SetMeta for a caller that holds c.mu.
func (c *Cluster) setMeta(m Meta) error {
	if c.closing || c.leaving {
		return ErrClosed
	}
	m.Session, m.Leave = c.meta.Session, c.pendingLeave
	raw, err := m.encode()
	if err != nil {
		return fmt.Errorf("set meta: %w", err)
	}
	c.meta, c.encodedMeta = m, raw
	if !bytes.Equal(raw, c.table.members[c.cfg.Host].raw) {
		signalNonBlocking(c.metaSet)
	}
	return nil
}

// Announce publishes that this agent is about to leave, and why, while it stays a member. LeaveNone
// withdraws that. If the agent then disappears, it counts as left, not dead. It returns at once.
func (c *Cluster) Announce(reason haven.LeaveReason) error {
	if _, err := leaveCode(reason); err != nil {
		return fmt.Errorf("announce: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.pendingLeave
	c.pendingLeave = reason
	if err := c.setMeta(c.meta); err != nil {
		c.pendingLeave = before
		return fmt.Errorf("announce: %w", err)
	}
	return nil
}

// signalNonBlocking signals a channel of capacity one without blocking.
func signalNonBlocking(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// updateTable updates the table and queues the events for the consumer, without blocking.
// After Close it does nothing, because memberlist's suspicion timers keep running and
// would declare every member dead.
func (c *Cluster) updateTable(f func(t *table, now time.Time) []Event) {
	c.mu.Lock()
	lost := 0
	if !c.closing {
		c.live = nil
		lost = c.queue.push(f(c.table, time.Now()))
	}
	c.mu.Unlock()
	if lost > 0 {
		c.stats.drop(DropEvent)
	}
	signalNonBlocking(c.queued)
}

// deliver moves events from the queue to the consumer.
func (c *Cluster) deliver(ctx context.Context) {
	for {
		c.mu.Lock()
		e, ok := c.queue.pop()
		c.mu.Unlock()
		if !ok {
			select {
			case <-c.queued:
			case <-ctx.Done():
				return
			}
			continue
		}
		select {
		case c.events <- e:
		case <-ctx.Done():
			return
		}
	}
}

// announceLoop publishes changed metadata, at most once per MetaInterval.
func (c *Cluster) announceLoop(ctx context.Context) {
	for {
		select {
		case <-c.metaSet:
		case <-ctx.Done():
			return
		}
		c.announceMeta(ctx)
		if !sleep.For(ctx, c.cfg.Timing.MetaInterval) {
			return
		}
	}
}

func (c *Cluster) announceMeta(ctx context.Context) {
	select {
	case c.announceLock <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-c.announceLock }()
	if c.metaPublished() {
		return
	}
	// The wait for the broadcast to have gone out is cut short: gossip goes on
	// by itself, and the next change should not have to wait for it.
	_ = c.list.UpdateNode(time.Millisecond)
	if !c.metaPublished() {
		// It collided with a refutation, which took a newer incarnation.
		signalNonBlocking(c.metaSet)
	}
}

// metaPublished reports whether memberlist has taken over the newest meta.
func (c *Cluster) metaPublished() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.table.members[c.cfg.Host]
	return c.leaving || string(e.raw) == string(c.encodedMeta)
}
