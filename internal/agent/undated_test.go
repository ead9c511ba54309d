package agent

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/recovery"
)

// TestMayBeatHoldsBack guards P2 and P4: a beat that may move takes a pill back, and stands
// against an operator's word, as one that moves does.
func TestMayBeatHoldsBack(t *testing.T) {
	j := &detect.Result{
		Hosts:  map[haven.HostID]int{"a": 0},
		Output: detector.Output{Hosts: []detector.Judgement{{Host: "a", Verdict: haven.VerdictUnknown, MayBeat: true}}},
	}
	if j.AgainstPill(recovery.Fence{Host: "a"}) == "" {
		t.Error("its pill stays")
	}
	a := unopened(Deps{}, nil, nil)
	a.detect.Loop.Result.Store(j)
	if a.operator.Commands.MayCallDead("a") == nil {
		t.Error("it may be called dead")
	}
}
