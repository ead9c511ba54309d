package detect

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/storagebeat"
)

// Intervals of the detection loop. The master runs it faster while a host is suspected.
const (
	IdleInterval    = 200 * time.Millisecond
	SuspectInterval = 50 * time.Millisecond
	// calmInterval applies while no verdict is likely to change soon; see Loop.canDeferEvaluation.
	calmInterval = 3 * IdleInterval
	// minInterval applies when many hosts fall silent one after another.
	minInterval = 10 * time.Millisecond
	// intervalPerHost times the number of hosts is the least time between two runs. Each run evaluates
	// all hosts, so a thousand answers must not cause a thousand runs.
	intervalPerHost = 100 * time.Microsecond
	// bystanderInterval applies to agents that cannot become the next master, and bystanderCheck is
	// how often they check whether that has changed.
	bystanderInterval = 10 * time.Second
	bystanderCheck    = time.Second
)

// Run evaluates all hosts repeatedly until ctx ends. It never waits for a disk or a peer, because an
// agent whose loop is late is not trusted.
func (lp *Loop) Run(ctx context.Context) {
	timer := time.NewTimer(IdleInterval)
	defer timer.Stop()
	for {
		begun := time.Now()
		next := IdleInterval // Tick even when idle, to detect a stall of this agent.
		if !lp.canSkip(begun) {
			next = max(lp.evaluate(ctx, begun), lp.minRunInterval())
		}
		if lp.d.Consensus.IsMaster() && len(lp.d.Hosts.All()) <= readTwiceUpTo {
			lp.d.Heartbeats.ReadNow(lp.d.Config.Current().Heartbeat.Interval * 2 / 5)
		}
		lp.metrics.lag.Observe(lp.Lag.recordRun(begun, time.Now()).Seconds())
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-lp.wakeups:
			lp.woken = true
			lp.batchWakeups(ctx, timer, begun)
		}
		lp.Lag.setNextRun(begun.Add(next))
	}
}

// readTwiceUpTo is the largest number of hosts for which the master reads the stores more than once per
// heartbeat interval. That speeds up recovery: a BMC's "off" is accepted as proof only once the host's last
// heartbeat is old enough, and that age counts from when the master first read the heartbeat.
const readTwiceUpTo = 64

// batchWakeups waits out the least time between two runs, so that wakeups are batched.
func (lp *Loop) batchWakeups(ctx context.Context, timer *time.Timer, begun time.Time) {
	timer.Reset(lp.minRunInterval() - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	select {
	case <-lp.wakeups:
	default:
	}
}

// Wake triggers a run of the detection loop.
func (lp *Loop) Wake() {
	select {
	case lp.wakeups <- struct{}{}:
	default:
	}
}

// Open sets up the detector and its flight recorder.
func (lp *Loop) Open() (err error) {
	if lp.detector, err = detector.New(detectorcfg.Of(lp.d.Config.Current())); err != nil {
		return fmt.Errorf("set up the detector: %w", err)
	}
	return lp.openRecorder()
}

// Evaluated gets a value after each new result. Only the reconcile loop may read it.
func (lp *Loop) Evaluated() <-chan struct{} { return lp.evaluations }

// TakePendingWork reports whether anything happened since the last call that the master should act on.
func (lp *Loop) TakePendingWork() bool { return lp.workPending.Swap(false) }

// Reliable reports whether this agent's loop runs on time and it reaches a majority of the hosts.
func (lp *Loop) Reliable() bool {
	return lp.Lag.OK() == haven.Yes && lp.selfCheck.majority() == haven.Yes
}

// loopMetrics are the counters of the detection loop.
type loopMetrics struct {
	verdicts *prom.Counter
	lag      *prom.Histogram
}

func newLoopMetrics(m *prom.Metrics) loopMetrics {
	return loopMetrics{
		verdicts: m.Counter("verdict_changes_total", "Verdict changes seen by this agent's detector, by the new verdict.", "verdict"),
		lag: m.Histogram("judge_lag_seconds", "Delay of each run of the detection loop, or its duration if that is longer.",
			[]float64{.01, .05, .1, .25, .5, 1, 2.5, 10}),
	}
}

// Verdict returns this agent's latest verdict about a host.
func (lp *Loop) Verdict(host haven.HostID) haven.Verdict {
	if j, ok := lp.Latest().Host(host); ok {
		return j.Verdict
	}
	return haven.VerdictUnknown
}

// masterSince returns whether and since when this agent is the master.
func (lp *Loop) masterSince() (bool, time.Duration) {
	if m := lp.d.Consensus.Leading(); m != nil {
		return true, lp.d.Clock.At(m.Since)
	}
	return false, 0
}

// hostsToEvaluate returns all hosts that have ever started. In a large cluster, a bystander (an agent that
// cannot become the next master) evaluates only itself, because it reads few heartbeats and gets no reports.
// If it becomes a voter, it measures the silence of the other hosts from that moment.
func (lp *Loop) hostsToEvaluate(bystander bool) []haven.HostID {
	if bystander && lp.d.Hosts.Large() && !lp.d.Consensus.IsMaster() {
		return []haven.HostID{lp.d.Host}
	}
	return lp.d.Hosts.WithoutUnstarted(lp.d.Hosts.All())
}

// ObserverView returns the state of this agent's own network, loop and stores.
func (lp *Loop) ObserverView(snaps []storagebeat.Snapshot) peer.ObserverView {
	o := peer.ObserverView{Majority: lp.selfCheck.majority(), LoopOK: lp.Lag.OK()}
	for _, s := range snaps {
		o.Stores = append(o.Stores, heartbeat.StoreView(s))
	}
	return o
}
