package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// protectingWorld protects every VM, and counts the fetches of definitions.
func protectingWorld(t *testing.T) (w *recordingWorld, fetches *int) {
	w, fetches = newRecordingWorld(t), new(0)
	w.cfg.ProtectAll = true
	w.newMaster()
	w.delay = func(a Action) time.Duration {
		if _, isFetch := a.(FetchDefinition); isFetch {
			*fetches++
		}
		return 20 * time.Millisecond
	}
	return w, fetches
}

func (w *recordingWorld) edit(id haven.VMID, text string) {
	info := w.a.vms[id]
	w.definitionTexts[id] = text
	info.DefinitionSHA = w.definitionOf(id).SHA
	w.a.vms[id] = info
}

func (w *recordingWorld) problemOf(id haven.VMID) ProtectProblem {
	return w.m.protection.problems[id]
}

func TestOversizedDefinitionIsReportedAndFetchedOnce(t *testing.T) {
	w, fetches := protectingWorld(t)
	w.fetchError = ledger.ErrTooLarge
	id := w.addVM("huge", w.a, 512)
	w.run(5 * time.Second)
	if p := w.problemOf(id); !p.Endangers || !p.TooLarge || p.Outdated || p.Name != "huge" {
		t.Fatalf("the problem is %+v", p)
	}
	info := w.a.vms[id]
	delete(w.a.vms, id)
	w.a.partial = true
	w.run(5 * time.Second)
	if p := w.problemOf(id); !p.Endangers {
		t.Errorf("while libvirt is busy, the problem is %+v", p)
	}
	w.a.vms[id] = info
	w.a.partial = false
	w.run(10 * time.Minute)
	if *fetches != 1 {
		t.Errorf("%d fetches of the same definition", *fetches)
	}

	w.fetchError = nil
	w.edit(id, "smaller")
	w.run(5 * time.Second)
	if w.state.VMs[id] == nil || w.problemOf(id).Why != "" {
		t.Fatalf("with a smaller definition, the VM is %+v and the problem is %+v", w.state.VMs[id], w.problemOf(id))
	}

	w.fetchError = ledger.ErrTooLarge
	w.edit(id, "large again")
	w.run(5 * time.Second)
	if p := w.problemOf(id); !p.Endangers || !p.Outdated {
		t.Errorf("the problem of a protected VM is %+v", p)
	}
}

func TestOptingOutAcceptsAnOversizedDefinition(t *testing.T) {
	w, _ := protectingWorld(t)
	w.fetchError = ledger.ErrTooLarge
	id := w.addVM("huge", w.a, 512)
	w.run(5 * time.Second)
	w.mustApply(t, ledger.SetOverride{VM: id, Protect: ledger.ProtectNo, By: "op", At: w.now})
	w.run(5 * time.Second)
	if p := w.problemOf(id); p.Endangers {
		t.Errorf("the problem is %+v", p)
	}
}

func TestUnreadableDefinitionIsReportedAfterAMinute(t *testing.T) {
	for name, spoil := range map[string]func(*recordingWorld, haven.VMID){
		"the fetch fails": func(w *recordingWorld, _ haven.VMID) { w.fetchError = haven.ErrUnavailable },
		"libvirt does not return it": func(w *recordingWorld, id haven.VMID) {
			info := w.a.vms[id]
			info.DefinitionSHA = ""
			w.a.vms[id] = info
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := protectingWorld(t)
			id := w.addVM("odd", w.a, 512)
			spoil(w, id)
			w.run(problemLasts / 2)
			if p := w.problemOf(id); p.Why == "" || p.Endangers {
				t.Fatalf("at first, the problem is %+v", p)
			}
			w.run(problemLasts)
			if p := w.problemOf(id); !p.Endangers {
				t.Fatalf("later, the problem is %+v", p)
			}
			delete(w.a.vms, id)
			w.run(5 * time.Second)
			if n := len(w.m.protection.problems); n != 0 {
				t.Errorf("%d problems remain after the VM was deleted", n)
			}
		})
	}
}
