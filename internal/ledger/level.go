package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"time"

	"github.com/haven-ha/haven"
)

// ErrLevel is returned for a command that is newer than the ledger's level, and for a ledger that is
// newer than this version supports.
var ErrLevel = errors.New("not the level of the ledger")

// levelTag is the struct tag for the level that introduced a field, such as `level:"2"`. A field
// without it is as old as its command.
const levelTag = "level"

// versionedCommand is a command that was introduced after the first level.
type versionedCommand interface{ since() int }

// commandLevel returns the level that introduced a command.
func commandLevel(c Command) int {
	if l, ok := c.(versionedCommand); ok {
		return l.since()
	}
	return firstLevel
}

// RaiseLevel raises the ledger's level, which is the version of its format. From then on, agents use
// the commands and fields of that level. Every registered host must support it, and it is never
// lowered.
type RaiseLevel struct {
	Level int       `json:"level"`
	At    time.Time `json:"at"`
}

func (RaiseLevel) kind() string { return "raise-level" }

func (c RaiseLevel) apply(s *State, _ Position) error {
	if c.Level <= s.Level {
		return nil
	}
	for _, id := range s.HostIDs() {
		if h := s.Hosts[id]; h.Level < c.Level {
			return reject("host %s understands the ledger up to level %d, not %d", id, h.Level, c.Level)
		}
	}
	hadRanges := s.Level >= OutageRangeLevel
	s.raiseTo(c.Level)
	if !hadRanges {
		s.restartCompleteRecords(c.At)
	}
	return nil
}

// raiseTo raises the level without asking whether the hosts support it.
func (s *State) raiseTo(level int) {
	if s.Level < staleLevel && level >= staleLevel && len(s.VMs) > 0 {
		for _, h := range s.Hosts {
			h.MayHaveUnlistedDefinitions = h.Role != haven.RoleWitness
		}
	}
	s.Level = max(s.Level, level)
}

// SnapshotAtMinLevel returns a snapshot that differs from the store only in that it is raised to MinLevel. It is
// for a ledger in which RaiseLevel would be rejected, because a host last registered with an older version.
//
// No command can do this: the former version would stop at a new one, and rejects the one that it knows.
func (st *Store) SnapshotAtMinLevel() ([]byte, error) {
	data, err := st.Snapshot()
	if err != nil {
		return nil, err
	}
	s, at, err := readSnapshot(data)
	if err != nil {
		return nil, fmt.Errorf("read ledger snapshot: %w", err)
	}
	s.raiseTo(MinLevel)
	return writeSnapshot(s, at)
}

// CommonLevel returns the newest level that this version and all registered hosts support. A dead host
// counts until it is removed, because it may return with its old version.
func (s *State) CommonLevel() int {
	common := Newest
	for _, h := range s.Hosts {
		common = min(common, h.Level)
	}
	return max(common, s.Level)
}

// tooNew returns the error for a ledger whose level this version does not support.
func tooNew(level int) error {
	return fmt.Errorf("%w: it is at %d, and this program understands it up to %d: install the version that the other hosts have", ErrLevel, level, Newest)
}

// encodeAt encodes a command for a level. It omits newer fields and rejects a newer command.
func encodeAt(level int, c Command) ([]byte, error) {
	if n := commandLevel(c); n > level {
		return nil, fmt.Errorf("%w: %s needs level %d, but the cluster is at level %d until every host is upgraded", ErrLevel, c.kind(), n, level)
	}
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	newer := false
	eachNewerField(level, reflect.ValueOf(c), func(reflect.Value) { newer = true })
	if !newer {
		return body, nil
	}
	own := reflect.New(reflect.TypeOf(c)) // work on a deep copy, because c shares memory with the caller
	if err := json.Unmarshal(body, own.Interface()); err != nil {
		return nil, err
	}
	eachNewerField(level, own.Elem(), reflect.Value.SetZero)
	return json.Marshal(own.Interface())
}

// eachNewerField calls found for each non-zero field that was introduced after level. It skips maps,
// which no command has.
func eachNewerField(level int, v reflect.Value, found func(reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			eachNewerField(level, v.Elem(), found)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for i := range v.Len() {
			eachNewerField(level, v.Index(i), found)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Field(i)
			switch {
			case !field.IsExported():
			case fieldLevel(field) <= level:
				eachNewerField(level, v.Field(i), found)
			case !v.Field(i).IsZero():
				found(v.Field(i))
			}
		}
	default:
	}
}

// fieldLevel returns the level that introduced a field.
func fieldLevel(f reflect.StructField) int {
	tag, ok := f.Tag.Lookup(levelTag)
	if !ok {
		return firstLevel
	}
	n, err := strconv.Atoi(tag)
	if err != nil {
		return math.MaxInt // never write a field with a malformed tag; TestSchema catches it
	}
	return n
}
