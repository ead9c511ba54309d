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

// ErrLevel is returned for a command that the ledger's level does not have yet, and
// for a ledger of a level that this program does not understand.
var ErrLevel = errors.New("not the level of the ledger")

// firstLevel is that of a new ledger, and of an agent that reports none.
const firstLevel = 1

// levelTag names the level with which a field came, such as `level:"2"`. Fields
// without it came with their command.
const levelTag = "level"

// cameLater is a command that came after the first level.
type cameLater interface{ since() int }

// cameWith returns the level that a command came with.
func cameWith(c Command) int {
	if l, ok := c.(cameLater); ok {
		return l.since()
	}
	return firstLevel
}

// RaiseLevel puts a newer level in force: from here on, agents write and apply what
// came with it. Every registered host must understand it, and it never falls again.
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
	if s.Level < StaleLevel && c.Level >= StaleLevel && len(s.VMs) > 0 {
		for _, h := range s.Hosts {
			h.Unswept = h.Role != haven.RoleWitness
		}
	}
	s.Level = c.Level
	return nil
}

// CommonLevel is the newest level that every registered host understands, this
// program included. A host counts until it is taken out of the ledger, dead or not:
// it may come back with the program that it had.
func (s *State) CommonLevel() int {
	common := Newest
	for _, h := range s.Hosts {
		common = min(common, h.Level)
	}
	return max(common, s.Level)
}

// tooNew says that this program must not touch a ledger.
func tooNew(level int) error {
	return fmt.Errorf("%w: it is at %d, and this program understands it up to %d: install the version that the other hosts have", ErrLevel, level, Newest)
}

// encodeAt writes a command as a program would that knows nothing above a level. It
// leaves newer fields out; a newer command it refuses.
func encodeAt(level int, c Command) ([]byte, error) {
	if n := cameWith(c); n > level {
		return nil, fmt.Errorf("%w: %s needs level %d, but the cluster is at level %d until every host is upgraded", ErrLevel, c.kind(), n, level)
	}
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	newer := false
	eachAbove(level, reflect.ValueOf(c), func(reflect.Value) { newer = true })
	if !newer {
		return body, nil
	}
	own := reflect.New(reflect.TypeOf(c)) // the caller's shares memory with others
	if err := json.Unmarshal(body, own.Interface()); err != nil {
		return nil, err
	}
	eachAbove(level, own.Elem(), reflect.Value.SetZero)
	return json.Marshal(own.Interface())
}

// eachAbove finds the fields that are set and came after a level. It does not look
// into maps: no command has one.
func eachAbove(level int, v reflect.Value, found func(reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			eachAbove(level, v.Elem(), found)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for i := range v.Len() {
			eachAbove(level, v.Index(i), found)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Field(i)
			switch {
			case !field.IsExported():
			case fieldLevel(field) <= level:
				eachAbove(level, v.Field(i), found)
			case !v.Field(i).IsZero():
				found(v.Field(i))
			}
		}
	default:
	}
}

// fieldLevel returns the level that a field came with.
func fieldLevel(f reflect.StructField) int {
	tag, ok := f.Tag.Lookup(levelTag)
	if !ok {
		return firstLevel
	}
	n, err := strconv.Atoi(tag)
	if err != nil {
		return math.MaxInt // it is never written; TestSchema checks that
	}
	return n
}
