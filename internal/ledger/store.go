package ledger

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
)

// snapshotVersion is the version of the snapshot format.
const snapshotVersion = 1

// maxSnapshotBytes bounds an uncompressed snapshot: MaxVMs definitions of a
// usual size, with room to spare.
const maxSnapshotBytes = 4 << 30

// Store holds one agent's copy of the ledger. The replicated log writes to it, and all other code
// reads it through View.
type Store struct {
	mu      sync.RWMutex
	state   *State
	at      Position
	changed chan struct{}
	// broken is set once the log has an entry that this version cannot apply. Later entries are refused.
	broken       error
	fingerprints []IndexedFingerprint // the recent fingerprints, oldest first
	// onlySetPolicy is the result of setsOnlyPolicy for the last entry.
	onlySetPolicy bool
}

// NewStore returns an empty copy.
func NewStore() *Store {
	return &Store{state: New(""), changed: make(chan struct{})}
}

// View calls f under a read lock. f must not block, modify the state or keep a reference to it.
func (st *Store) View(f func(s *State, at Position)) {
	st.mu.RLock()
	defer st.mu.RUnlock()
	f(st.state, st.at)
}

// Changed returns a channel that is closed at the next change.
func (st *Store) Changed() <-chan struct{} {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.changed
}

func (st *Store) notifyChanged() {
	close(st.changed)
	st.changed = make(chan struct{})
}

// Apply applies the commands of one log entry, and returns a []error with the result of each. It
// returns a single error if the entry cannot be decoded or raises the level beyond Newest, which means
// that this agent is too old. The store then refuses all further entries and snapshots.
func (st *Store) Apply(index, term uint64, data []byte) any {
	return st.ApplyWithEvents(index, term, data, func(Event) {})
}

// ApplyWithEvents is like Apply, and passes the commands' events to emit, which must not use the store.
func (st *Store) ApplyWithEvents(index, term uint64, data []byte, emit func(Event)) any {
	cmds, err := Decode(data)
	st.mu.Lock()
	defer st.mu.Unlock()
	switch {
	case st.broken != nil:
		return st.broken
	case err != nil:
		st.broken = err
		return err
	}
	st.recordFingerprint(index)
	st.at = Position{index, term}
	st.onlySetPolicy = setsOnlyPolicy(cmds)
	errs := make([]error, len(cmds))
	linked := st.state.link(cmds)
	for i, c := range cmds {
		events := st.state.EventsOf(c)
		if errs[i] = linked.apply(st.state, c, st.at); errs[i] != nil {
			continue
		}
		for _, e := range events {
			emit(e)
		}
	}
	st.state.setAuditOutcomes(cmds, errs)
	st.notifyChanged()
	if st.state.Level > Newest {
		st.broken = tooNew(st.state.Level)
		return st.broken
	}
	return errs
}

// LastEntryOnlySetPolicy reports whether the entry that was applied last did no more than change a VM's policy.
func (st *Store) LastEntryOnlySetPolicy() bool {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.onlySetPolicy
}

type snapshot struct {
	Version int      `json:"version"`
	At      Position `json:"at"`
	State   *State   `json:"state"`
}

// Snapshot writes the state, compressed.
func (st *Store) Snapshot() ([]byte, error) {
	st.mu.RLock()
	defer st.mu.RUnlock()
	if st.broken != nil {
		return nil, fmt.Errorf("write ledger snapshot: %w", st.broken)
	}
	return writeSnapshot(st.state, st.at)
}

func writeSnapshot(s *State, at Position) ([]byte, error) {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	if err != nil {
		return nil, fmt.Errorf("write ledger snapshot: %w", err)
	}
	if err := json.NewEncoder(w).Encode(snapshot{snapshotVersion, at, s}); err != nil {
		return nil, fmt.Errorf("write ledger snapshot: %w", err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("write ledger snapshot: %w", err)
	}
	return b.Bytes(), nil
}

// Restore replaces the state with a snapshot. On error the state is unchanged. It returns ErrLevel if
// the snapshot is too new for this version.
func (st *Store) Restore(data []byte) error {
	s, at, err := readSnapshot(data)
	level := levelOf(data, s)
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.broken == nil && level > Newest {
		st.broken = tooNew(level) // also rules out falling back to an older snapshot
	}
	if st.broken != nil {
		return st.broken
	}
	if err != nil {
		return fmt.Errorf("read ledger snapshot: %w", err)
	}
	st.state, st.at = s, at
	st.notifyChanged()
	return nil
}

// ReadSnapshot reads what Store.Snapshot wrote. It returns ErrLevel for a ledger that
// this program is too old for.
func ReadSnapshot(data []byte) (*State, Position, error) {
	s, at, err := readSnapshot(data)
	if level := levelOf(data, s); level > Newest {
		return nil, Position{}, tooNew(level)
	}
	return s, at, err
}

// levelOf returns the level of a snapshot. If read is nil, it decodes the level alone: the full
// decoding may have failed on the fields of a newer level.
func levelOf(data []byte, read *State) int {
	if read != nil {
		return read.Level
	}
	var head struct {
		State struct {
			Level int `json:"level"`
		} `json:"state"`
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil || json.NewDecoder(io.LimitReader(r, maxSnapshotBytes)).Decode(&head) != nil {
		return 0
	}
	return head.State.Level
}

func readSnapshot(data []byte) (*State, Position, error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, Position{}, err
	}
	snap := snapshot{State: New("")}
	// Read to the end, where gzip verifies its checksum.
	if err := decodeStrict(io.LimitReader(r, maxSnapshotBytes), &snap); err != nil {
		return nil, Position{}, err
	}
	if snap.Version != snapshotVersion || snap.State == nil {
		return nil, Position{}, fmt.Errorf("version %d, want %d", snap.Version, snapshotVersion)
	}
	if err := snap.State.check(); err != nil {
		return nil, Position{}, err
	}
	return snap.State, snap.At, nil
}

// check refuses a snapshot whose parts contradict one another.
func (s *State) check() error {
	if s.Hosts == nil || s.VMs == nil || s.Incidents == nil {
		return errors.New("a part is missing")
	}
	if s.Level < firstLevel {
		return fmt.Errorf("there is no level %d", s.Level)
	}
	for id, h := range s.Hosts {
		if h == nil || h.ID != id || (h.Incident != "" && s.Incidents[h.Incident] == nil) {
			return fmt.Errorf("host %q is damaged", id)
		}
	}
	if err := s.checkSlots(); err != nil {
		return err
	}
	for id, vm := range s.VMs {
		if vm == nil || vm.ID != id || !vm.consistent() {
			return fmt.Errorf("VM %q is damaged", id)
		}
	}
	for id, vm := range s.Recorded {
		wellFormed := vm != nil && vm.ID == id && vm.consistent()
		if !wellFormed || s.VMs[id] != nil || s.Hosts[vm.Owner] == nil {
			return fmt.Errorf("the recorded VM %q is damaged", id)
		}
	}
	for name, t := range s.Tokens {
		if t == nil || t.Name != name {
			return fmt.Errorf("token %q is damaged", name)
		}
	}
	for id, w := range s.Overrides {
		if w == nil {
			return fmt.Errorf("the override of VM %q is damaged", id)
		}
	}
	for id, in := range s.Incidents {
		if in == nil || in.ID != id || !slices.Contains(stepOrder, in.Step) {
			return fmt.Errorf("incident %q is damaged", id)
		}
	}
	return nil
}

// consistent reports whether a VM has all the fields that its phase requires.
func (vm *VM) consistent() bool {
	if vm.Epoch == 0 || (vm.Desired != DesiredRunning && vm.Desired != DesiredStopped) {
		return false
	}
	switch vm.Phase {
	case PhaseOwned:
		return true
	case PhaseFreed:
		return vm.Freed != nil
	case PhaseOrdered:
		return vm.Order != nil
	}
	return false
}

// Generation returns the generation, for comparing the terms of masters.
func (st *Store) Generation() uint64 {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.state.Generation
}

// Broken returns why this version can no longer apply the log, or nil.
func (st *Store) Broken() error {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.broken
}

// Level returns the level in force.
func (st *Store) Level() int {
	st.mu.RLock()
	defer st.mu.RUnlock()
	return st.state.Level
}

// Clone returns a deep copy of the state, for tools and tests.
func (st *Store) Clone() (*State, error) {
	data, err := st.Snapshot()
	if err != nil {
		return nil, err
	}
	s, _, err := readSnapshot(data)
	return s, err
}

// IsRegisteredAs reports whether the host is registered with this boot and agent state. A host that reports
// although it was confirmed off must register again.
func (s *State) IsRegisteredAs(host haven.HostID, boot haven.BootID, state haven.StateID) bool {
	h := s.Hosts[host]
	return h != nil && h.Boot == boot && h.State == state && !h.ConfirmedOff()
}
