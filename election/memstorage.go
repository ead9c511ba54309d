package election

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// errRevoked is returned by a handle that a crash or a later open has invalidated.
var errRevoked = errors.New("storage was taken away")

// MemStorage is an in-memory disk for the simulator, which survives a simulated crash
// of the agent. Crash, Wipe and the next open each invalidate the current handle, so
// that leftover goroutines of a crashed agent cannot write.
type MemStorage struct {
	mu         sync.Mutex
	generation int // incremented to invalidate the current handle
	disk       *raft.InmemStore
	snaps      []*memSnapshot // newest first, finished ones only
	names      int
	aside      []*MemStorage
}

// NewMemStorage returns an empty disk.
func NewMemStorage() *MemStorage {
	return &MemStorage{disk: raft.NewInmemStore()}
}

// Crash invalidates the current handle and keeps the data.
func (m *MemStorage) Crash() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.generation++
}

// Wipe invalidates the current handle and discards the data.
func (m *MemStorage) Wipe() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.generation++
	m.disk, m.snaps = raft.NewInmemStore(), nil
}

func (m *MemStorage) open(hclog.Logger) (*stores, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.generation++
	o := &memHandle{storage: m, generation: m.generation, disk: m.disk}
	return &stores{log: o, stable: o, snaps: memSnapshots{o}, close: func() error { return nil }}, nil
}

// memHandle is the log store and stable store returned by one open.
type memHandle struct {
	storage    *MemStorage
	generation int
	disk       *raft.InmemStore
}

// valid is called first by each operation. A crash between the check and the
// operation is the same as a crash after it.
func (o *memHandle) valid() error {
	o.storage.mu.Lock()
	defer o.storage.mu.Unlock()
	if o.generation != o.storage.generation {
		return errRevoked
	}
	return nil
}

func (o *memHandle) FirstIndex() (uint64, error) {
	if err := o.valid(); err != nil {
		return 0, err
	}
	return o.disk.FirstIndex()
}

func (o *memHandle) LastIndex() (uint64, error) {
	if err := o.valid(); err != nil {
		return 0, err
	}
	return o.disk.LastIndex()
}

// GetLog also works on an invalidated handle: reading has no effect, and Raft panics
// if it cannot read a committed entry.
func (o *memHandle) GetLog(index uint64, log *raft.Log) error {
	return o.disk.GetLog(index, log)
}

func (o *memHandle) StoreLog(log *raft.Log) error { return o.StoreLogs([]*raft.Log{log}) }

func (o *memHandle) StoreLogs(logs []*raft.Log) error {
	if err := o.valid(); err != nil {
		return err
	}
	copies := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l // Copy, so that the disk does not share the entry with the agent.
		copies[i] = &c
	}
	return o.disk.StoreLogs(copies)
}

func (o *memHandle) DeleteRange(from, to uint64) error {
	if err := o.valid(); err != nil {
		return err
	}
	return o.disk.DeleteRange(from, to)
}

func (o *memHandle) Set(key, value []byte) error {
	if err := o.valid(); err != nil {
		return err
	}
	return o.disk.Set(key, slices.Clone(value))
}

func (o *memHandle) Get(key []byte) ([]byte, error) {
	if err := o.valid(); err != nil {
		return nil, err
	}
	return o.disk.Get(key)
}

func (o *memHandle) SetUint64(key []byte, value uint64) error {
	if err := o.valid(); err != nil {
		return err
	}
	return o.disk.SetUint64(key, value)
}

func (o *memHandle) GetUint64(key []byte) (uint64, error) {
	if err := o.valid(); err != nil {
		return 0, err
	}
	return o.disk.GetUint64(key)
}

type memSnapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

// memSnapshots lists a snapshot only once it is complete. Raft's own in-memory store
// would expose a partial snapshot after a crash.
type memSnapshots struct{ o *memHandle }

func (s memSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.o.valid(); err != nil {
		return nil, err
	}
	m := s.o.storage
	m.mu.Lock()
	defer m.mu.Unlock()
	m.names++
	return &memSink{o: s.o, snap: &memSnapshot{meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d-%d", term, index, m.names),
		Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex,
	}}}, nil
}

func (s memSnapshots) List() ([]*raft.SnapshotMeta, error) {
	if err := s.o.valid(); err != nil {
		return nil, err
	}
	m := s.o.storage
	m.mu.Lock()
	defer m.mu.Unlock()
	var metas []*raft.SnapshotMeta
	for _, s := range m.snaps {
		meta := s.meta
		metas = append(metas, &meta)
	}
	return metas, nil
}

func (s memSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.o.valid(); err != nil {
		return nil, nil, err
	}
	m := s.o.storage
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.snaps {
		if s.meta.ID == id {
			meta := s.meta
			return &meta, io.NopCloser(bytes.NewReader(s.data)), nil
		}
	}
	return nil, nil, fmt.Errorf("snapshot %s does not exist", id)
}

type memSink struct {
	o    *memHandle
	snap *memSnapshot
	done bool
}

func (s *memSink) ID() string { return s.snap.meta.ID }

func (s *memSink) Write(p []byte) (int, error) {
	if err := s.o.valid(); err != nil {
		return 0, err
	}
	s.snap.data = append(s.snap.data, p...)
	return len(p), nil
}

func (s *memSink) Cancel() error {
	s.done = true
	return nil
}

func (s *memSink) Close() error {
	if s.done {
		return nil
	}
	s.done = true
	m := s.o.storage
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.o.generation != m.generation {
		return errRevoked
	}
	s.snap.meta.Size = int64(len(s.snap.data))
	m.snaps = append([]*memSnapshot{s.snap}, m.snaps...)
	slices.SortStableFunc(m.snaps, func(a, b *memSnapshot) int {
		if a.meta.Term != b.meta.Term {
			return int(int64(b.meta.Term) - int64(a.meta.Term))
		}
		return int(int64(b.meta.Index) - int64(a.meta.Index))
	})
	m.snaps = m.snaps[:min(len(m.snaps), snapshotsKept)]
	return nil
}
