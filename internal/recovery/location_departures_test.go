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

// beatsTold is what one step was told of a VM by the beats of its silent owner.
type beatsTold struct {
	at     time.Time
	master int
	lost   bool        // what the step decided was not committed
	named  []time.Time // when each beat that names it as leaving was first read
	listed time.Time   // a whole list of the owner's boot that is newer than this has it
}

// dumbMayHaveLeft is decision 0028 over a whole history. Only the first master had a report,
// and saw the VM come.
func dumbMayHaveLeft(all []beatsTold, came, reported time.Time) bool {
	names := func(b beatsTold) bool {
		return slices.ContainsFunc(b.named, func(read time.Time) bool {
			return b.master > 0 || read.After(reported) && read.Sub(came) > 4*time.Second
		})
	}
	for i, b := range slices.Backward(all) {
		if b.lost {
			continue
		}
		if names(b) {
			return true
		}
		namings := slices.DeleteFunc(slices.Clone(all[:i]), func(o beatsTold) bool { return o.master != b.master || !names(o) })
		if len(namings) > 0 && !slices.ContainsFunc(namings, func(o beatsTold) bool { return !b.listed.After(o.at) }) {
			return false
		}
	}
	return false
}

// TestDeparturesTwin guards P1 and P7: at each step, up to the one that proves its host dead, the
// ledger holds a VM for migrating just when the dumb rule says so. Then it is started, or is not.
func TestDeparturesTwin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seconds := func(least, most int, what string) time.Duration {
			return time.Duration(rapid.IntRange(least, most).Draw(t, what)) * time.Second
		}
		seldom := func(what string) bool { return rapid.IntRange(0, 5).Draw(t, what) == 3 }
		w := newWorld()
		w.log = func(string, ...any) {}
		h := w.addHost("a", haven.RoleHypervisor)
		w.addHost("b", haven.RoleHypervisor)
		id, other := w.addVM("v", h, 1024), w.addVM("other", h, 1024)
		w.run(seconds(1, 6, "heard for"))
		came, reported, master := w.m.inventories.phases[id].since, w.now, 0
		leaving := haven.Departures{}.After(haven.Inventory{}, haven.Inventory{VMs: []haven.VMInfo{{ID: id, State: haven.VMMigrating}}})
		var all []beatsTold
		for left := rapid.IntRange(0, 20).Draw(t, "steps"); left >= 0; left-- {
			w.now = w.now.Add(seconds(1, 3, "later"))
			if seldom("new master") {
				w.m = New(w.cfg)
				master++
			}
			b := beatsTold{at: w.now, master: master, lost: left > 0 && seldom("not committed")}
			view := HostView{Boot: h.boot, Verdict: haven.VerdictPartitioned, SuspectedFor: w.now.Sub(reported)}
			if master == 0 {
				view.Observed.ReportAt = reported
			}
			if left == 0 {
				w.off(h)
				view.Verdict, view.Off = haven.VerdictDead, true
			}
			for range rapid.IntRange(-1, 2).Draw(t, "beats that name it") {
				read := w.now.Add(-seconds(0, 6, "read ago"))
				b.named, view.Observed.Departures = append(b.named, read), append(view.Observed.Departures, knowledge.Departure{VMs: leaving, Read: read})
			}
			view.Observed.Heartbeats = []knowledge.Heartbeat{{Complete: true, Boot: h.boot, VMs: []haven.VMID{id, other}, Listed: at(w.now.Add(-seconds(0, 4, "list's age")))}}
			list := &view.Observed.Heartbeats[0]
			switch {
			case seldom("incomplete"):
				list.Complete = false
			case seldom("of another boot"):
				list.Boot = "another"
			case seldom("not sure"):
				list.MayDepart = true
			case seldom("gone"):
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
			if got, want := w.state.VMs[id].Migrating, dumbMayHaveLeft(all, came, reported); got != want || w.state.VMs[other].Migrating {
				t.Fatalf("step %d: migrating %t, want %t; the VM that nobody named: %t", len(all), got, want, w.state.VMs[other].Migrating)
			}
		}
		w.mastered() // What the last one began was never carried out.
		w.run(5 * time.Second)
		if len(w.broken) > 0 {
			t.Fatal(w.broken)
		}
		if held := len(w.running(id)) == 0; held != dumbMayHaveLeft(all, came, reported) || len(w.running(other)) != 1 {
			t.Fatalf("it runs on %v, the VM that nobody named on %v", w.running(id), w.running(other))
		}
	})
}
