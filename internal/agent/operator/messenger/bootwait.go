package messenger

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

const (
	// othersBootFor is how long the first agent on its side of the network waits for the other hosts, before it is
	// reported that there is no master.
	othersBootFor = 90 * time.Second
	// electionWithin is how long an agent that has just started waits at least, because its vote may elect a master.
	electionWithin = 20 * time.Second
	helloTimeout   = time.Second
)

// bootWait is the time after an agent's start in which it does not report that it has no master. An agent that
// takes over the reporting from one that started earlier continues that agent's wait.
type bootWait struct {
	started time.Time
	// first is the earliest start of this agent and of those that have answered.
	first    time.Time
	answered map[haven.HostID]bool
	// hadMaster ends the wait for good.
	hadMaster bool
}

func newBootWait(started time.Time) *bootWait {
	return &bootWait{started: started, first: started, answered: map[haven.HostID]bool{}}
}

func (w *bootWait) lasts(now time.Time) bool {
	return !w.hadMaster && (now.Sub(w.started) < electionWithin || now.Sub(w.first) < othersBootFor)
}

// askForStarts asks each reachable voter once when its agent started.
func (ms *Messenger) askForStarts(ctx context.Context, w *bootWait) {
	for _, id := range ms.d.Planner.ReachableVoters() {
		if id == ms.d.Host || w.answered[id] {
			continue
		}
		call, cancel := context.WithTimeout(ctx, helloTimeout)
		hello, err := ms.d.Peers.Hello.Call(call, id, peer.None{})
		cancel()
		if err != nil {
			continue // It is asked again with the next reading of the status.
		}
		w.answered[id] = true
		if started := time.Now().Add(-hello.Uptime.Duration()); started.Before(w.first) {
			w.first = started
		}
	}
}
