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

// snapshotVersion is raised when the form of a snapshot changes.
const snapshotVersion = 1

// maxSnapshotBytes bounds an uncompressed snapshot: MaxVMs definitions of a
// usual size, with room to spare.
const maxSnapshotBytes = 4 << 30

// Store holds one agent's copy of the ledger. It is what the replicated log
// drives; everybody else looks at it through View.
type Store struct {
	mu      sync.RWMutex
	state   *State
	at      Position
	changed chan struct{}
	// broken says why this copy is not the others' any more: there was something in the
	// log that this program does not understand. What comes after it means nothing here.
	broken error
	marks  []Mark // the latest, the latest at the end
}

// NewStore returns an empty copy.
func NewStore() *Store {
	return &Store{state: New(""), changed: make(chan struct{})}
}

// View calls f with the state. The state must not be changed, nor kept, nor may
// f wait for anything.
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

func (st *Store) bump() {
	close(st.changed)
	st.changed = make(chan struct{})
}

// Apply applies the commands of one log entry. The answer is a []error, one
// for each command, nil where it was applied; or one error when the entry
// cannot be read or raises the level too far, which means that this agent is too
// old for the cluster. From then on nothing is applied any more, and no snapshot
// taken.
func (st *Store) Apply(index, term uint64, data []byte) any {
	return st.ApplyTelling(index, term, data, func(Event) {})
}

// ApplyTelling does the same and passes the commands' events to tell. Tell must
// not look at the store.
func (st *Store) ApplyTelling(index, term uint64, data []byte, tell func(Event)) any {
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
	st.mark(index)
	st.at = Position{index, term}
	errs := make([]error, len(cmds))
	linked := st.state.link(cmds)
	for i, c := range cmds {
		events := st.state.Tell(c)
		if errs[i] = linked.apply(st.state, c, st.at); errs[i] != nil {
			continue
		}
		for _, e := range events {
			tell(e)
		}
	}
	st.state.settle(cmds, errs)
	st.bump()
	if st.state.Level > Newest {
		st.broken = tooNew(st.state.Level)
		return st.broken
	}
	return errs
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

// Restore replaces the state by a snapshot. On error it is as before. It returns
// ErrLevel for a ledger that this program is too old for.
func (st *Store) Restore(data []byte) error {
	s, at, err := readSnapshot(data)
	level := levelOf(data, s)
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.broken == nil && level > Newest {
		st.broken = tooNew(level) // an older snapshot would not do instead
	}
	if st.broken != nil {
		return st.broken
	}
	if err != nil {
		return fmt.Errorf("read ledger snapshot: %w", err)
	}
	st.state, st.at = s, at
	st.bump()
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

// levelOf returns the level of a snapshot. One that cannot be read is looked at once
// more: it may be of a newer level, and have what is not known here.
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
	// Up to the end, because only there the checksum is compared.
	if err := strictly(io.LimitReader(r, maxSnapshotBytes), &snap); err != nil {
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
		if vm == nil || vm.ID != id || !vm.whole() {
			return fmt.Errorf("VM %q is damaged", id)
		}
	}
	for name, t := range s.Tokens {
		if t == nil || t.Name != name {
			return fmt.Errorf("token %q is damaged", name)
		}
	}
	for id, w := range s.Wishes {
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

// whole says whether a VM has all that its phase needs.
func (vm *VM) whole() bool {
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

// Broken says why this program cannot follow the ledger; nil while it can.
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

// Knows says whether the host is registered with this boot and agent state. One that
// was confirmed off, and speaks all the same, has to register again.
func (s *State) Knows(host haven.HostID, boot haven.BootID, state haven.StateID) bool {
	h := s.Hosts[host]
	return h != nil && h.Boot == boot && h.State == state && !h.Over()
}
