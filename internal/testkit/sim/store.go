package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// StoreFault is a fault in one machine's access to a store. The empty value means no fault.
type StoreFault string

// The faults of a store.
const (
	StoreHangs StoreFault = "hangs"     // requests block, and complete when the fault ends
	StoreFails StoreFault = "fails"     // everything is refused at once
	StoreSlow  StoreFault = "is slow"   // answers take a second and a half
	StoreLags  StoreFault = "times out" // requests time out, but writes still take effect
	StoreTears StoreFault = "tears"     // every other read shows half of a record
	// StoreReadOnly refuses writes.
	StoreReadOnly StoreFault = "is read-only"
	// StoreUnmounted leaves an empty directory.
	StoreUnmounted StoreFault = "is not mounted"
	// StoreStale is a mount whose server no longer accepts its file handles.
	StoreStale StoreFault = "has stale file handles"
	// StoreForeign has the store of another cluster at its path.
	StoreForeign StoreFault = "is another cluster's"
)

// Latencies of a store.
const (
	storeTakes = 3 * time.Millisecond
	storeSlow  = 1500 * time.Millisecond
	storeLags  = 2500 * time.Millisecond
)

type heartbeatKey struct {
	host   haven.HostID
	writer storagebeat.Writer
}

// store simulates a heartbeat store that all machines share.
type store struct {
	c     *Cluster
	name  string
	onNFS bool // a closed NFS gate keeps a host from it

	mixed  atomic.Bool  // some host has had the fault StoreSecond
	delay  atomic.Int64 // see DelayStores
	onDRBD atomic.Bool  // see MirrorStores

	mu      sync.Mutex
	first   *storeData
	second  *storeData // see StoreSecond
	faults  map[haven.HostID]StoreFault
	denied  map[haven.HostID]bool // by a storage cut, whatever their faults
	stalled bool                  // for all hosts; see Scenario.Ceph
	changed chan struct{}         // closed when the faults change
	late    []lateHeartbeat       // writes that wait in a hung store
	reads   int

	voteLookedUp map[haven.HostID]time.Time // see voteNameRequests
}

// lateHeartbeat is a write that waits in a hung store, or behind its host's NFS gate.
type lateHeartbeat struct {
	host       *Host
	behindGate bool
	land       func()
}

func newStore(c *Cluster, n int) *store {
	return &store{
		c: c, name: fmt.Sprintf("store%d", n+1), first: newStoreData(n, false), second: newStoreData(n, true), faults: map[haven.HostID]StoreFault{},
		changed: make(chan struct{}), denied: map[haven.HostID]bool{}, voteLookedUp: map[haven.HostID]time.Time{},
	}
}

// heartbeatStores returns the stores that are configured for heartbeats.
func (c *Cluster) heartbeatStores() []*store {
	if c.s.NoHeartbeats {
		return nil
	}
	if inUse := c.storesInUse.Load(); inUse != nil {
		return *inUse
	}
	return c.stores
}

// openStore returns the store at a configured path. Elsewhere there is an empty directory.
func (l *processRun) openStore(conf config.Store) (storagebeat.Device, error) {
	for _, s := range l.h.c.stores {
		if strings.HasSuffix(conf.Path, "/"+s.name) {
			return device{s, l}, nil
		}
	}
	none := newStore(l.h.c, len(l.h.c.stores))
	none.faults[l.h.ID] = StoreUnmounted
	return device{none, l}, nil
}

// set changes the fault of a host's access to the store. An empty fault restores access.
func (s *store) set(host haven.HostID, f StoreFault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.faults[host] == f {
		return
	}
	s.faults[host] = f
	if f == StoreSecond {
		s.mixed.Store(true)
	}
	s.wake(f)
}

// resume lets a host's requests go on after its NFS gate has opened.
func (s *store) resume(host haven.HostID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wake(s.faults[host])
}

// wake makes waiting requests look at their faults again, after one has changed to f. The caller holds the lock.
func (s *store) wake(f StoreFault) {
	close(s.changed)
	s.changed = make(chan struct{})
	if f == StoreHangs {
		return
	}
	s.late = slices.DeleteFunc(s.late, func(w lateHeartbeat) bool {
		if w.behindGate && w.host.nfsStalled() {
			return false
		}
		if s.ungatedFault(w.host.ID) == StoreHangs {
			return false
		}
		w.land()
		return true
	})
}

func (s *store) fault(host haven.HostID) StoreFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faultOf(host)
}

// faultOf is fault with the lock held.
func (s *store) faultOf(host haven.HostID) StoreFault {
	f := s.ungatedFault(host)
	if f != StoreUnmounted && s.isGated(host) {
		return StoreHangs
	}
	return f
}

// isGated reports whether a host's NFS gate keeps it from the store.
func (s *store) isGated(host haven.HostID) bool {
	if !s.onNFS || !s.c.s.StorageLeases {
		return false
	}
	h := s.c.Host(host)
	return h != nil && h.nfsStalled()
}

// pathFault is the fault that a host would have without its NFS gate.
func (s *store) pathFault(host haven.HostID) StoreFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ungatedFault(host)
}

// ungatedFault is pathFault with the lock held.
func (s *store) ungatedFault(host haven.HostID) StoreFault {
	if s.denied[host] {
		return StoreFails
	}
	if s.stalled && s.faults[host] != StoreUnmounted {
		return StoreHangs
	}
	return s.faults[host]
}

// deny cuts a machine off from the store, or lets it back in.
func (s *store) deny(host haven.HostID, denied bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied[host] = denied
}

// works reports whether the host can write and read heartbeats on the store that most hosts use.
func (s *store) works(host haven.HostID) bool {
	f := s.fault(host)
	return f.serves() && (f == StoreSecond) == s.secondCounts()
}

// device is one process's handle on a store.
type device struct {
	s *store
	l *processRun
}

var errIO = errors.New("input/output error")

// enter waits for the store to answer a number of requests. It returns the fault that is left for the caller
// to deal with.
func (d device) enter(ctx context.Context, requests int) (StoreFault, error) {
	for {
		if err := d.l.gate(ctx); err != nil {
			return "", err
		}
		d.s.mu.Lock()
		f, changed := d.s.faultOf(d.l.h.ID), d.s.changed
		d.s.mu.Unlock()
		delay := time.Duration(requests) * time.Duration(d.s.delay.Load())
		switch f {
		case StoreHangs:
			select {
			case <-changed:
				continue
			case <-d.l.gone:
				return f, errGone
			case <-ctx.Done():
				return f, fmt.Errorf("%w: %w", storagebeat.ErrTimeout, ctx.Err())
			}
		case StoreFails:
			return f, d.slow(ctx, storeTakes, errIO)
		case StoreStale:
			return f, d.slow(ctx, storeTakes, syscall.ESTALE)
		case StoreUnmounted:
			return f, d.slow(ctx, storeTakes, storagebeat.ErrNoIdentity)
		case StoreForeign:
			return f, d.slow(ctx, storeTakes, storagebeat.ErrForeign)
		case StoreSlow:
			return f, d.slow(ctx, storeSlow+delay, nil)
		case StoreLags:
			return f, d.slow(ctx, storeLags+delay, nil)
		default:
			return f, d.slow(ctx, storeTakes+delay, nil)
		}
	}
}

func (d device) slow(ctx context.Context, takes time.Duration, then error) error {
	err := d.l.pass(ctx, takes)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: %w", storagebeat.ErrTimeout, err)
	}
	if err == nil {
		err = then
	}
	return err
}

// ReadAll reads every record.
func (d device) ReadAll(ctx context.Context) (storagebeat.Contents, error) {
	return d.ReadHosts(ctx, d.s.c.hypervisors)
}

// ReadHosts implements [storagebeat.HostReader].
func (d device) ReadHosts(ctx context.Context, hosts []haven.HostID) (storagebeat.Contents, error) {
	f, err := d.enter(ctx, readHeartbeatsRequests)
	if err != nil {
		return storagebeat.Contents{}, err
	}
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	d.s.reads++
	torn := f == StoreTears && d.s.reads%2 == 0
	at := d.s.found(f)
	c := storagebeat.Contents{Identity: at.identity, Pills: at.readPills(torn), Heartbeats: make([]storagebeat.RawHeartbeat, 0, 2*len(hosts))}
	for _, host := range hosts {
		for _, writer := range []storagebeat.Writer{storagebeat.WriterAgent, storagebeat.WriterHelper} {
			data, written := at.records[heartbeatKey{host, writer}] // Records are immutable, so no copy is needed.
			if !written {
				continue
			}
			if torn {
				data = slices.Clone(data)
				clear(data[len(data)/2:])
			}
			c.Heartbeats = append(c.Heartbeats, storagebeat.RawHeartbeat{Host: host, Writer: writer, Data: data})
		}
	}
	if d.s.onDRBD.Load() {
		c.Mirror = "DRBD"
	}
	d.l.h.records.Add(uint64(len(c.Heartbeats)))
	return c, nil
}

// Write writes one record. A write that timed out may still take effect later.
func (d device) Write(ctx context.Context, b storagebeat.RawHeartbeat) error {
	if d.l.dead() {
		return errGone
	}
	behindGate := d.s.isGated(d.l.h.ID)
	f, err := d.enter(ctx, writeHeartbeatRequests)
	if err == nil && f == StoreReadOnly {
		err = errIO
	}
	at := d.s.found(f)
	if foreign := d.s.misplaced(at, b); foreign != nil {
		return cmp.Or(err, foreign)
	}
	land := func() {
		if !d.s.isGated(d.l.h.ID) || d.s.c.nfs.hasSession(d.l.boot) { // An open gate would let it make a new session.
			at.records[heartbeatKey{b.Host, b.Writer}], at.last[b.Host] = b.Data, b.Data
		}
	}
	switch {
	case err == nil:
		d.s.mu.Lock()
		defer d.s.mu.Unlock()
		land()
	case f == StoreHangs && !d.l.dead():
		// The write stays queued in the kernel until the store recovers or the boot ends.
		d.s.mu.Lock()
		defer d.s.mu.Unlock()
		if len(d.s.late) < 64 {
			d.s.late = append(d.s.late, lateHeartbeat{d.l.h, behindGate, func() {
				if d.l.h.bootIs(d.l.boot) {
					land()
				}
			}})
		}
	case f == StoreLags && errors.Is(err, storagebeat.ErrTimeout):
		d.s.c.net.After(storeLags, func() {
			d.s.mu.Lock()
			defer d.s.mu.Unlock()
			land()
		})
	}
	return err
}
