package master

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
)

func TestTasksStartAndEndWithTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := consensus.New(consensus.Deps{})
		rn := New(Deps{Consensus: node, Evidence: new(evidence.Store)}).Reconciler
		begin := func(n uint64) {
			rn.endTerm()
			m := &Term{Leadership: &consensus.Leadership{Term: haven.Term{Term: n}}}
			rn.current.Store(m)
			node.SetLeading(m.Leadership)
			rn.taskTerm.set(m.Leadership)
		}
		events, release := make(chan string, 100), make(chan struct{})
		expect := func(want ...string) {
			t.Helper()
			synctest.Wait()
			var got []string
			for len(events) > 0 {
				got = append(got, <-events)
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		loop := func(ctx context.Context, m *Term) {
			events <- fmt.Sprint("loop ", m.Term.Term)
			<-ctx.Done()
			events <- fmt.Sprint("end ", m.Term.Term)
		}
		hung := func(_ context.Context, m *Term) {
			events <- fmt.Sprint("hung ", m.Term.Term)
			<-release
		}
		go rn.RunTasks(t.Context(), hung, loop)
		expect()
		begin(1)
		expect("hung 1", "loop 1")
		begin(2)
		expect("end 1", "loop 2")
		begin(3)
		expect("end 2", "loop 3")
		close(release)
		expect("hung 3")
		rn.endTerm()
		expect("end 3")
	})
}
