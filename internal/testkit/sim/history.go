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

// history is what masters asked of the ledger and were answered. It must be linearizable (P7):
// as if there were one ledger on one machine, which takes each entry, and serves each verified
// read, at one moment between the call and its return.
//
// The model is such a ledger. It is fed in the order of the log, which spares the search among
// all orders and lets nothing more pass: a history that fits this order fits one.
type history struct {
	mu      sync.Mutex
	clock   int64 // counts calls and returns, of which many share a moment of virtual time
	ops     []*operation
	log     map[place][]byte
	origins map[uint64]origin // by generation
	end     place
	state   []byte // of the ledger that had come furthest, at the end
	over    bool
}

// place is that of an entry among all that there ever were.
type place struct{ generation, index, term uint64 }

func (p place) compare(q place) int {
	return cmp.Or(cmp.Compare(p.generation, q.generation), cmp.Compare(p.index, q.index))
}

// origin is the ledger after the first entry of a generation. A restore goes past the log.
type origin struct {
	snapshot []byte
	words    []error
}

// operation is the commit of an entry, or a read.
type operation struct {
	who       string
	entry     []byte // nil: a read
	call, ret int64
	outcome   consensus.Outcome
}

// never is when an operation returns whose caller does not learn what became of it.
const never = math.MaxInt64

func newHistory() *history { return &history{log: map[place][]byte{}, origins: map[uint64]origin{}} }

// asked takes down a call of an agent, and returns how to take down its end.
func (y *history) asked(l *life, entry []byte) func(consensus.Outcome) {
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

// applied takes down an entry that a ledger has just applied.
func (y *history) applied(by *ledger.Store, at ledger.Position, entry []byte, words []error) error {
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
	y.origins[generation] = origin{snapshot, words}
	return err
}

// endHistory reads the whole ledger, and takes down nothing more.
func (c *Cluster) endHistory() {
	var end place
	var state []byte
	if best := c.furthest(); best != nil {
		end, state = whole(best)
	}
	pass(time.Nanosecond) // An entry is in a ledger before that is told.
	y := c.history
	y.mu.Lock()
	defer y.mu.Unlock()
	if !y.over {
		y.end, y.state, y.over = end, state, true
	}
}

// whole is all that a ledger has, and how far it has come.
func whole(st *ledger.Store) (p place, state []byte) {
	st.View(func(s *ledger.State, at ledger.Position) {
		var err error
		if state, err = json.Marshal(s); err != nil {
			panic(err) // Snapshots are made so.
		}
		p = place{s.Generation, at.Index, at.Term}
	})
	return p, state
}

// replay feeds the log to one ledger, and returns its words on each entry.
func (y *history) replay(order []place) (words []string, err error) {
	one := ledger.NewStore()
	for i, p := range order {
		if o := y.origins[p.generation]; i == 0 || order[i-1].generation != p.generation {
			err = errors.Join(err, one.Restore(o.snapshot))
			words = append(words, fmt.Sprint(o.words))
		} else {
			words = append(words, fmt.Sprint(one.Apply(p.index, p.term, y.log[p])))
		}
		if p != y.end {
			continue
		}
		if _, state := whole(one); !bytes.Equal(state, y.state) {
			err = errors.Join(err, fmt.Errorf("the ledger at entry %d is not what its entries make", p.index))
		}
	}
	return words, err
}

// seen is how many entries a read saw.
func seen(order []place, read consensus.Outcome) int {
	n, _ := slices.BinarySearchFunc(order, place{generation: read.Generation, index: read.Index + 1}, place.compare)
	return n
}

// model has for its state how many entries the one ledger has taken.
func (y *history) model(order []place, words []string) porcupine.Model {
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
			told := op.ret == never || op.outcome.Index == order[n].index && fmt.Sprint(op.outcome.Results) == words[n]
			return told && bytes.Equal(op.entry, y.log[order[n]]), n + 1
		},
	}
}

// operations are those that need a place in the order. What failed for certain has none, so that
// its entry, should the log have it, is nobody's. Of reads that saw the same, the first to
// return and the last to be called decide for all.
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

// check says what is wrong with a history that has ended. It needs the real clock.
func (y *history) check() (violations []string) {
	order := slices.SortedFunc(maps.Keys(y.log), place.compare)
	words, err := y.replay(order)
	if err != nil {
		violations = append(violations, "P7 history, replayed: "+err.Error())
	}
	model, ops := y.model(order, words), y.operations(order)
	if porcupine.CheckOperationsTimeout(model, ops, time.Minute) != porcupine.Ok {
		violations = append(violations, "P7 history is not linearizable: "+misfit(model, ops))
	}
	return violations
}

// misfit names the first operation to return that the longest order has no place for.
func misfit(model porcupine.Model, ops []porcupine.Operation) string {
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
