package agent

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// The pace of judgement. Time is worth more to the master while somebody is suspected.
const (
	judgeIdle    = 200 * time.Millisecond
	judgeSuspect = 50 * time.Millisecond
	// judgeCalm is the pace while no verdict is near; see calm.
	judgeCalm = 3 * judgeIdle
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

// judgeLoop judges all hosts, again and again. It waits for nobody: an agent
// whose loop is late is not trusted, and a slow disk or peer must not do that.
func (lp *detectLoop) judgeLoop(ctx context.Context) {
	timer := time.NewTimer(judgeIdle)
	defer timer.Stop()
	for {
		begun := time.Now()
		next := judgeIdle // The loop turns all the same: that tells whether this agent stood still.
		if !lp.rests(begun) {
			next = max(lp.judge(ctx, begun), lp.leastBetweenTurns())
		}
		if lp.d.Consensus.isMaster() && len(lp.d.Hosts.hostIDs()) <= readTwiceUpTo {
			lp.d.Heartbeats.readBeats(lp.d.Config.Heartbeat.Interval * 2 / 5)
		}
		lp.metrics.lag.Observe(lp.loop.turned(begun, time.Now()).Seconds())
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-lp.kicked:
			lp.roused = true
			lp.gather(ctx, timer, begun)
		}
		lp.loop.due(begun.Add(next))
	}
}

// readTwiceUpTo is the most hosts whose master reads the stores between two beats, too. The last
// beat of a host grows old from when it is read, and a proof by the BMC waits for that.
const readTwiceUpTo = 64

// gather lets news add up for a moment after the turn that was begun last.
func (lp *detectLoop) gather(ctx context.Context, timer *time.Timer, begun time.Time) {
	timer.Reset(lp.leastBetweenTurns() - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	select {
	case <-lp.kicked:
	default:
	}
}

func (lp *detectLoop) leastBetweenTurns() time.Duration {
	return time.Duration(len(lp.d.Hosts.hostIDs())) * judgePerHost
}

// rests says whether there is nothing to judge at this turn.
func (lp *detectLoop) rests(now time.Time) bool {
	last := lp.latest()
	if last == nil || last.aside && lp.d.Consensus.isMaster() {
		return false
	}
	if !last.aside {
		return !lp.roused && now.Sub(last.at) < judgeCalm && lp.calm(now, last)
	}
	if now.Sub(lp.looked) < lookAside {
		return true
	}
	lp.looked = now
	return lp.d.Heartbeats.aside() && now.Sub(last.at) < judgeAside
}

// calm says whether nothing waits for this agent's next judgement: the master found all
// well and has all reports in time, and anybody else has the master's answers in time.
func (lp *detectLoop) calm(now time.Time, last *judged) bool {
	since := now.Add(-lp.lateAfter())
	if !lp.d.Consensus.isMaster() {
		return lp.d.Evidence.lastAck().at.After(since)
	}
	return len(last.troubled) == 0 && len(last.out.Holds) == 0 && len(lp.d.Evidence.connected(since)) == len(lp.d.Hosts.hostIDs())
}

// lateAfter is how long after a report the next one is late.
func (lp *detectLoop) lateAfter() time.Duration {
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
func (lp *detectLoop) paceAfter(j *judged, in *detector.Input) pace {
	p := pace{next: judgeIdle}
	if j.aside {
		return p
	}
	lp.overdue(in, &p)
	for i := range j.out.Hosts {
		h := &j.out.Hosts[i]
		if in.Hosts[i].Proved || !lp.worthHaste(j.at, h) {
			continue
		}
		p.readEvery(lp.d.Config.Heartbeat.Interval / 4)
		if !in.Self.Master {
			continue
		}
		off := lp.d.Power.power.saysOff(h.Host)
		if off && !h.PowerOff { // The proof waits for a read that shows no further beat.
			p.readEvery(lp.d.Config.Heartbeat.Interval / 12)
		}
		ripe := h.Verdict == haven.VerdictFailed || h.Verdict == haven.VerdictDead
		if off || ripe || h.Verdict == haven.VerdictSuspect {
			p.next = min(p.next, judgeSuspect)
		}
		p.stirs = p.stirs || ripe || h.PowerOff
	}
	return p
}

// worthHaste says whether a verdict about a host may be near. One that has been isolated, or
// without its agent, for longer than any verdict takes is looked at no more often than others.
func (lp *detectLoop) worthHaste(now time.Time, h *detector.Judgement) bool {
	return h.Suspected && lp.d.Clock.at(now)-max(h.Since, h.SuspectedSince) < lp.d.Config.Detection.Silence*3/2
}

// overdue has the next look come when a host will have been silent for long enough to be
// suspected. While a report is late the stores are worth a look, for the last beat of a host
// that has died grows old from when it was seen.
func (lp *detectLoop) overdue(in *detector.Input, p *pace) {
	now, suspectAfter := lp.d.Clock.at(time.Now()), lp.d.Config.Detection.SuspectAfter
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

// kick makes the judge loop turn at once.
func (lp *detectLoop) kick() {
	select {
	case lp.kicked <- struct{}{}:
	default:
	}
}

// openDetector sets up the detector and its flight recorder.
func (lp *detectLoop) openDetector() (err error) {
	if lp.detector, err = detector.New(detectorcfg.Of(lp.d.Config)); err != nil {
		return fmt.Errorf("set up judgement: %w", err)
	}
	return lp.openRecorder()
}

// evaluated gets a value after each new result. Only the reconcile loop may read it.
func (lp *detectLoop) evaluated() <-chan struct{} { return lp.judged }

// takeNews reports whether anything happened since the last call that the master should act on.
func (lp *detectLoop) takeNews() bool { return lp.stirred.Swap(false) }

// reliable reports whether this agent's loop runs on time and it reaches a majority of the hosts.
func (lp *detectLoop) reliable() bool {
	return lp.loop.ok() == haven.Yes && lp.toSelfCheck.majority() == haven.Yes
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
func (lp *detectLoop) Verdict(host haven.HostID) haven.Verdict {
	if j, ok := lp.latest().host(host); ok {
		return j.Verdict
	}
	return haven.VerdictUnknown
}

// masterSince says whether and since when this agent is master.
func (lp *detectLoop) masterSince() (bool, time.Duration) {
	if m := lp.d.Consensus.leading(); m != nil {
		return true, lp.d.Clock.at(m.since)
	}
	return false, 0
}

// worthJudging are all hosts, but for an agent aside in a large cluster: it reads few beats and
// gets no reports. When it gets a vote, the silence of the others counts from then.
func (lp *detectLoop) worthJudging(aside bool) []haven.HostID {
	if aside && lp.d.Hosts.large() && !lp.d.Consensus.isMaster() {
		return []haven.HostID{lp.d.Host}
	}
	return lp.d.Hosts.hostIDs()
}

// observerView is what this agent can say for its own paths.
func (lp *detectLoop) observerView(snaps []storagebeat.Snapshot) peer.ObserverView {
	o := peer.ObserverView{Majority: lp.toSelfCheck.majority(), LoopOK: lp.loop.ok()}
	for _, s := range snaps {
		o.Stores = append(o.Stores, storeView(s))
	}
	return o
}

// loopWatch tells whether the judge loop keeps its own time: an agent that was
// stopped for a while must not judge others by what it did not hear (P6).
type loopWatch struct {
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

func (l *loopWatch) due(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = at
}

// turned returns by how much a turn was late, or how long it took if that is more.
func (l *loopWatch) turned(begun, ended time.Time) time.Duration {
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

func (l *loopWatch) ok() haven.Tri {
	l.mu.Lock()
	defer l.mu.Unlock()
	return haven.TriOf(l.lagged.IsZero() || time.Since(l.lagged) > loopCalm)
}
