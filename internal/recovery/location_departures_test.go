package recovery

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// stepHeartbeats is what the heartbeats of a VM's silent owner reported in one step.
type stepHeartbeats struct {
	at     time.Time
	master int
	lost   bool        // the step's commands were not committed
	named  []time.Time // when each heartbeat that lists the VM as leaving was first read
	listed time.Time   // a complete list of the owner's boot that is newer than this has the VM
}

// referenceMayHaveLeft applies decision 0028 naively to a whole history. Only the first master had a report, and saw the
// VM arrive.
func referenceMayHaveLeft(all []stepHeartbeats, arrived, reported time.Time) bool {
	names := func(b stepHeartbeats) bool {
		return slices.ContainsFunc(b.named, func(read time.Time) bool {
			return b.master > 0 || read.After(reported) && read.Sub(arrived) > 4*time.Second
		})
	}
	for i, b := range slices.Backward(all) {
		if b.lost {
			continue
		}
		if names(b) {
			return true
		}
		earlier := slices.DeleteFunc(slices.Clone(all[:i]), func(o stepHeartbeats) bool { return o.master != b.master || !names(o) })
		if len(earlier) > 0 && !slices.ContainsFunc(earlier, func(o stepHeartbeats) bool { return !b.listed.After(o.at) }) {
			return false
		}
	}
	return false
}

// TestDeparturesAgreeWithReference guards P1 and P7. At each step, until its host is confirmed off, the ledger marks a
// VM as migrating exactly if the reference does. The VM is then started only if it is not marked.
func TestDeparturesAgreeWithReference(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seconds := func(least, most int, what string) time.Duration {
			return time.Duration(rapid.IntRange(least, most).Draw(t, what)) * time.Second
		}
		rarely := func(what string) bool { return rapid.IntRange(0, 5).Draw(t, what) == 3 }
		w := newWorld()
		w.log = func(string, ...any) {}
		h := w.addHost("a", haven.RoleHypervisor)
		w.addHost("b", haven.RoleHypervisor)
		id, other := w.addVM("v", h, 1024), w.addVM("other", h, 1024)
		w.run(seconds(1, 6, "heard for"))
		arrived, reported, master := w.m.inventories.phases[id].since, w.now, 0
		leaving := haven.Departures{}.After(haven.Inventory{}, haven.Inventory{VMs: []haven.VMInfo{{ID: id, State: haven.VMMigrating}}})
		var all []stepHeartbeats
		for left := rapid.IntRange(0, 20).Draw(t, "steps"); left >= 0; left-- {
			w.now = w.now.Add(seconds(1, 3, "later"))
			if rarely("new master") {
				w.m = New(w.cfg)
				master++
			}
			b := stepHeartbeats{at: w.now, master: master, lost: left > 0 && rarely("not committed")}
			view := HostView{Boot: h.boot, Verdict: haven.VerdictPartitioned, SuspectedFor: w.now.Sub(reported)}
			if master == 0 {
				view.Observed.ReportAt = reported
			}
			if left == 0 {
				w.off(h)
				view.Verdict, view.Off = haven.VerdictDead, true
			}
			for range rapid.IntRange(-1, 2).Draw(t, "heartbeats that list it as leaving") {
				read := w.now.Add(-seconds(0, 6, "read ago"))
				b.named, view.Observed.Departures = append(b.named, read), append(view.Observed.Departures, knowledge.Departure{VMs: leaving, Read: read})
			}
			view.Observed.Heartbeats = []knowledge.Heartbeat{{Complete: true, Boot: h.boot, VMs: []haven.VMID{id, other}, Listed: at(w.now.Add(-seconds(0, 4, "list's age")))}}
			list := &view.Observed.Heartbeats[0]
			switch {
			case rarely("incomplete"):
				list.Complete = false
			case rarely("of another boot"):
				list.Boot = "another"
			case rarely("not sure"):
				list.MayDepart = true
			case rarely("gone"):
				list.VMs = []haven.VMID{other}
			default:
				b.listed = list.Listed.Earliest
			}
			out := w.m.Step(w.state, Input{Now: w.now, Self: w.self, Term: haven.Term{Generation: w.state.Generation, Term: w.term}, Hosts: map[haven.HostID]HostView{h.id: view}})
			for _, c := range out.Commands {
				if b.lost {
					break
				}
				if err := w.apply(c); err != nil {
					t.Fatalf("%s: %v", ledger.Kind(c), err)
				}
			}
			all = append(all, b)
			if got, want := w.state.VMs[id].Migrating, referenceMayHaveLeft(all, arrived, reported); got != want || w.state.VMs[other].Migrating {
				t.Fatalf("step %d: migrating %t, want %t; the VM that nobody named: %t", len(all), got, want, w.state.VMs[other].Migrating)
			}
		}
		w.newMaster() // The last master's actions were never carried out.
		w.run(5 * time.Second)
		if len(w.violations) > 0 {
			t.Fatal(w.violations)
		}
		if held := len(w.running(id)) == 0; held != referenceMayHaveLeft(all, arrived, reported) || len(w.running(other)) != 1 {
			t.Fatalf("it runs on %v, the VM that nobody named on %v", w.running(id), w.running(other))
		}
	})
}
