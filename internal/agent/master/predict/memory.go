package predict

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// memoryCache holds the latest answer of Memory.
type memoryCache struct {
	computing sync.Mutex
	latest    atomic.Pointer[memoryResult]
}

type memoryResult struct {
	term  *master.Term
	view  client.Memory
	until time.Time
}

// Memory returns how much memory is used, and how much is left. The search for the largest VM costs several capacity
// checks, so it runs only on request, and no more often than those checks.
func (pl *Planner) Memory(ctx context.Context) (client.Memory, error) {
	m := pl.awaitFirstReports(ctx)
	if m == nil || ctx.Err() != nil {
		return client.Memory{}, errNoMaster()
	}
	last := pl.memory.latest.Load()
	known := last != nil && last.term == m
	switch {
	case known && time.Now().Before(last.until):
		return last.view, nil
	case pl.memory.computing.TryLock():
		defer pl.memory.computing.Unlock()
	case known:
		return last.view, nil
	default:
		return client.Memory{}, errBusy()
	}
	begun := time.Now()
	view := pl.measureMemory(*m.LastInput())
	pause := max(capacityInterval, capacityPauseFactor*time.Since(begun))
	pl.memory.latest.Store(&memoryResult{term: m, view: view, until: time.Now().Add(pause)})
	return view, nil
}

func (pl *Planner) measureMemory(in recovery.Input) client.Memory {
	var room recovery.Headroom
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		room = recovery.PrepareHeadroom(s, in, pl.d.Master.RecoveryConfig())
	})
	failures := pl.d.Config.Current().Restart.HostFailures
	v := client.Memory{Failures: failures, FreeMiB: room.FreeMiB(), LargestVMMiB: room.LargestVMMiB(failures)}
	v.ReserveMiB, v.ReserveFor = room.Reserve(failures)
	for id := range in.Hosts {
		if load := in.Hosts[id].Load; in.Hosts[id].Connected {
			v.TotalMiB += load.MemoryMiB
			v.UsedMiB += load.MemoryMiB - min(load.MemoryMiB, load.MemoryFreeMiB)
		}
	}
	return v
}
