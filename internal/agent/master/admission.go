package master

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
)

// admissionTimeout is how long a start waits for the check of failover capacity. After that, the start is allowed.
const admissionTimeout = 500 * time.Millisecond

const capacityAdvice = "Stop another VM, add a host, or set restart.admission to warn. For details, run: haven capacity"

// AdmitStart checks that "haven vm start" leaves enough spare capacity for failovers, and calls commit if the start
// is allowed. on is the host that the operator has named, if any.
// Starts are decided one at a time, so that two cannot both count on the same spare capacity.
func (sv *Server) AdmitStart(ctx context.Context, id haven.VMID, name string, on haven.HostID, commit func() error) error {
	m := sv.reconciler.CurrentTerm()
	if m == nil {
		return haven.ErrNotMaster
	}
	if !acquire(ctx, sv.claiming) {
		return ctx.Err()
	}
	defer func() { <-sv.claiming }()
	if err := sv.d.Consensus.SettleCommits(ctx); err != nil {
		return err
	}
	shortage := sv.findShortage(ctx, m, func(s *ledger.State, in recovery.Input, cfg recovery.Config) recovery.Admission {
		return recovery.PrepareAdmissionOfStopped(s, in, cfg, id, on)
	})
	if shortage.Why != "" && sv.d.Config.Current().Restart.Admission == config.GuardEnforce {
		return api.Refused("cannot start %s: %s. %s", name, shortage.Why, capacityAdvice)
	}
	if err := commit(); err != nil {
		return err
	}
	sv.warnOfShortage(id, name, shortage)
	return nil
}

// findShortage runs an admission check. It finds no shortage if the planner takes too long.
func (sv *Server) findShortage(ctx context.Context, m *Term, prepare func(*ledger.State, recovery.Input, recovery.Config) recovery.Admission) recovery.Shortage {
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	failures := sv.d.Config.Current().Restart.HostFailures
	if failures == 0 || !sv.planning.TryLock() {
		return recovery.Shortage{}
	}
	result := make(chan recovery.Shortage, 1)
	sv.d.Tasks.Go(func() {
		var a recovery.Admission
		sv.withRecoveryInput(m, func(s *ledger.State, in recovery.Input, cfg recovery.Config) { a = prepare(s, in, cfg) })
		shortage := a.Shortage(failures)
		sv.planning.Unlock()
		result <- shortage
	})
	select {
	case shortage := <-result:
		return shortage
	case <-ctx.Done():
		return recovery.Shortage{}
	}
}

func (sv *Server) warnOfShortage(id haven.VMID, name string, shortage recovery.Shortage) {
	if shortage.Why != "" {
		sv.d.Notices.Publish(recovery.Notice{
			Kind: notify.KindAdmission, Alarm: true, Host: shortage.Host, DedupKey: string(id),
			Text: fmt.Sprintf("%s is being started on %s although %s.", name, shortage.Host, shortage.Why),
		})
	}
}
