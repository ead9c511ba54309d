package sim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
)

// history records the masters' ledger operations and their results. It must be linearizable (P7): each
// commit and each verified read must appear to take effect on a single ledger at one instant between its
// call and its return. The model applies entries in log order. That avoids a search of all orders, and
// accepts no invalid history.
type history struct {
	mu      sync.Mutex
	clock   int64 // a logical clock, because many calls and returns share one instant of virtual time
	ops     []*operation
	log     map[place][]byte
	origins map[uint64]origin // by generation
	end     place
	state   []byte // the final state of the most up-to-date ledger
	over    bool
}

// place is the position of an entry across all ledger generations.
type place struct{ generation, index, term uint64 }

func (p place) compare(q place) int {
	return cmp.Or(cmp.Compare(p.generation, q.generation), cmp.Compare(p.index, q.index))
}

// origin is the ledger after the first entry of a generation. It is saved because a restore bypasses the
// log.
type origin struct {
	snapshot []byte
	results  []error
}

// operation is the commit of an entry, or a read.
type operation struct {
	who       string
	entry     []byte // nil: a read
	call, ret int64
	outcome   consensus.Outcome
}

// never is the return time of an operation whose caller does not learn the outcome.
const never = math.MaxInt64

func newHistory() *history { return &history{log: map[place][]byte{}, origins: map[uint64]origin{}} }

// asked records the start of an operation, and returns a function that records its outcome.
func (y *history) asked(l *processRun, entry []byte) func(consensus.Outcome) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.clock++
	op := &operation{who: fmt.Sprintf("%s at %s", l.h.ID, l.h.c.Now()), entry: entry, call: y.clock, ret: never}
	if !y.over {
		y.ops = append(y.ops, op)
	}
	return func(o consensus.Outcome) {
		y.mu.Lock()
		defer y.mu.Unlock()
		if y.clock++; !y.over && !l.dead() && !errors.Is(o.Err, election.ErrAmbiguous) {
			op.ret, op.outcome = y.clock, o
		}
	}
}

// applied records an entry that a ledger has just applied.
func (y *history) applied(by *ledger.Store, at ledger.Position, entry []byte, results []error) error {
	generation := by.Generation()
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.over {
		return nil
	}
	y.log[place{generation, at.Index, at.Term}] = entry
	if _, begun := y.origins[generation]; begun {
		return nil
	}
	snapshot, err := by.Snapshot()
	y.origins[generation] = origin{snapshot, results}
	return err
}

// endHistory saves the final state of the ledger and stops the recording.
func (c *Cluster) endHistory() {
	var end place
	var state []byte
	if best := c.furthest(); best != nil {
		end, state = whole(best)
	}
	pass(time.Nanosecond) // A ledger applies an entry before it reports it, so let pending reports arrive.
	y := c.history
	y.mu.Lock()
	defer y.mu.Unlock()
	if !y.over {
		y.end, y.state, y.over = end, state, true
	}
}

// whole returns a ledger's position, and its state as JSON.
func whole(st *ledger.Store) (p place, state []byte) {
	st.View(func(s *ledger.State, at ledger.Position) {
		var err error
		if state, err = json.Marshal(s); err != nil {
			panic(err) // Snapshots use the same encoding, so this cannot fail.
		}
		p = place{s.Generation, at.Index, at.Term}
	})
	return p, state
}

// replay applies the log to a new ledger, and returns the results of each entry.
func (y *history) replay(order []place) (results []string, err error) {
	one := ledger.NewStore()
	for i, p := range order {
		if o := y.origins[p.generation]; i == 0 || order[i-1].generation != p.generation {
			err = errors.Join(err, one.Restore(o.snapshot))
			results = append(results, fmt.Sprint(o.results))
		} else {
			results = append(results, fmt.Sprint(one.Apply(p.index, p.term, y.log[p])))
		}
		if p != y.end {
			continue
		}
		if _, state := whole(one); !bytes.Equal(state, y.state) {
			err = errors.Join(err, fmt.Errorf("the ledger at entry %d is not what its entries make", p.index))
		}
	}
	return results, err
}

// seen returns the number of entries that were visible to a read.
func seen(order []place, read consensus.Outcome) int {
	n, _ := slices.BinarySearchFunc(order, place{generation: read.Generation, index: read.Index + 1}, place.compare)
	return n
}

// model returns the sequential specification. Its state is the number of applied entries.
func (y *history) model(order []place, results []string) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, _ any) (bool, any) {
			n, _ := state.(int)
			op, _ := input.(*operation)
			switch {
			case op.entry == nil:
				return seen(order, op.outcome) == n, n
			case n == len(order):
				return op.ret == never, n // It never happened.
			}
			told := op.ret == never || op.outcome.Index == order[n].index && fmt.Sprint(op.outcome.Results) == results[n]
			return told && bytes.Equal(op.entry, y.log[order[n]]), n + 1
		},
	}
}

// operations returns the operations to linearize. Those that definitely failed are omitted, so the check
// fails if the log contains their entries. Among reads of the same state, only the first to return and the
// last to be called are needed.
func (y *history) operations(order []place) (all []porcupine.Operation) {
	add := func(op *operation) {
		all = append(all, porcupine.Operation{Input: op, Call: op.call, Return: op.ret})
	}
	logged := map[string]bool{}
	for _, entry := range y.log {
		logged[string(entry)] = true
	}
	reads := map[int][]*operation{}
	for _, op := range y.ops {
		switch {
		case op.outcome.Err != nil, op.ret == never && !logged[string(op.entry)]:
		case op.entry != nil:
			add(op)
		default:
			n := seen(order, op.outcome)
			reads[n] = append(reads[n], op)
		}
	}
	for _, same := range reads {
		add(slices.MinFunc(same, func(a, b *operation) int { return cmp.Compare(a.ret, b.ret) }))
		add(same[len(same)-1])
	}
	add(&operation{who: "the end", call: y.clock + 1, ret: y.clock + 2, outcome: consensus.Outcome{Generation: math.MaxUint64}})
	return all
}

// check returns the violations in a finished history. It needs the real clock.
func (y *history) check() (violations []string) {
	order := slices.SortedFunc(maps.Keys(y.log), place.compare)
	results, err := y.replay(order)
	if err != nil {
		violations = append(violations, "P7 history, replayed: "+err.Error())
	}
	model, ops := y.model(order, results), y.operations(order)
	if porcupine.CheckOperationsTimeout(model, ops, time.Minute) != porcupine.Ok {
		violations = append(violations, "P7 history is not linearizable: "+describeUnordered(model, ops))
	}
	return violations
}

// describeUnordered describes the earliest-returning operation missing from the longest partial
// linearization.
func describeUnordered(model porcupine.Model, ops []porcupine.Operation) string {
	result, info := porcupine.CheckOperationsVerbose(model, ops, time.Minute)
	var longest []int
	for _, fit := range slices.Concat(info.PartialLinearizations()...) {
		if len(fit) > len(longest) {
			longest = fit
		}
	}
	first := &operation{ret: never}
	for i, o := range ops {
		if op, _ := o.Input.(*operation); op.ret < first.ret && !slices.Contains(longest, i) {
			first = op
		}
	}
	return fmt.Sprintf("%s: %s asked for %.200s and was told %+v", result, first.who, cmp.Or(string(first.entry), "a read"), first.outcome)
}
