package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// mayStart is a naive reference for the start order, which ignores chains. A VM may be ordered only if each of its
// dependencies is ready, cannot be waited for, or has timed out.
func mayStart(w *world, id haven.VMID, died time.Time, runs map[haven.VMID]time.Time, inCycle func(a, b haven.VMID) bool) error {
	vm := w.state.VMs[id]
	for _, after := range w.state.PolicyOf(vm).StartAfter {
		other := vmID(after.VM)
		_, delay, _ := after.Ready.Parse()
		since, up := runs[other]
		switch {
		case w.state.VMs[other] == nil || !w.wantedRunning[other] || inCycle(id, other):
		case up && w.now.Sub(since) >= time.Duration(delay)*time.Second:
		case w.now.Sub(died) >= time.Duration(after.Timeout())*time.Second:
		default:
			return fmt.Errorf("%s is ordered %s after its host died, before %s is %s", w.names[id], w.now.Sub(died), after.VM, after.Ready)
		}
	}
	return nil
}

// No VM starts before its dependencies, unless they cannot be waited for or have timed out, however often the master
// changes. In the end all VMs run.
func TestNoVMStartsBeforeItsDependencies(t *testing.T) {
	waited := 0
	property.Check(t, func(t *rapid.T) {
		w := newWorld()
		for _, id := range []haven.HostID{"a", "b", "c"} {
			w.addHost(id, haven.RoleHypervisor).startTakes = time.Duration(rapid.IntRange(1, 20).Draw(t, "takes")) * 500 * time.Millisecond
		}
		const n = 6
		names := make([]string, n)
		for i := range names {
			names[i] = fmt.Sprint("v", i)
			host := haven.HostID("a")
			if i > 1 {
				host = rapid.SampledFrom([]haven.HostID{"a", "a", "b"}).Draw(t, "host")
			}
			w.addVM(names[i], w.hosts[host], 256)
		}
		w.run(2 * time.Second)
		edges := map[haven.VMID][]haven.VMID{}
		for i, name := range names {
			var p haven.Policy
			for k := range names {
				if i == 0 && k == 1 { // so that each case has something to wait for
					p.StartAfter = append(p.StartAfter, haven.StartAfter{VM: names[k], TimeoutS: 600, Ready: "delay:3"})
					edges[vmID(name)] = append(edges[vmID(name)], vmID(names[k]))
				} else if k != i && rapid.IntRange(0, 9).Draw(t, "after") < 3 {
					p.StartAfter = append(p.StartAfter, haven.StartAfter{VM: names[k], TimeoutS: rapid.SampledFrom([]int{5, 30, 600}).Draw(t, "timeout"), Ready: rapid.SampledFrom([]haven.Readiness{"", "delay:3"}).Draw(t, "ready")})
					edges[vmID(name)] = append(edges[vmID(name)], vmID(names[k]))
				}
			}
			p.Priority = rapid.SampledFrom([]haven.Priority{"", haven.PriorityHigh, haven.PriorityLow}).Draw(t, "priority")
			if err := w.apply(ledger.SetOverride{VM: vmID(name), Set: p, By: "op", At: w.now}); err != nil {
				t.Fatal(err)
			}
		}
		var reaches func(from, to haven.VMID, seen map[haven.VMID]bool) bool
		reaches = func(from, to haven.VMID, seen map[haven.VMID]bool) bool {
			for _, next := range edges[from] {
				if next == to || !seen[next] && func() bool { seen[next] = true; return reaches(next, to, seen) }() {
					return true
				}
			}
			return false
		}
		inCycle := func(a, b haven.VMID) bool { return reaches(b, a, map[haven.VMID]bool{}) }
		runs := map[haven.VMID]time.Time{}
		var transcript strings.Builder
		w.log = func(format string, args ...any) {
			fmt.Fprintf(&transcript, "%s %s\n", w.clock(), fmt.Sprintf(format, args...))
		}
		if one := rapid.IntRange(0, 2*n).Draw(t, "stopped"); one < n {
			id := vmID(names[one])
			for _, h := range w.sortedHosts() {
				if h.vms[id].State == haven.VMRunning {
					w.wantedRunning[id] = false
					w.set(h, id, haven.VMShutOff, "destroyed")
				}
			}
			w.run(2 * time.Second)
		}
		died := w.now
		w.off(w.hosts["a"])
		w.hosts["a"].verdict = haven.VerdictDead
		var early error
		w.commit = func(cmds []ledger.Command) bool {
			for _, name := range names {
				id := vmID(name)
				if on := w.running(id); len(on) == 0 {
					delete(runs, id)
				} else if runs[id].IsZero() {
					runs[id] = w.now
					if on[0] == w.state.VMs[id].Owner && w.state.VMs[id].Epoch == 1 {
						runs[id] = w.begin.Add(-time.Hour) // it never stopped, so it counts as running for long
					}
				}
			}
			for _, c := range cmds {
				if o, ok := c.(ledger.CommitOrder); ok && early == nil {
					early = mayStart(w, o.Order.VM, died, runs, inCycle)
				}
				if h, ok := c.(ledger.HoldVM); ok && h.Hold.Reason == haven.HoldStartAfter {
					waited++
				}
			}
			if rapid.IntRange(0, 9).Draw(t, "the master dies") == 0 {
				w.after(0, w.newMaster)
			}
			return true
		}
		w.run(3 * time.Minute)
		if problems := unsettled(w); early != nil || len(problems) > 0 {
			t.Fatalf("%v, %v\n%s", early, problems, transcript.String())
		}
	}, func(lacks property.Lacks) {
		if waited < 5 {
			lacks("VMs waited only %d times, which is too few to test the order", waited)
		}
	})
	t.Logf("VMs waited %d times", waited)
}
