package election

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// listOp is an operation on the replicated list: an append or, without an item, a read.
// Its answer is the list after the operation.
type listOp struct {
	client       int
	add, list    string
	begun, ended time.Duration
	answered     bool // if false, the outcome is unknown
}

// listModel is the sequential specification of the list.
func listModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, output any) (bool, any) {
			list, add := state.(string), input.(string)
			if add != "" {
				list = strings.TrimSpace(list + " " + add)
			}
			return output.(string) == list, list
		},
	}
}

// inferred fills in the result of each unanswered append from a later list that has its item.
// An append whose item was never seen can be ordered last, and is dropped.
func inferred(all []listOp) (known []listOp) {
	seen := map[string]string{} // the list up to an item
	for _, op := range all {
		end := 0
		for item := range strings.FieldsSeq(op.list) {
			end += len(item) + 1
			seen[item] = op.list[:end-1]
		}
	}
	for _, op := range all {
		if !op.answered {
			if op.list = seen[op.add]; op.list == "" {
				continue
			}
			op.ended = time.Hour
		}
		known = append(known, op)
	}
	return known
}

// TestLinearizable (P3, P7) has clients append and read through the current leader while
// hosts crash and the network is partitioned. The resulting history must be linearizable.
func TestLinearizable(t *testing.T) {
	seeds := 8
	if testing.Short() {
		seeds = 2
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			var all []listOp
			bubble(t, func(t *testing.T) { all = runClients(t, seed) })
			known := inferred(all)
			t.Logf("%d operations, %d with an answer that is known", len(all), len(known))
			if len(known) < 40 {
				t.Errorf("%d operations have an answer; that shows little", len(known))
			}
			if !linearizable(known) {
				for _, op := range known {
					t.Logf("%8s–%8s client %d adds %q: %s", op.begun.Round(time.Millisecond), op.ended.Round(time.Millisecond), op.client, op.add, op.list)
				}
				t.Error("no order of these operations makes every answer right")
			}
		})
	}
}

func linearizable(all []listOp) bool {
	ops := make([]porcupine.Operation, 0, len(all))
	for _, op := range all {
		ops = append(ops, porcupine.Operation{ClientId: op.client, Input: op.add, Output: op.list, Call: int64(op.begun), Return: int64(op.ended)})
	}
	return porcupine.CheckOperations(listModel(), ops)
}

// The checker itself must reject histories that are not linearizable.
func TestLinearizableCheckerRejectsViolations(t *testing.T) {
	a := listOp{add: "a", list: "a", begun: 1, ended: 2, answered: true}
	b := listOp{client: 1, add: "b", list: "a b", begun: 3, ended: 4, answered: true}
	lost := listOp{client: 2, add: "c", begun: 1, ended: 9}
	for _, c := range []struct {
		name string
		all  []listOp
		want bool
	}{
		{"in order", []listOp{a, b, lost}, true},
		{"done after all", []listOp{a, b, lost, {list: "a b c", begun: 20, ended: 21, answered: true}}, true},
		{"stale read", []listOp{a, b, {list: "a", begun: 5, ended: 6, answered: true}}, false},
		{"lost update", []listOp{a, {client: 1, add: "b", list: "b", begun: 3, ended: 4, answered: true}}, false},
		{"done before it was asked", []listOp{a, b, {client: 3, add: "d", begun: 30, ended: 31}, {list: "a b d", begun: 20, ended: 21, answered: true}}, false},
	} {
		if got := linearizable(inferred(c.all)); got != c.want {
			t.Errorf("%s: linearizable = %t, want %t", c.name, got, c.want)
		}
	}
}

// runClients runs four clients against a cluster under faults, and returns their operations.
func runClients(t *testing.T, seed uint64) (all []listOp) {
	c := newTestCluster(t, 3+2*int(seed%2), 2+int(seed%2), nil)
	c.startAll()
	c.eventually(time.Minute, "a leader", func() bool { return c.leader(c.hosts...) != nil })
	begun := time.Now()
	over := begun.Add(3 * time.Minute)
	var mu sync.Mutex
	var clients sync.WaitGroup
	for client := range 4 {
		r := rand.New(rand.NewPCG(seed, uint64(client)))
		clients.Go(func() {
			for n := 0; time.Now().Before(over); n++ {
				time.Sleep(time.Duration(r.IntN(4000)) * time.Millisecond)
				op := listOp{client: client, begun: time.Since(begun)}
				if r.IntN(3) > 0 {
					op.add = fmt.Sprintf("%d.%d", client, n)
				}
				sent := c.ask(c.hosts[r.IntN(len(c.hosts))], &op)
				op.ended = time.Since(begun)
				if !sent {
					continue
				}
				mu.Lock()
				all = append(all, op)
				mu.Unlock()
			}
		})
	}
	c.injectFaults(rand.New(rand.NewPCG(seed, 99)), over)
	clients.Wait()
	return all
}

// ask runs an operation on a host, and reports whether it may have taken effect.
func (c *testCluster) ask(h *testHost, op *listOp) (sent bool) {
	c.mu.Lock()
	node, fsm, up := h.node, h.fsm, h.up
	c.mu.Unlock()
	if !up {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if op.add == "" {
		if node.Barrier(ctx) != nil {
			return false // nothing was read
		}
		op.list, op.answered = strings.Join(fsm.list(), " "), true
		return true
	}
	done, err := node.Apply(ctx, []byte(op.add))
	if err == nil {
		op.list, op.answered = done.Value.(string), true
	}
	return true
}

// injectFaults causes crashes and partitions, one at a time, and repairs each.
func (c *testCluster) injectFaults(r *rand.Rand, until time.Time) {
	for time.Now().Before(until) {
		time.Sleep(time.Duration(1+r.IntN(8)) * time.Second)
		h := c.hosts[r.IntN(len(c.hosts))]
		others := slices.DeleteFunc(slices.Clone(c.hosts), func(o *testHost) bool { return o == h })
		length := time.Duration(1+r.IntN(20)) * time.Second
		switch r.IntN(3) {
		case 0:
			h.crash()
			time.Sleep(length)
			h.start()
		case 1:
			c.partition(true, []*testHost{h}, others)
			time.Sleep(length)
			c.partition(false, []*testHost{h}, others)
		default:
			for _, o := range others { // drop its outgoing traffic
				c.net.cut(h.ip, o.ip, true)
			}
			time.Sleep(length)
			for _, o := range others {
				c.net.cut(h.ip, o.ip, false)
			}
		}
	}
}
