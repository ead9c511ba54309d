package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	haven "github.com/haven-ha/haven"
)

// MonitorConfig says what a Monitor writes and reads.
type MonitorConfig struct {
	Store   string // the store's configured name, for people
	Cluster string // the store must belong to this cluster

	// These fields identify the writer. Incarnation must be larger than ever before for this State.
	Self        haven.HostID
	Writer      Writer
	Boot        haven.BootID
	State       haven.StateID
	Incarnation haven.Incarnation

	// Sequences is shared by the monitors of one incarnation, if stores come and go. Optional.
	Sequences *Sequences
	// Hosts are the hosts that are expected to write to this store, with or
	// without Self.
	Hosts []haven.HostID

	// Interval is the time between two heartbeats. StaleAfter is how long one must be unchanged to be
	// stale, at least 3 intervals.
	Interval   time.Duration
	StaleAfter time.Duration
	// Timeout bounds one operation on the store. It should be at least one interval and
	// less than StaleAfter, or one slow operation makes this host look stale.
	Timeout time.Duration

	// WriteOnly skips reading other hosts, for a writer that evaluates none. Only the fields about writes
	// are then meaningful in its snapshots.
	WriteOnly bool

	// Focus is called before each read, and returns the hosts to read besides this one; all others are
	// then unknown. A nil function or result means all, as does a device that is not a HostReader. failed
	// is set if the previous read failed. It must not block.
	Focus func(failed bool) []haven.HostID

	// Paused is asked before each write, which is skipped if it returns true. It is optional, and
	// must not block.
	Paused func() bool

	// Wrote, if set, is called with each written heartbeat, before the next content is requested. It must
	// not block. It is not called for a store on a mirror, whose writes may reach no other host; so no watchdog or
	// storage lease relies on such a store.
	Wrote func(Heartbeat)

	// Boottime is a clock that, unlike the monotonic one, runs during suspend, so that earlier readings
	// get their true age. Nil means that the machine never suspends.
	Boottime func() time.Duration
}

func (c MonitorConfig) check() error {
	switch {
	case c.Store == "" || c.Cluster == "":
		return errors.New("store and cluster need a name")
	case c.Interval <= 0:
		return fmt.Errorf("interval %s is not positive", c.Interval)
	case c.StaleAfter < 3*c.Interval:
		return fmt.Errorf("stale time %s is less than 3 intervals of %s", c.StaleAfter, c.Interval)
	case c.Timeout <= 0:
		return fmt.Errorf("timeout %s is not positive", c.Timeout)
	}
	_, err := Encode(Heartbeat{
		Host: c.Self, Writer: c.Writer, Boot: c.Boot, State: c.State, Incarnation: c.Incarnation, Interval: c.Interval,
	})
	return err
}

// Monitor writes this host's heartbeat to one store every interval, reads all heartbeats there, and
// evaluates them.
type Monitor struct {
	cfg           MonitorConfig
	dev           Device
	content       func() Heartbeat
	log           *slog.Logger
	readRequests  chan time.Duration
	writeRequests chan struct{}
	timing        atomic.Pointer[Timing] // replaces the times in cfg

	// The fields of this group are used only by the goroutine of Run.
	declaredInterval time.Duration // the interval that heartbeats declare
	store            StoreID       // zero until the first read
	own              Own
	lastRead         time.Time
	readTook         time.Duration
	readFailed       bool

	mu          sync.Mutex // guards what Snapshot reads; never held over a call of the device
	tracker     *Tracker
	io          ioState
	lastMailbox Mailbox
	readAt      time.Duration // the start of the last good read, by Boottime
}

// ioState is what a Monitor knows of its own operations.
type ioState struct {
	pendingSince      time.Time // when the operation under way was asked; zero when none is
	hungSince         time.Time // since when no operation was answered; zero while the store answers
	lastWriteStart    time.Time // start of the last write that completed
	lastWriteDuration time.Duration
	writeErr          error
	mirror            string // see Contents.Mirror
}

// NewMonitor checks the configuration. The content function is called right
// before each write; it must not block. It fills what changes: term, master,
// flags, watchdog and VMs; the monitor fills the rest.
func NewMonitor(cfg MonitorConfig, dev Device, content func() Heartbeat, log *slog.Logger) (*Monitor, error) {
	if err := cfg.check(); err != nil {
		return nil, fmt.Errorf("store %s: %w", cfg.Store, err)
	}
	m := &Monitor{
		cfg: cfg, declaredInterval: cfg.Interval, dev: dev, content: content, log: log.With("store", cfg.Store),
		readRequests: make(chan time.Duration, 1), writeRequests: make(chan struct{}, 1), lastMailbox: Mailbox{Store: cfg.Store},
		own: Own{Boot: cfg.Boot, State: cfg.State, Incarnation: cfg.Incarnation},
		tracker: NewTracker(TrackerConfig{
			Self: cfg.Self, Writer: cfg.Writer, Hosts: cfg.Hosts, Interval: cfg.Interval, StaleAfter: cfg.StaleAfter,
		}),
	}
	m.timing.Store(&Timing{Interval: cfg.Interval, StaleAfter: cfg.StaleAfter, Timeout: cfg.Timeout})
	return m, nil
}

// Run writes and reads until ctx ends. If the content then announces a stop, it writes a final heartbeat.
// It returns within two timeouts of the end of ctx, and always nil: no store error stops a monitor.
func (m *Monitor) Run(ctx context.Context) error {
	// Finish the current operation even if ctx ends: cancelling it would kill the child, and lose the
	// final heartbeat.
	work := context.WithoutCancel(ctx)
	ticker := time.NewTicker(m.declaredInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		if every := m.timing.Load().Interval; every != m.declaredInterval {
			m.declaredInterval = every
			ticker.Reset(every)
		}
		due := time.Now().Add(m.declaredInterval)
		m.heartbeat(work)
		if !m.cfg.WriteOnly && ctx.Err() == nil {
			m.read(work)
		}
		m.wait(ctx, work, ticker.C, due)
	}
	if b := m.content(); b.Left != haven.LeaveNone && !m.store.IsZero() {
		m.write(work, b)
	}
	return nil
}

// wait blocks until the next heartbeat is due, and serves requests from ReadNow meanwhile.
func (m *Monitor) wait(ctx, work context.Context, tick <-chan time.Time, due time.Time) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			return
		case <-m.writeRequests:
			return
		case apart := <-m.readRequests:
			if !m.cfg.WriteOnly && time.Since(m.lastRead) >= apart && m.readTook < time.Until(due) {
				m.read(work)
			}
		}
	}
}

// ReadNow requests an extra read, for when a suspicion makes a fraction of an interval matter. It never
// blocks. It does nothing if the last read began less than apart ago, or the read would delay the next
// heartbeat.
func (m *Monitor) ReadNow(apart time.Duration) {
	m.mu.Lock()
	fresh := m.tracker.hasReading && time.Since(m.tracker.lastReadStart) < apart
	m.mu.Unlock()
	if fresh { // This is the usual case, so avoid waking Run.
		return
	}
	select {
	case m.readRequests <- apart:
	default:
	}
}

// SetHosts changes which hosts are expected to write here; see Tracker.SetHosts.
func (m *Monitor) SetHosts(hosts []haven.HostID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.SetHosts(hosts)
}

// hostsToRead returns the hosts whose records are to be read now; nil for all.
func (m *Monitor) hostsToRead() []haven.HostID {
	switch {
	case m.cfg.WriteOnly:
		return []haven.HostID{m.cfg.Self} // It reads only to learn which store this is.
	case m.cfg.Focus == nil:
		return nil
	}
	hosts := m.cfg.Focus(m.readFailed)
	if hosts != nil && !slices.Contains(hosts, m.cfg.Self) {
		return append(slices.Clone(hosts), m.cfg.Self)
	}
	return hosts
}

// Snapshot returns what is known now. It never blocks on the store.
func (m *Monitor) Snapshot() Snapshot { return m.SnapshotOver(nil) }

// SnapshotOver is Snapshot for frequent callers. It overwrites earlier, the Hosts of a snapshot that is no
// longer in use.
func (m *Monitor) SnapshotOver(earlier []HostView) Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	s := m.tracker.snapshot(now, earlier)
	s.Store = m.cfg.Store
	h := &s.Health
	h.Mirror = m.io.mirror
	if m.cfg.Boottime != nil && m.tracker.hasReading {
		h.ReadAge = max(h.ReadAge, m.cfg.Boottime()-m.readAt)
	}
	if m.cfg.WriteOnly {
		h.Problem, h.Outage = "", "" // A write-only monitor does not evaluate the store.
	}
	if !m.io.lastWriteStart.IsZero() {
		h.WriteAge, h.WriteLatency = now.Sub(m.io.lastWriteStart), m.io.lastWriteDuration
	}
	if m.io.writeErr != nil {
		h.WriteError = m.io.writeErr.Error()
		if h.Problem == whyUnwritten {
			h.Problem += ": " + h.WriteError
		}
	}
	switch {
	case !m.io.hungSince.IsZero():
		h.HungFor = now.Sub(m.io.hungSince)
	case !m.io.pendingSince.IsZero() && now.Sub(m.io.pendingSince) > m.hungAfter():
		h.HungFor = now.Sub(m.io.pendingSince)
	}
	return s
}

// hungAfter returns how long an operation may be under way before the store counts as hung. A slow
// store that keeps up may take as long as it usually does. The caller holds the lock.
func (m *Monitor) hungAfter() time.Duration {
	t := m.tracker
	if !t.readsAreRegular {
		return t.cfg.Interval
	}
	return max(t.cfg.Interval, max(m.io.lastWriteDuration, t.lastReadEnd.Sub(t.lastReadStart))*3/2)
}

// heartbeat writes one heartbeat. Before the first it reads the store's identity.
func (m *Monitor) heartbeat(ctx context.Context) {
	if m.store.IsZero() {
		m.read(ctx)
	}
	if !m.store.IsZero() {
		m.write(ctx, m.content())
	}
}

func (m *Monitor) write(ctx context.Context, b Heartbeat) {
	if m.cfg.Paused != nil && m.cfg.Paused() {
		return
	}
	// A sequence is used once: a write that was given up may still land, and
	// must not look like a later one.
	m.own.Attempted = m.cfg.Sequences.nextAfter(m.own.Attempted)
	b.Store, b.Host, b.Writer = m.store, m.cfg.Self, m.cfg.Writer
	b.Boot, b.State, b.Incarnation = m.cfg.Boot, m.cfg.State, m.cfg.Incarnation
	b.Sequence, b.Interval = m.own.Attempted, m.declaredInterval
	data, err := Encode(b)
	var start time.Time
	if err == nil {
		start, err = m.runOperation(ctx, func(ctx context.Context) error {
			return m.dev.Write(ctx, RawHeartbeat{Host: b.Host, Writer: b.Writer, Data: data})
		})
	}
	if err == nil {
		m.own.Completed, m.own.Since = b.Sequence, start
	}
	if errors.Is(err, ErrForeign) || errors.Is(err, ErrNoIdentity) {
		m.store = StoreID{} // The store is gone or was replaced, so read its identity again.
	}
	m.mu.Lock()
	was, shared := m.io.writeErr, m.io.mirror == ""
	m.io.writeErr = err
	if err == nil {
		m.io.lastWriteStart, m.io.lastWriteDuration = start, time.Since(start)
	}
	m.mu.Unlock()
	if err == nil && shared && m.cfg.Wrote != nil {
		m.cfg.Wrote(b)
	}
	m.logChange(ctx, opWrite, was, err)
}

func (m *Monitor) read(ctx context.Context) {
	var c Contents
	var begun time.Duration
	if m.cfg.Boottime != nil {
		begun = m.cfg.Boottime()
	}
	hosts := m.hostsToRead()
	some, able := m.dev.(HostReader)
	if !able {
		hosts = nil
	}
	start, err := m.runOperation(ctx, func(ctx context.Context) (err error) {
		if hosts == nil {
			c, err = m.dev.ReadAll(ctx)
		} else {
			c, err = some.ReadHosts(ctx, hosts)
		}
		return err
	})
	end := time.Now()
	if took := end.Sub(start); err == nil && took > m.timing.Load().Timeout {
		// This process stalled, so the time of the reading is too uncertain.
		err = fmt.Errorf("read took %s: %w", took.Round(time.Millisecond), ErrTimeout)
	}
	if err == nil && c.Identity.Cluster != m.cfg.Cluster {
		err = fmt.Errorf("store of cluster %q, want %q: %w", c.Identity.Cluster, m.cfg.Cluster, ErrForeign)
	}
	switch {
	case err == nil && c.Identity.ID != m.store:
		// Whatever was written went to another store.
		m.store = c.Identity.ID
		m.own.Completed, m.own.Since = 0, time.Time{}
	case errors.Is(err, ErrForeign) || errors.Is(err, ErrNoIdentity):
		m.store = StoreID{}
	}
	m.lastRead, m.readTook, m.readFailed = start, end.Sub(start), err != nil
	m.mu.Lock()
	if err == nil {
		m.io.mirror = c.Mirror
	}
	was := m.tracker.err
	if err == nil {
		m.recordMailbox(start, c)
		m.readAt = begun
	}
	m.tracker.Step(Reading{Start: start, End: end, Err: err, Store: c.Identity.ID, Hosts: hosts, Heartbeats: c.Heartbeats, Own: m.own})
	m.mu.Unlock()
	m.logChange(ctx, opRead, was, err)
}

// runOperation runs one operation and notes whether the store answers at all.
func (m *Monitor) runOperation(ctx context.Context, f func(context.Context) error) (start time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, m.timing.Load().Timeout)
	defer cancel()
	start = time.Now()
	m.mu.Lock()
	m.io.pendingSince = start
	m.mu.Unlock()
	err = f(ctx)
	silent := errors.Is(err, ErrTimeout) || errors.Is(err, ErrStuck) || errors.Is(err, ErrBusy) || errors.Is(err, context.DeadlineExceeded)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.io.pendingSince = time.Time{}
	switch {
	case !silent:
		m.io.hungSince = time.Time{}
	case m.io.hungSince.IsZero():
		m.io.hungSince = start
	}
	return start, err
}

// logChange logs when a store fails or recovers.
func (m *Monitor) logChange(ctx context.Context, o op, was, err error) {
	switch {
	case errors.Is(err, ErrSlotTaken) && !errors.Is(was, ErrSlotTaken):
		m.log.ErrorContext(ctx, "another host's record is in this host's slot; not writing heartbeats to this store", "operation", o, "error", err)
	case was == nil && err != nil:
		m.log.WarnContext(ctx, "heartbeat store failed", "operation", o, "error", err)
	case was != nil && err == nil:
		m.log.InfoContext(ctx, "heartbeat store works again", "operation", o, "after_error", was)
	}
}
