package detect

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// The pace of judgement. Time is worth more to the master while somebody is suspected.
const (
	IdleInterval    = 200 * time.Millisecond
	SuspectInterval = 50 * time.Millisecond
	// judgeCalm is the pace while no verdict is near; see calm.
	judgeCalm = 3 * IdleInterval
	// judgeLeast is between two turns when many hosts fall silent one after the other.
	judgeLeast = 10 * time.Millisecond
	// judgePerHost, for each host, is the least time from one turn to the next. A turn looks at
	// all of them, and the answers of a thousand hosts are not worth a thousand turns.
	judgePerHost = 100 * time.Microsecond
	// judgeAside is the pace of agents that cannot be the next master, and lookAside how
	// often they look whether they still are none; see aside.
	judgeAside = 10 * time.Second
	lookAside  = time.Second
)

// Run judges all hosts, again and again. It waits for nobody: an agent
// whose loop is late is not trusted, and a slow disk or peer must not do that.
func (lp *Loop) Run(ctx context.Context) {
	timer := time.NewTimer(IdleInterval)
	defer timer.Stop()
	for {
		begun := time.Now()
		next := IdleInterval // The loop turns all the same: that tells whether this agent stood still.
		if !lp.rests(begun) {
			next = max(lp.evaluate(ctx, begun), lp.leastBetweenTurns())
		}
		if lp.d.Consensus.IsMaster() && len(lp.d.Hosts.All()) <= readTwiceUpTo {
			lp.d.Heartbeats.ReadNow(lp.d.Config.Heartbeat.Interval * 2 / 5)
		}
		lp.metrics.lag.Observe(lp.Loop.turned(begun, time.Now()).Seconds())
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-lp.Wakeups:
			lp.roused = true
			lp.gather(ctx, timer, begun)
		}
		lp.Loop.due(begun.Add(next))
	}
}

// readTwiceUpTo is the most hosts whose master reads the stores between two beats, too. The last
// beat of a host grows old from when it is read, and a proof by the BMC waits for that.
const readTwiceUpTo = 64

// gather lets news add up for a moment after the turn that was begun last.
func (lp *Loop) gather(ctx context.Context, timer *time.Timer, begun time.Time) {
	timer.Reset(lp.leastBetweenTurns() - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	select {
	case <-lp.Wakeups:
	default:
	}
}

func (lp *Loop) leastBetweenTurns() time.Duration {
	return time.Duration(len(lp.d.Hosts.All())) * judgePerHost
}

// rests says whether there is nothing to judge at this turn.
func (lp *Loop) rests(now time.Time) bool {
	last := lp.Latest()
	if last == nil || last.aside && lp.d.Consensus.IsMaster() {
		return false
	}
	if !last.aside {
		return !lp.roused && now.Sub(last.At) < judgeCalm && lp.calm(now, last)
	}
	if now.Sub(lp.looked) < lookAside {
		return true
	}
	lp.looked = now
	return lp.d.Heartbeats.Bystander() && now.Sub(last.At) < judgeAside
}

// calm says whether nothing waits for this agent's next judgement: the master found all
// well and has all reports in time, and anybody else has the master's answers in time.
func (lp *Loop) calm(now time.Time, last *Result) bool {
	since := now.Add(-lp.lateAfter())
	if !lp.d.Consensus.IsMaster() {
		return lp.d.Evidence.LastAck().At.After(since)
	}
	return len(last.troubled) == 0 && len(last.Output.Holds) == 0 && len(lp.d.Evidence.Connected(since)) == len(lp.d.Hosts.All())
}

// lateAfter is how long after a report the next one is late.
func (lp *Loop) lateAfter() time.Duration {
	d := &lp.d.Config.Detection
	return d.ReportInterval + (d.SuspectAfter-d.ReportInterval)/8
}

// pace is how it goes on after a judgement.
type pace struct {
	next  time.Duration // to the next one
	reads time.Duration // between two reads of a store; 0 for the interval of beats
	stirs bool          // the master has work to do, even if no verdict changed
}

func (p *pace) readEvery(d time.Duration) {
	if p.reads == 0 || d < p.reads {
		p.reads = d
	}
}

// paceAfter hurries as far as a verdict may be near.
func (lp *Loop) paceAfter(j *Result, in *detector.Input) pace {
	p := pace{next: IdleInterval}
	if j.aside {
		return p
	}
	lp.overdue(in, &p)
	for i := range j.Output.Hosts {
		h := &j.Output.Hosts[i]
		if in.Hosts[i].Proved || !lp.worthHaste(j.At, h) {
			continue
		}
		p.readEvery(lp.d.Config.Heartbeat.Interval / 4)
		if !in.Self.Master {
			continue
		}
		off := lp.d.Power.Readings.SaysOff(h.Host)
		if off && !h.PowerOff { // The proof waits for a read that shows no further beat.
			p.readEvery(lp.d.Config.Heartbeat.Interval / 12)
		}
		ripe := h.Verdict == haven.VerdictFailed || h.Verdict == haven.VerdictDead
		if off || ripe || h.Verdict == haven.VerdictSuspect {
			p.next = min(p.next, SuspectInterval)
		}
		p.stirs = p.stirs || ripe || h.PowerOff
	}
	return p
}

// worthHaste says whether a verdict about a host may be near. One that has been isolated, or
// without its agent, for longer than any verdict takes is looked at no more often than others.
func (lp *Loop) worthHaste(now time.Time, h *detector.Judgement) bool {
	return h.Suspected && lp.d.Clock.At(now)-max(h.Since, h.SuspectedSince) < lp.d.Config.Detection.Silence*3/2
}

// overdue has the next look come when a host will have been silent for long enough to be
// suspected. While a report is late the stores are worth a look, for the last beat of a host
// that has died grows old from when it was seen.
func (lp *Loop) overdue(in *detector.Input, p *pace) {
	now, suspectAfter := lp.d.Clock.At(time.Now()), lp.d.Config.Detection.SuspectAfter
	for i := range in.Hosts {
		h := &in.Hosts[i]
		silent := now - h.Report.At
		if h.ID == lp.d.Host || !h.Report.Expected || !h.Report.Heard || silent > suspectAfter {
			continue
		}
		if silent > lp.lateAfter() {
			p.readEvery(lp.d.Config.Heartbeat.Interval / 6)
		}
		p.next = min(p.next, max(suspectAfter-silent+time.Millisecond, judgeLeast))
	}
}

// Wake makes the judge loop turn at once.
func (lp *Loop) Wake() {
	select {
	case lp.Wakeups <- struct{}{}:
	default:
	}
}

// Open sets up the detector and its flight recorder.
func (lp *Loop) Open() (err error) {
	if lp.detector, err = detector.New(detectorcfg.Of(lp.d.Config)); err != nil {
		return fmt.Errorf("set up judgement: %w", err)
	}
	return lp.openRecorder()
}

// Evaluated gets a value after each new result. Only the reconcile loop may read it.
func (lp *Loop) Evaluated() <-chan struct{} { return lp.evaluations }

// TakeNews reports whether anything happened since the last call that the master should act on.
func (lp *Loop) TakeNews() bool { return lp.stirred.Swap(false) }

// Reliable reports whether this agent's loop runs on time and it reaches a majority of the hosts.
func (lp *Loop) Reliable() bool {
	return lp.Loop.Ok() == haven.Yes && lp.selfCheck.majority() == haven.Yes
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

// Verdict returns what this agent holds a host for.
func (lp *Loop) Verdict(host haven.HostID) haven.Verdict {
	if j, ok := lp.Latest().Host(host); ok {
		return j.Verdict
	}
	return haven.VerdictUnknown
}

// masterSince says whether and since when this agent is master.
func (lp *Loop) masterSince() (bool, time.Duration) {
	if m := lp.d.Consensus.Leading(); m != nil {
		return true, lp.d.Clock.At(m.Since)
	}
	return false, 0
}

// worthJudging are all hosts, but for an agent aside in a large cluster: it reads few beats and
// gets no reports. When it gets a vote, the silence of the others counts from then.
func (lp *Loop) worthJudging(aside bool) []haven.HostID {
	if aside && lp.d.Hosts.Large() && !lp.d.Consensus.IsMaster() {
		return []haven.HostID{lp.d.Host}
	}
	return lp.d.Hosts.All()
}

// ObserverView is what this agent can say for its own paths.
func (lp *Loop) ObserverView(snaps []storagebeat.Snapshot) peer.ObserverView {
	o := peer.ObserverView{Majority: lp.selfCheck.majority(), LoopOK: lp.Loop.Ok()}
	for _, s := range snaps {
		o.Stores = append(o.Stores, heartbeat.StoreView(s))
	}
	return o
}

// LoopWatch tells whether the judge loop keeps its own time: an agent that was
// stopped for a while must not judge others by what it did not hear (P6).
type LoopWatch struct {
	mu     sync.Mutex
	next   time.Time
	lagged time.Time
}

// loopLag is how late a turn may be, and loopCalm for how long the loop must
// have been in time to be trusted again.
const (
	loopLag  = 500 * time.Millisecond
	loopCalm = 2 * time.Second
)

func (l *LoopWatch) due(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = at
}

// turned returns by how much a turn was late, or how long it took if that is more.
func (l *LoopWatch) turned(begun, ended time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	lag := ended.Sub(begun)
	if !l.next.IsZero() {
		lag = max(lag, begun.Sub(l.next))
	}
	if lag > loopLag {
		l.lagged = ended
	}
	return lag
}

func (l *LoopWatch) Ok() haven.Tri {
	l.mu.Lock()
	defer l.mu.Unlock()
	return haven.TriOf(l.lagged.IsZero() || time.Since(l.lagged) > loopCalm)
}
