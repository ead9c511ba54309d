package predict

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/failover/drill"
)

// guessedAsk is the assumed time for another agent to answer.
const guessedAsk = 10 * time.Millisecond

// Forecast is the failure of a host, simulated from what the master knows.
type Forecast struct {
	Results map[drill.Cause]drill.Result
	// Planned is what the planner says about each VM.
	Planned  map[haven.VMID]client.PlannedVM
	Locks    []client.LockWait
	Election time.Duration
}

// Forecast simulates the failure of a hypervisor like a drill, but relies on the latest regular
// tests: it contacts no fence device or cloud manager, and probes no host. Agents are only asked
// about their mounts and which disks they can read. One forecast is computed at a time, within a budget.
func (pl *Planner) Forecast(ctx context.Context, host haven.HostID, causes ...drill.Cause) (f Forecast, err error) {
	m := pl.d.Master.CurrentTerm()
	if m == nil || m.LastInput() == nil {
		return f, errNoMaster()
	}
	select {
	case pl.forecasting <- struct{}{}:
		defer func() { <-pl.forecasting }()
	case <-ctx.Done():
		return f, errBusy()
	}
	if !pl.budget.wait(ctx) {
		return f, errBusy()
	}
	defer pl.budget.charge(time.Now())
	f.Locks = pl.LockWaits(ctx, []haven.HostID{host})
	s := pl.newScene(m, host, &probeLog{})
	s.Ask, s.Locks = guessedAsk, drillLocks(f.Locks)
	views := m.LastInput().Hosts
	for _, id := range slices.Sorted(maps.Keys(views)) {
		if id != host && id != pl.d.Host && views[id].Connected {
			s.Neighbours = append(s.Neighbours, drill.Neighbour{Host: id, Took: guessedAsk})
		}
	}
	for _, w := range pl.d.Power.ViewDevices(host, pl.d.Power.LedgerTrust(host), time.Now()) {
		if w.Storage {
			s.Storage = append(s.Storage, pl.boardOf(host, &w))
		} else {
			s.Boards = append(s.Boards, pl.boardOf(host, &w))
		}
	}
	if err := pl.capture(ctx, m, &s); err != nil {
		return f, err
	}
	f.Results, f.Planned, f.Election = map[drill.Cause]drill.Result{}, pl.plannedVMs(m, host), s.Election
	for _, cause := range causes {
		if f.Results[cause], err = pl.play(ctx, s, cause); err != nil {
			return f, err
		}
	}
	return f, nil
}

func errBusy() error {
	return fmt.Errorf("the master is busy with other simulations; try again: %w", haven.ErrUnavailable)
}

func errNoMaster() error {
	return fmt.Errorf("only a master can simulate a failure, and none is ready; see 'haven status': %w", haven.ErrUnavailable)
}
