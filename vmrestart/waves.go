package vmrestart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// WavePhase is the progress of a VM's start.
type WavePhase string

// The phases of a VM.
const (
	WaveQueued   WavePhase = "queued"   // it is to be started; it may have failed and be due again
	WaveStarting WavePhase = "starting" // it was ordered to start, and has not been seen running
	WaveRunning  WavePhase = "running"  //
	WaveAbsent   WavePhase = "absent"   // nothing will start it: its user stopped it, its priority is off, an operator is needed
)

// WaveVM is the input of [Waves] for one VM. All times must come from the same clock.
type WaveVM struct {
	ID       haven.VMID
	Name     string
	Priority haven.Priority
	After    []haven.StartAfter
	Phase    WavePhase
	// Queued is when the VM was first queued, or zero if it was not. All timeouts count from it, and
	// failed starts do not reset it.
	Queued time.Time
	// Running, Agent and Ports are the times since which the VM runs, its guest agent answers, and its TCP
	// ports accept connections. A zero or missing time means that this is not the case now.
	Running time.Time
	Agent   time.Time
	Ports   map[int]time.Time
}

// WaveWait is one VM that another waits for.
type WaveWait struct {
	On    haven.VMID
	Name  string
	Ready haven.Readiness
	Until time.Time // the latest end of the wait, as far as is known now
}

// WaveSkip is a VM that is not waited for although the policy names it.
type WaveSkip struct {
	VM  string // as the policy names it
	Why string
	// Late is set if the wait timed out.
	Late bool
}

// Turn is the result of [Waves] for one queued VM.
type Turn struct {
	VM haven.VMID
	// Priority is the highest priority of the VM and the VMs that wait for it.
	Priority haven.Priority
	// Start says that it may start now. Otherwise Waits is not empty.
	Start bool
	Waits []WaveWait
	// Skips lists the dependencies that are ignored, so that operators can be informed.
	Skips []WaveSkip
}

// Waves decides which queued VMs may start now, and which must wait for other VMs. The results are in
// start order: by priority, then by time in the queue, then by ID. A VM inherits the priority of those
// that wait for it, if that is higher.
//
// Every wait ends, either when the other VM is ready or after its timeout. The timeout counts from
// when the other VM's own waits ended, whether or not it then started. So a VM waits at most for the
// sum of the timeouts along its longest chain of dependencies, after the last VM of that chain was
// queued. There is no wait for a VM that is missing, will not be started, or is part of a cycle. A
// time in the future counts as now.
func Waves(now time.Time, vms []WaveVM) []Turn {
	g := newStartGraph(vms)
	open := make([]time.Time, len(g.vms))
	// Dependencies come first in this order.
	for _, i := range g.order {
		open[i] = g.unblockedAt(now, i, open)
	}
	rank := g.ranks()
	var queued []int
	for i := range g.vms {
		if g.vms[i].Phase == WaveQueued {
			queued = append(queued, i)
		}
	}
	slices.SortFunc(queued, func(a, b int) int {
		return cmp.Or(cmp.Compare(rank[a], rank[b]), g.vms[a].Queued.Compare(g.vms[b].Queued), cmp.Compare(g.vms[a].ID, g.vms[b].ID))
	})
	turns := make([]Turn, len(queued))
	for k, i := range queued {
		turns[k] = g.turn(now, i, open)
		turns[k].Priority = haven.Priorities()[min(rank[i], len(haven.Priorities())-1)]
	}
	return turns
}

// unblockedAt returns when all waits of VM i end, as far as is known now.
func (g *startGraph) unblockedAt(now time.Time, i int, open []time.Time) time.Time {
	at := earlier(g.vms[i].Queued, now)
	for _, e := range g.edges[i] {
		if e.skip == "" {
			if _, until := g.wait(now, i, e, open); until.After(at) {
				at = until
			}
		}
	}
	if p := g.vms[i].Phase; p == WaveStarting || p == WaveRunning {
		at = earlier(at, now) // It was started, so it waits no more.
	}
	return at
}

// wait returns when VM i stops waiting for one dependency, and whether that is ready by then.
func (g *startGraph) wait(now time.Time, i int, e startEdge, open []time.Time) (ready bool, until time.Time) {
	other := &g.vms[e.to]
	if other.Phase == WaveAbsent {
		return false, time.Time{}
	}
	from := earlier(g.vms[i].Queued, now)
	if open[e.to].After(from) {
		from = open[e.to]
	}
	end := from.Add(time.Duration(e.after.Timeout()) * time.Second)
	at, ok := readyAt(now, other, e.after.Ready)
	if ok && !at.After(end) {
		return true, at
	}
	return ok && !at.After(now), end // Too late, but ready all the same.
}

// readyAt returns when a VM became ready, or will become ready once its delay has passed.
func readyAt(now time.Time, vm *WaveVM, r haven.Readiness) (time.Time, bool) {
	kind, n, err := r.Parse()
	if err != nil || vm.Phase != WaveRunning || vm.Running.IsZero() {
		return time.Time{}, false
	}
	at := vm.Running
	switch kind {
	case haven.ReadyRunning, haven.ReadyDelay:
	case haven.ReadyAgent:
		at = vm.Agent
	case haven.ReadyTCP:
		at = vm.Ports[n]
	}
	if at.IsZero() {
		return at, false
	}
	at = earlier(at, now)
	if kind == haven.ReadyDelay {
		at = at.Add(time.Duration(n) * time.Second)
	}
	return at, true
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func (g *startGraph) turn(now time.Time, i int, open []time.Time) Turn {
	t := Turn{VM: g.vms[i].ID}
	for _, e := range g.edges[i] {
		if e.skip != "" {
			t.Skips = append(t.Skips, WaveSkip{VM: e.after.VM, Why: e.skip})
			continue
		}
		other := &g.vms[e.to]
		ready, until := g.wait(now, i, e, open)
		switch {
		case other.Phase == WaveAbsent:
			t.Skips = append(t.Skips, WaveSkip{VM: e.after.VM, Why: "nothing starts it"})
		case until.After(now):
			t.Waits = append(t.Waits, WaveWait{On: other.ID, Name: other.Name, Ready: cmp.Or(e.after.Ready, haven.ReadyRunning), Until: until})
		case !ready:
			t.Skips = append(t.Skips, WaveSkip{VM: e.after.VM, Why: fmt.Sprintf("it was not ready (%s) within %d s", cmp.Or(e.after.Ready, haven.ReadyRunning), e.after.Timeout()), Late: true})
		}
	}
	t.Start = len(t.Waits) == 0
	return t
}

// StartProblem is an error in the start-after dependencies.
type StartProblem struct {
	VM   haven.VMID // the VM whose policy has the error, or the first VM of a cycle
	Name string
	// Circle names the VMs of a dependency cycle, with the first repeated at the end. It is empty for
	// other problems.
	Circle []string
	Why    string
}

// CheckStartAfter finds dependency cycles and names that cannot be resolved. Of overlapping cycles it
// reports one, the shortest through the VM with the lowest ID. The problems are sorted by ID.
func CheckStartAfter(vms []WaveVM) []StartProblem {
	g := newStartGraph(vms)
	var all []StartProblem
	for i := range g.vms {
		for _, e := range g.edges[i] {
			if e.to < 0 {
				all = append(all, StartProblem{VM: g.vms[i].ID, Name: g.vms[i].Name, Why: fmt.Sprintf("%q: %s", e.after.VM, e.skip)})
			}
		}
	}
	named := map[int]bool{}
	for i := range g.vms {
		if !g.inCycle(i) || named[g.component[i]] {
			continue
		}
		named[g.component[i]] = true
		names := g.shortestCycle(i)
		all = append(all, StartProblem{VM: g.vms[i].ID, Name: g.vms[i].Name, Circle: names, Why: "each waits for the next: " + strings.Join(names, ", ")})
	}
	slices.SortStableFunc(all, func(a, b StartProblem) int { return cmp.Compare(a.VM, b.VM) })
	return all
}

// startEdge is one start-after dependency of a VM.
type startEdge struct {
	after haven.StartAfter
	to    int    // the other VM, or -1
	skip  string // why the dependency is ignored, if the policies alone show that
}

// startGraph is the graph of start-after dependencies. Its VMs are sorted by ID.
type startGraph struct {
	vms       []WaveVM
	edges     [][]startEdge
	component []int // each VM's strongly connected component
	order     []int // topological order, dependencies first, apart from cycles
}

func newStartGraph(vms []WaveVM) *startGraph {
	g := &startGraph{vms: slices.Clone(vms)}
	slices.SortStableFunc(g.vms, func(a, b WaveVM) int { return cmp.Compare(a.ID, b.ID) })
	g.vms = slices.CompactFunc(g.vms, func(a, b WaveVM) bool { return a.ID == b.ID })
	byID, byName := map[haven.VMID]int{}, map[string][]int{}
	for i := range g.vms {
		byID[g.vms[i].ID] = i
		byName[g.vms[i].Name] = append(byName[g.vms[i].Name], i)
	}
	g.edges = make([][]startEdge, len(g.vms))
	for i := range g.vms {
		for _, a := range g.vms[i].After {
			e := startEdge{after: a, to: -1}
			id, err := haven.ParseVMID(a.VM)
			if to, ok := byID[id]; err == nil && ok {
				e.to = to
			} else if found := byName[a.VM]; len(found) == 1 {
				e.to = found[0]
			} else if len(found) > 1 {
				e.skip = fmt.Sprintf("%d VMs have this name; use its UUID", len(found))
			} else {
				e.skip = "there is no such VM"
			}
			g.edges[i] = append(g.edges[i], e)
		}
	}
	g.findComponents()
	for i := range g.edges {
		for k := range g.edges[i] {
			if e := &g.edges[i][k]; e.to >= 0 && g.component[e.to] == g.component[i] {
				e.skip = "they wait for each other"
			}
		}
	}
	return g
}

// findComponents finds the strongly connected components with Tarjan's algorithm, which also yields
// the order that Waves needs. It is iterative, because a chain may include every VM.
func (g *startGraph) findComponents() {
	n := len(g.vms)
	g.component = make([]int, n)
	index, low, next := make([]int, n), make([]int, n), make([]int, n) // index 0: not seen
	onStack := make([]bool, n)
	var stack, path []int
	count := 0
	enter := func(v int) {
		count++
		index[v], low[v], onStack[v] = count, count, true
		stack, path = append(stack, v), append(path, v)
	}
	for root := range n {
		if index[root] != 0 {
			continue
		}
		enter(root)
		for len(path) > 0 {
			v := path[len(path)-1]
			if next[v] < len(g.edges[v]) {
				w := g.edges[v][next[v]].to
				next[v]++
				switch {
				case w < 0:
				case index[w] == 0:
					enter(w)
				case onStack[w]:
					low[v] = min(low[v], index[w])
				}
				continue
			}
			path = path[:len(path)-1]
			if len(path) > 0 {
				parent := path[len(path)-1]
				low[parent] = min(low[parent], low[v])
			}
			for low[v] == index[v] {
				w := stack[len(stack)-1]
				stack, onStack[w] = stack[:len(stack)-1], false
				g.component[w] = v
				g.order = append(g.order, w)
				if w == v {
					break
				}
			}
		}
	}
}

// inCycle reports whether a VM depends on itself, directly or indirectly.
func (g *startGraph) inCycle(i int) bool {
	return slices.ContainsFunc(g.edges[i], func(e startEdge) bool { return e.to >= 0 && g.component[e.to] == g.component[i] })
}

// shortestCycle returns the names of the VMs on a shortest cycle through VM i.
func (g *startGraph) shortestCycle(i int) []string {
	from := map[int]int{}
	for queue := []int{i}; len(queue) > 0; queue = queue[1:] {
		v := queue[0]
		for _, e := range g.edges[v] {
			if e.to == i {
				names := []string{g.vms[i].Name}
				for ; v != i; v = from[v] {
					names = append(names, g.vms[v].Name)
				}
				names = append(names, g.vms[i].Name)
				slices.Reverse(names)
				return names
			}
			if e.to < 0 || g.component[e.to] != g.component[i] {
				continue
			}
			if _, seen := from[e.to]; !seen {
				from[e.to] = v
				queue = append(queue, e.to)
			}
		}
	}
	return nil
}

// ranks returns each VM's priority, raised to that of the queued VMs that wait for it. Otherwise these
// would also wait for all VMs of the priorities in between.
func (g *startGraph) ranks() []int {
	rank := make([]int, len(g.vms))
	for i := range g.vms {
		rank[i] = g.vms[i].Priority.Rank()
	}
	for _, i := range slices.Backward(g.order) {
		if g.vms[i].Phase != WaveQueued {
			continue
		}
		for _, e := range g.edges[i] {
			if e.skip == "" {
				rank[e.to] = min(rank[e.to], rank[i])
			}
		}
	}
	return rank
}
