package election

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election/internal/storevote"
)

// StoreBlocks is how many blocks of StoreBlockSize bytes a store needs for its vote.
const (
	StoreBlocks    = storevote.Blocks
	StoreBlockSize = storevote.BlockSize
)

// StoreDevice is the part of a store that holds its vote. Calls come one at a time, and return soon
// after their context ends.
type StoreDevice interface {
	// ReadBlocks reads from the storage, bypassing all caches.
	ReadBlocks(ctx context.Context, first, count int) ([]byte, error)
	// WriteBlocks returns when the data is durable. After an error it may still arrive.
	WriteBlocks(ctx context.Context, first int, data []byte) error
	Close() error
}

// Store is shared storage that can be the third Raft voter in a cluster of two hosts. The data
// that makes it a voter is called its vote. A vote has two seats: one record for each host's
// server, which only that server writes. See package storevote.
type Store struct {
	Name string
	// Place is its location, the same on both hosts. A copy of the store in another place has no vote.
	Place string
	// Rank orders the stores. The vote goes to the lowest that works, and among equals to the first.
	Rank int
	// ServedBy returns the host that serves the store, or "". Such a store fails with that host, so it gets no vote.
	// One that has the vote keeps it until another can take it, because it still covers the loss of the other host.
	// It may be nil, and must not block.
	ServedBy func() haven.HostID
	// Open does no I/O.
	Open func() (StoreDevice, error)
	// Shared reports whether the other host is seen to write to it now. Only then does it get a vote. It must not block.
	Shared func() bool
}

// server returns the host that serves the store, or "".
func (s Store) server() haven.HostID {
	if s.ServedBy == nil {
		return ""
	}
	return s.ServedBy()
}

// In the Raft configuration, a store's ID is this prefix and a random text. Its address is the IDs of
// the two servers that may use it, and its name. For another pair it is removed and created again.
const storePrefix = "store:"

// IsStore reports whether the server is a store's vote, and not on a host.
func (s ServerID) IsStore() bool { return strings.HasPrefix(string(s), storePrefix) }

func storeAddress(a, b ServerID, name string) string { return fmt.Sprintf("%s,%s,%s", a, b, name) }

// seats returns the servers that may use a store's vote, and the store's name.
func (s Server) seats() (seats []ServerID, name string) {
	a, rest, _ := strings.Cut(s.Address, ",")
	b, name, _ := strings.Cut(rest, ",")
	return []ServerID{ServerID(a), ServerID(b)}, name
}

func findStore(servers []Server) (Server, bool) {
	for _, s := range servers {
		if s.ID.IsStore() {
			return s, true
		}
	}
	return Server{}, false
}

var (
	keyLane = []byte("HavenStoreLane")

	errNoSeat       = errors.New("the store does not vote for this host")
	errStoreUnknown = errors.New("the store is not configured on this host")
)

// storeVoter gives this server access to the store's vote, one operation at a time.
type storeVoter struct {
	n   *Node
	ctx context.Context // ends with the node

	lock     chan struct{}          // a lock for the fields from here to mu
	devices  map[string]StoreDevice // by place
	wantedAt time.Time              // when a device was last needed for anything but the seat
	// The seat stays open if its store or key leaves the settings, until the vote is removed.
	id                ServerID
	store             Store
	seat              *storevote.Seat
	livenessWrittenAt time.Time

	mu   sync.Mutex
	view storeView
}

func newStoreVoter(ctx context.Context, n *Node) *storeVoter {
	return &storeVoter{n: n, ctx: ctx, lock: make(chan struct{}, 1), devices: map[string]StoreDevice{}}
}

func (v *storeVoter) withLock(timeout time.Duration, f func(context.Context) error) error {
	waiting, stop := context.WithTimeout(v.ctx, v.n.cfg.RPCTimeout)
	defer stop()
	select {
	case v.lock <- struct{}{}:
	case <-waiting.Done():
		return errors.New("an earlier operation on the store has not ended")
	}
	defer func() { <-v.lock }()
	ctx, cancel := context.WithTimeout(v.ctx, timeout)
	defer cancel()
	return f(ctx)
}

// withSeat opens this server's seat, runs f on it under the lock, and returns both servers' records.
// f must end with a read of the other server's record.
func (v *storeVoter) withSeat(id ServerID, f func(context.Context, *storevote.Seat) error) (state storevote.State, err error) {
	err = v.withLock(v.n.cfg.RPCTimeout, func(ctx context.Context) error {
		err := v.open(ctx, id)
		if err == nil {
			err = f(ctx, v.seat)
			state = v.seat.State()
		}
		if !errors.Is(err, errNoSeat) && !errors.Is(err, errNotNeeded) {
			v.observe(id, state, err)
		}
		return err
	})
	return state, err
}

func readSeat(ctx context.Context, seat *storevote.Seat) error { return seat.Read(ctx) }

func (v *storeVoter) open(ctx context.Context, id ServerID) error {
	server, _ := findStore(v.n.servers())
	seats, name := server.seats()
	if server.ID != id || !slices.Contains(seats, v.n.id) {
		return errNoSeat
	}
	if v.id == id {
		return nil
	}
	for _, s := range v.n.cfg.Stores() {
		if s.Name != name {
			continue
		}
		dev, err := v.device(s)
		if err != nil {
			return err
		}
		seat, err := storevote.Open(ctx, storevote.Options{
			Device: dev, Keys: v.n.cfg.StoreKeys(), Name: string(id) + s.Place, Seat: slices.Index(seats, v.n.id), NextLane: v.nextLane,
		})
		if err == nil {
			v.id, v.store, v.seat = id, s, seat
		}
		return err
	}
	return errStoreUnknown
}

// outdated reports whether the store or the key of the open seat is no longer configured, so
// that the seat could not be opened again.
func (v *storeVoter) outdated() bool {
	return !slices.ContainsFunc(v.n.cfg.Stores(), func(s Store) bool { return s.Name == v.store.Name && s.Place == v.store.Place }) ||
		!slices.ContainsFunc(v.n.cfg.StoreKeys(), func(key []byte) bool { return bytes.Equal(key, v.seat.Key()) })
}

func (v *storeVoter) device(s Store) (StoreDevice, error) {
	v.wantedAt = time.Now()
	if v.devices[s.Place] == nil {
		dev, err := s.Open()
		if err != nil {
			return nil, err
		}
		v.devices[s.Place] = dev
	}
	return v.devices[s.Place], nil
}

// closeDevicesExcept closes all devices, except that of the given vote. The caller holds v.lock.
func (v *storeVoter) closeDevicesExcept(keep ServerID) {
	if keep != v.id {
		v.id, v.store, v.seat = "", Store{}, nil
	}
	for place, dev := range v.devices {
		if place == v.store.Place {
			continue
		}
		if err := dev.Close(); err != nil {
			v.n.cfg.Log.Warn("a store did not close after its vote ended", "place", place, "err", err)
		}
		delete(v.devices, place)
	}
}

// closeIdleDevices closes the devices that are no longer used, so that their stores can be unmounted.
func (v *storeVoter) closeIdleDevices(keep ServerID) {
	select {
	case v.lock <- struct{}{}:
		if time.Since(v.wantedAt) > storeWriteEvery {
			v.closeDevicesExcept(keep)
		}
		<-v.lock
	default:
	}
}

func (v *storeVoter) nextLane(above uint64) (uint64, error) {
	lane, err := getStableUint64(v.n.stores.stable, keyLane)
	if err != nil {
		return 0, err
	}
	lane = max(lane, above) + 1
	return lane, v.n.stores.stable.SetUint64(keyLane, lane)
}

// create makes a new vote on a store. The result has the store's name as its address.
func (v *storeVoter) create(s Store) (Server, error) {
	keys, id := v.n.cfg.StoreKeys(), ServerID(storePrefix+rand.Text())
	// Creating a file takes many more requests than using it.
	err := v.withLock(2*v.n.cfg.RPCTimeout, func(ctx context.Context) error {
		if len(keys) == 0 {
			return errors.New("this host has no gossip key")
		}
		dev, err := v.device(s)
		if err != nil {
			return err
		}
		return storevote.Create(ctx, dev, keys[0], string(id)+s.Place)
	})
	if err != nil {
		return Server{}, fmt.Errorf("store %s cannot vote: %w", s.Name, err)
	}
	return Server{ID: id, Address: s.Name}, nil
}
