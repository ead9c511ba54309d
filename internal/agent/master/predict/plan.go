package predict

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// planSurveyTimeout is how long a plan waits for hosts to check the VMs' needs again. It must fit into
// peer.OperatorTimeout, the usual limit of a request that is forwarded to the master.
const planSurveyTimeout = 1200 * time.Millisecond

// HypervisorsNamed parses a comma-separated list of hypervisors, and drops duplicates.
func (pl *Planner) HypervisorsNamed(names string) ([]haven.HostID, error) {
	var all []haven.HostID
	for name := range strings.SplitSeq(names, ",") {
		id := haven.HostID(name)
		if h, ok := pl.d.Config.Current().Host(id); !ok || h.Role == haven.RoleWitness {
			return nil, fmt.Errorf("fail: %q is not a hypervisor of this cluster", name)
		}
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	return all, nil
}

// Plan rechecks the needs of the named hosts' VMs, and returns what would happen if those hosts
// failed now. The default cause is a hang.
func (pl *Planner) Plan(ctx context.Context, names, cause string) (any, error) {
	failed, err := pl.HypervisorsNamed(names)
	if err != nil {
		return nil, api.BadRequest(err)
	}
	how := cmp.Or(recovery.Cause(cause), recovery.Hung)
	if !slices.Contains(recovery.Causes(), how) {
		return nil, api.BadRequest(fmt.Errorf("unknown cause %q; use hung, power-lost or mains-lost", cause))
	}
	f, err := pl.PredictFailure(ctx, failed, []recovery.Cause{how}, true)
	if err != nil {
		return nil, err
	}
	return f.Plan(how), nil
}

// PredictFailure predicts what would happen if these hosts failed now, by each of the causes. It contacts no fence
// device. If recheck is set or some of their VMs are still unchecked, it first asks the other hosts whether they can
// run those VMs. That is skipped if another prediction was running, or VMs are starting.
func (pl *Planner) PredictFailure(ctx context.Context, failed []haven.HostID, causes []recovery.Cause, recheck bool) (f *failover.Failure, err error) {
	m := pl.awaitFirstReports(ctx)
	if m == nil {
		return nil, errNoMaster()
	}
	waits := pl.LockWaits(ctx, failed)
	busy := len(pl.planning) > 0
	select {
	case pl.planning <- struct{}{}:
		defer func() { <-pl.planning }()
	case <-ctx.Done():
		return nil, errBusy()
	}
	if !pl.budget.wait(ctx) {
		return nil, errBusy()
	}
	if (recheck || anyUnchecked(m.Assessed(), failed)) && !busy && !pl.startingVMs() {
		round, cancel := context.WithTimeout(ctx, planSurveyTimeout)
		pl.d.Survey.Round(round, m, failed)
		cancel()
	}
	defer pl.budget.charge(time.Now())
	o, assessed, _ := pl.planningInput(m)
	pl.predict(m, func(s *ledger.State, p *recovery.Predictor) { f = failover.PredictFailure(s, p, o, failed) })
	f.Locks, f.Unchecked = waits, func(id haven.VMID) bool {
		return assessed[id].State == client.FailoverUnchecked && !assessed[id].Overdue
	}
	if slices.Contains(failed, pl.d.Host) {
		f.Election = pl.electionTime()
	}
	f.AddFaults(pl.failureFacts(m, nil, func(id haven.HostID) bool { return slices.Contains(failed, id) }))
	for _, cause := range causes {
		f.Plan(cause) // The failure keeps the forecasts, so their cost is charged here.
	}
	return f, nil
}

// awaitFirstReports waits while a new master collects the hosts' reports, or until ctx ends. It returns the ready
// term, or nil.
func (pl *Planner) awaitFirstReports(ctx context.Context) *master.Term {
	m := pl.readyTerm()
	for m != nil && pl.d.Master.AwaitsFirstReports(m, *m.LastInput()) && sleep.For(ctx, 50*time.Millisecond) {
		m = pl.readyTerm()
	}
	return m
}

func anyUnchecked(all master.Assessments, hosts []haven.HostID) bool {
	for _, a := range all {
		if a.State == client.FailoverUnchecked && slices.Contains(hosts, a.Owner) {
			return true
		}
	}
	return all == nil
}

func errBusy() error {
	return fmt.Errorf("the master is busy with other predictions; try again: %w", haven.ErrUnavailable)
}

func errNoMaster() error {
	return fmt.Errorf("only a master can predict a failover, and none is ready; see 'haven status': %w", haven.ErrUnavailable)
}
