package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
)

// P2: a watchdog countdown of one term is no proof in the next, because another master may have answered the host
// meanwhile.
func TestCountdownOfAnotherTermIsNoProof(t *testing.T) {
	loop := detect.New(detect.Deps{Config: config.NewLive(config.Default(config.ProfileNormal))}).Loop
	rn := New(Deps{Config: config.NewLive(config.Default(config.ProfileNormal)), Host: "kvm-01", Detector: loop, Evidence: evidence.NewStore(), Fencer: fence.New(fence.Deps{})}).Reconciler

	first, second := new(consensus.Leadership), new(consensus.Leadership)
	loop.Result.Store(&detect.Result{
		At: time.Now(), Hosts: map[haven.HostID]int{"kvm-02": 0}, Boots: map[haven.HostID]haven.BootID{"kvm-02": "b1"}, Leadership: first,
		Watchdogs: map[haven.HostID]fencing.TimeCount{"kvm-02": {State: fencing.TimeProved, Boot: "b1", Why: "it must have fired"}},
		Leases:    map[haven.HostID]detect.LeaseCount{"kvm-02": {TimeCount: fencing.TimeCount{State: fencing.TimeProved, Boot: "b1"}, Serial: 3}},
		Output:    detector.Output{Hosts: []detector.HostResult{{Host: "kvm-02", Verdict: haven.VerdictFailed, FenceAllowed: true}}},
	})
	view := func(m *consensus.Leadership) recovery.HostView {
		in, _ := rn.recoveryInput(&Term{Leadership: m})
		return in.Hosts["kvm-02"]
	}
	if v := view(first); v.WatchdogProof == nil || v.WatchdogProof.Kind != haven.ProofWatchdog || v.WatchdogProof.Boot != "b1" {
		t.Errorf("in the term that counted: %+v", v.WatchdogProof)
	}
	if v := view(second); v.WatchdogProof != nil || v.Watchdog != "" {
		t.Errorf("in the next term: %+v, %q", v.WatchdogProof, v.Watchdog)
	}
	if counted, next := view(first).Lease.Serial, view(second).Lease.Serial; counted != 3 || next != 0 {
		t.Errorf("lease %d is counted in the first term, and lease %d in the next", counted, next)
	}
	loop.Result.Load().Boots["kvm-02"] = "b2"
	if v := view(first); v.WatchdogProof != nil {
		t.Errorf("about another boot: %+v", v.WatchdogProof)
	}
}
