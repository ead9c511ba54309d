package master

import (
	"errors"
	"sync"
	"testing"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
)

// The result of an action from one term is not delivered in the next. An action that could not be started still
// gets a result.
func TestActionResultsStayInTheirTerm(t *testing.T) {
	var tasks sync.WaitGroup
	node := consensus.New(consensus.Deps{})

	loop := detect.New(detect.Deps{Config: config.NewLive(config.Default(config.ProfileNormal))}).Loop

	rn := New(Deps{Consensus: node, Detector: loop, Tasks: &tasks}).Reconciler

	first, second := &Term{Leadership: new(consensus.Leadership)}, &Term{Leadership: new(consensus.Leadership)}
	fence := recovery.Fence{Host: "kvm-02", N: 1}
	rn.current.Store(first)
	node.SetLeading(first.Leadership)
	rn.queueResult(t.Context(), first, recovery.Done{Action: fence})
	rn.current.Store(second)
	node.SetLeading(second.Leadership)
	rn.queueResult(t.Context(), first, recovery.Done{Action: fence})
	if got := rn.takeResults(second); len(got) != 0 {
		t.Errorf("the second term received %v", got)
	}
	rn.failActions(t.Context(), second, []recovery.Action{fence, recovery.ListVMs{Host: "kvm-03"}}, errors.New("not committed"))
	tasks.Wait()
	got := rn.takeResults(second)
	if len(got) != 2 || got[0].Err == nil || got[1].Err == nil {
		t.Errorf("two abandoned actions have the results %v, want two errors", got)
	}
}
