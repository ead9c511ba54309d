package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// defineAs defines a VM whose UUID does not follow from its name.
func (w *recordingWorld) defineAs(name string, h *host, persistent bool) haven.VMID {
	id := w.define(name+" on "+string(h.id), h)
	info := h.vms[id]
	info.Name, info.Persistent = name, persistent
	h.vms[id], w.names[id] = info, name
	return id
}

func TestPolicyFollowsAVMThatIsDefinedAgain(t *testing.T) {
	for name, tt := range map[string]struct {
		gap       time.Duration // from the deletion to the new definition
		transient bool
	}{
		"at once":                  {},
		"after it was forgotten":   {gap: 29 * 24 * time.Hour},
		"before the old one went":  {gap: -time.Minute},
		"as a VM without a record": {gap: time.Minute, transient: true},
	} {
		w := newRecordingWorld(t)
		old := w.addStopped("db", w.a)
		if tt.gap > 0 {
			delete(w.a.vms, old)
			w.run(2 * sweepEvery)
			w.newMaster()
			w.skip(tt.gap)
		}
		next := w.defineAs("db", w.b, !tt.transient)
		if tt.gap < 0 {
			w.run(-tt.gap)
			if w.state.Overrides[next] != nil {
				t.Errorf("%s: the policy has left a VM that exists", name)
			}
		}
		delete(w.a.vms, old)
		w.run(10 * time.Second)
		if all := w.state.Overrides; len(all) != 1 || !w.state.OptedIn(next) || all[next].Policy.Priority != haven.PriorityHigh {
			t.Errorf("%s: the policies are %v", name, all)
		}
	}
}

func TestPolicyOfAFutureVMWaitsUntilOneVMHasItsName(t *testing.T) {
	w := newRecordingWorld(t)
	future := ledger.PlaceholderID("db")
	w.mustApply(t, ledger.SetOverride{VM: future, Name: "db", Protect: ledger.ProtectYes, By: "op", At: w.now})
	w.run(2 * sweepEvery)
	w.skip(2 * KeepDeletedFor)
	first, second := w.defineAs("db", w.a, true), w.defineAs("db", w.b, true)
	w.run(10 * time.Second)
	if w.state.Overrides[future] == nil {
		t.Fatalf("with two VMs of its name, the policies are %v", w.state.Overrides)
	}
	delete(w.a.vms, first)
	w.run(20 * time.Second)
	if len(w.state.Overrides) != 1 || !w.state.OptedIn(second) {
		t.Errorf("with one, they are %v", w.state.Overrides)
	}
}
