package flight

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// Limits of one block. A block is written, skipped or lost as a whole.
const (
	blockTime    = 5 * time.Second
	blockSteps   = 512
	blockBytes   = 512 << 10
	minBlockTime = 500 * time.Millisecond // the least length of a block that ends early
)

// block is a run of steps that can be replayed by itself.
type block struct {
	first      uint64 // number of its first step
	steps      int
	begin, end time.Duration
	wall       time.Time // of begin
	state      detector.Snapshot
	config     detector.Config
	body       []byte                       // a line for each step
	changed    bool                         // a verdict, hold, suspicion or permission to fence changed in it
	open       map[haven.IncidentID]Subject // open at any of its steps
	openAtEnd  []Subject                    // open at its last step
}

// Subject is an incident that is to be recorded.
type Subject struct {
	Incident haven.IncidentID `json:"incident"`
	Host     haven.HostID     `json:"host"`
	Term     haven.Term       `json:"term"` // of the master that records
}

// mark is the decision about one host, in comparable form.
type mark struct {
	Host      haven.HostID  `json:"host"`
	Verdict   haven.Verdict `json:"verdict"`
	Hold      string        `json:"hold,omitempty"`
	Suspected bool          `json:"suspected,omitempty"`
	Fence     bool          `json:"fence,omitempty"`
}

func decisionOf(j *detector.HostResult) mark {
	return mark{j.Host, j.Verdict, j.Hold.Reason, j.Suspected, j.MayFence()}
}

// Tape records the steps of one Machine. It belongs to the detection loop, and never blocks.
type Tape struct {
	layout *plan
	emit   func(*block) // receives each finished block; must not block
	budget int          // of bytes in a block, for tests

	steps     uint64
	cur       *block
	old, new  node
	table     map[string]int64
	added     []string
	decisions []mark
	open      []Subject
}

func newTape(emit func(*block)) (*Tape, error) {
	p, err := layoutOf(reflect.TypeFor[detector.Input]())
	if err != nil {
		return nil, fmt.Errorf("describe evidence: %w", err)
	}
	return &Tape{layout: p, emit: emit, budget: blockBytes}, nil
}

// Before is called right before a step. A nil Tape does nothing.
func (t *Tape) Before(m *detector.Machine) {
	if t == nil || (t.cur != nil && t.cur.config == m.Config()) {
		return
	}
	if t.cur != nil { // A block has one configuration.
		t.emit(t.cur)
	}
	t.cur = &block{first: t.steps, state: m.Snapshot(), config: m.Config(), open: map[haven.IncidentID]Subject{}}
	t.old = node{}
	t.table = map[string]int64{}
	t.decisions = nil
}

// After records a step's input and output, and the open incidents. It keeps no reference to in or out.
func (t *Tape) After(at time.Duration, wall time.Time, in *detector.Input, out *detector.Output, open []Subject) {
	if t == nil || t.cur == nil {
		return
	}
	b := t.cur
	if b.steps == 0 {
		b.begin, b.wall = at, wall
	}
	b.end = at
	b.steps++
	t.steps++
	first := b.steps == 1
	decisionChanged := t.line(b, at, in, out, first)
	news := !slices.Equal(open, t.open)
	t.open, b.openAtEnd = open, open
	for _, s := range open {
		b.open[s.Incident] = s
	}
	b.changed = b.changed || decisionChanged
	full := b.steps >= blockSteps || len(b.body) >= t.budget || at-b.begin >= blockTime
	soon := b.changed && len(b.open) > 0 && at-b.begin >= minBlockTime
	if full || news || soon {
		t.cur = nil
		t.emit(b)
	}
}

// stepLine is one step in a file. It is mostly numbers, so Tape.line encodes it directly.
type stepLine struct {
	At      time.Duration `json:"at"`
	In      []int64       `json:"in"`
	Strings []string      `json:"strings,omitempty"` // new ones, in order
	Out     []mark        `json:"out,omitempty"`     // of the hosts whose mark changed
	Sum     string        `json:"sum"`               // of the whole output
}

// line appends a step to the block, and reports whether a decision changed.
func (t *Tape) line(b *block, at time.Duration, in *detector.Input, out *detector.Output, first bool) bool {
	t.added = t.added[:0]
	t.layout.flatten(reflect.ValueOf(in).Elem(), &t.new, t.intern)
	body := fmt.Appendf(b.body, `{"at":%d,"in":[`, int64(at))
	old := &t.old
	if first {
		old = nil
	}
	body = append(t.layout.diff(old, &t.new, body), ']')
	t.old, t.new = t.new, t.old
	if len(t.added) > 0 {
		body = append(append(body, `,"strings":`...), mustJSON(t.added)...)
	}
	changed := t.compare(out)
	if len(changed) > 0 {
		body = append(append(body, `,"out":`...), mustJSON(changed)...)
	}
	b.body = fmt.Appendf(body, `,"sum":"%016x"}`+"\n", outputChecksum(out))
	return (len(changed) > 0 && !first) || slices.ContainsFunc(out.Hosts, func(j detector.HostResult) bool { return j.Changed })
}

// compare finds the hosts whose mark changed since the step before.
func (t *Tape) compare(out *detector.Output) []mark {
	var changed []mark
	for i := range out.Hosts {
		m := decisionOf(&out.Hosts[i])
		if i < len(t.decisions) && t.decisions[i] == m {
			continue
		}
		changed = append(changed, m)
		if i < len(t.decisions) {
			t.decisions[i] = m
		} else {
			t.decisions = append(t.decisions, m)
		}
	}
	t.decisions = t.decisions[:len(out.Hosts)]
	return changed
}

func (t *Tape) intern(s string) int64 {
	id, ok := t.table[s]
	if !ok {
		id = int64(len(t.table))
		t.table[s] = id
		t.added = append(t.added, s)
	}
	return id
}

// mustJSON encodes a value that cannot fail to encode.
func mustJSON(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return data
}

// isText reports whether a field of the detector's output holds a sentence for people.
func isText(field string) bool {
	return slices.Contains([]string{"Why", "Detail", "Is", "May", "Release", "NoFence"}, field)
}

// outputChecksum returns a checksum of an output's codes and numbers. Sentences are left out, so that they
// can be reworded. Of a list of sentences, only the length counts.
func outputChecksum(out *detector.Output) uint64 {
	h := fnv.New64a()
	var buf [8]byte
	word := func(x uint64) {
		for i := range buf {
			buf[i] = byte(x >> (8 * i))
		}
		_, _ = h.Write(buf[:]) // it never fails
	}
	var walk func(reflect.Value)
	walk = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Bool:
			if v.Bool() {
				word(1)
			} else {
				word(0)
			}
		case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
			word(uint64(v.Int()))
		case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
			word(v.Uint())
		case reflect.Float32, reflect.Float64:
			word(math.Float64bits(v.Float()))
		case reflect.String:
			word(uint64(v.Len()))
			_, _ = h.Write([]byte(v.String())) // it never fails
		case reflect.Slice:
			word(uint64(v.Len()))
			if v.Type() == reflect.TypeFor[[]string]() {
				return
			}
			for i := range v.Len() {
				walk(v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				if f := v.Field(i); f.Type() == reflect.TypeFor[string]() && f.Len() > 0 && isText(v.Type().Field(i).Name) {
					word(0) // as if it were empty
				} else {
					walk(f)
				}
			}
		default:
			word(uint64(v.Kind())) // checked by a test: the output has none
		}
	}
	walk(reflect.ValueOf(out).Elem())
	return h.Sum64()
}

// legacyTypeChecksum is the shape in recordings whose checksums include the sentences. Those checksums
// cannot be compared, but the detector's state at each block can.
const legacyTypeChecksum = "42feece71550fb63"

// outputTypeChecksum returns a checksum of the output's type. Sums are comparable only if their shapes are equal.
func outputTypeChecksum() string {
	h := fnv.New64a()
	var walk func(reflect.Type)
	walk = func(t reflect.Type) {
		fmt.Fprintf(h, "%s;", t.Kind())
		switch t.Kind() {
		case reflect.Slice:
			walk(t.Elem())
		case reflect.Struct:
			for f := range t.Fields() {
				fmt.Fprintf(h, "%s:", recordedName(f))
				walk(f.Type)
			}
		default:
		}
	}
	walk(reflect.TypeFor[detector.Output]())
	return fmt.Sprintf("%016x", h.Sum64())
}
