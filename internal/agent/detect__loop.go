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
func (a *Agent) judgeLoop(ctx context.Context) {
	timer := time.NewTimer(judgeIdle)
	defer timer.Stop()
	for {
		begun := time.Now()
		next := judgeIdle // The loop turns all the same: that tells whether this agent stood still.
		if !a.rests(begun) {
			next = max(a.judge(ctx, begun), a.leastBetweenTurns())
		}
		if a.isMaster() && len(a.hostIDs()) <= readTwiceUpTo {
			a.readBeats(a.cfg.Heartbeat.Interval * 2 / 5)
		}
		a.metrics.lag.Observe(a.loop.turned(begun, time.Now()).Seconds())
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-a.kicked:
			a.roused = true
			a.gather(ctx, timer, begun)
		}
		a.loop.due(begun.Add(next))
	}
}

// readTwiceUpTo is the most hosts whose master reads the stores between two beats, too. The last
// beat of a host grows old from when it is read, and a proof by the BMC waits for that.
const readTwiceUpTo = 64

// gather lets news add up for a moment after the turn that was begun last.
func (a *Agent) gather(ctx context.Context, timer *time.Timer, begun time.Time) {
	timer.Reset(a.leastBetweenTurns() - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	select {
	case <-a.kicked:
	default:
	}
}

func (a *Agent) leastBetweenTurns() time.Duration {
	return time.Duration(len(a.hostIDs())) * judgePerHost
}

// rests says whether there is nothing to judge at this turn.
func (a *Agent) rests(now time.Time) bool {
	last := a.latest()
	if last == nil || last.aside && a.isMaster() {
		return false
	}
	if !last.aside {
		return !a.roused && now.Sub(last.at) < judgeCalm && a.calm(now, last)
	}
	if now.Sub(a.looked) < lookAside {
		return true
	}
	a.looked = now
	return a.aside() && now.Sub(last.at) < judgeAside
}

// calm says whether nothing waits for this agent's next judgement: the master found all
// well and has all reports in time, and anybody else has the master's answers in time.
func (a *Agent) calm(now time.Time, last *judged) bool {
	since := now.Add(-a.lateAfter())
	if !a.isMaster() {
		return a.ev.lastAck().at.After(since)
	}
	return len(last.troubled) == 0 && len(last.out.Holds) == 0 && len(a.ev.connected(since)) == len(a.hostIDs())
}

// lateAfter is how long after a report the next one is late.
func (a *Agent) lateAfter() time.Duration {
	d := &a.cfg.Detection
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
func (a *Agent) paceAfter(j *judged, in *detector.Input) pace {
	p := pace{next: judgeIdle}
	if j.aside {
		return p
	}
	a.overdue(in, &p)
	for i := range j.out.Hosts {
		h := &j.out.Hosts[i]
		if in.Hosts[i].Proved || !a.worthHaste(j.at, h) {
			continue
		}
		p.readEvery(a.cfg.Heartbeat.Interval / 4)
		if !in.Self.Master {
			continue
		}
		off := a.power.saysOff(h.Host)
		if off && !h.PowerOff { // The proof waits for a read that shows no further beat.
			p.readEvery(a.cfg.Heartbeat.Interval / 12)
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
func (a *Agent) worthHaste(now time.Time, h *detector.Judgement) bool {
	return h.Suspected && a.clock.at(now)-max(h.Since, h.SuspectedSince) < a.cfg.Detection.Silence*3/2
}

// overdue has the next look come when a host will have been silent for long enough to be
// suspected. While a report is late the stores are worth a look, for the last beat of a host
// that has died grows old from when it was seen.
func (a *Agent) overdue(in *detector.Input, p *pace) {
	now, suspectAfter := a.clock.at(time.Now()), a.cfg.Detection.SuspectAfter
	for i := range in.Hosts {
		h := &in.Hosts[i]
		silent := now - h.Report.At
		if h.ID == a.d.Host || !h.Report.Expected || !h.Report.Heard || silent > suspectAfter {
			continue
		}
		if silent > a.lateAfter() {
			p.readEvery(a.cfg.Heartbeat.Interval / 6)
		}
		p.next = min(p.next, max(suspectAfter-silent+time.Millisecond, judgeLeast))
	}
}

// kick makes the judge loop turn at once.
func (a *Agent) kick() {
	select {
	case a.kicked <- struct{}{}:
	default:
	}
}

// openDetector sets up the detector and its flight recorder.
func (a *Agent) openDetector() (err error) {
	if a.detector, err = detector.New(detectorcfg.Of(a.cfg)); err != nil {
		return fmt.Errorf("set up judgement: %w", err)
	}
	return a.openRecorder()
}

// evaluated gets a value after each new result. Only the reconcile loop may read it.
func (a *Agent) evaluated() <-chan struct{} { return a.judged }

// takeNews reports whether anything happened since the last call that the master should act on.
func (a *Agent) takeNews() bool { return a.stirred.Swap(false) }

// reliable reports whether this agent's loop runs on time and it reaches a majority of the hosts.
func (a *Agent) reliable() bool { return a.loop.ok() == haven.Yes && a.majority() == haven.Yes }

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
func (a *Agent) Verdict(host haven.HostID) haven.Verdict {
	if j, ok := a.latest().host(host); ok {
		return j.Verdict
	}
	return haven.VerdictUnknown
}

// masterSince says whether and since when this agent is master.
func (a *Agent) masterSince() (bool, time.Duration) {
	if m := a.leading(); m != nil {
		return true, a.clock.at(m.since)
	}
	return false, 0
}

// worthJudging are all hosts, but for an agent aside in a large cluster: it reads few beats and
// gets no reports. When it gets a vote, the silence of the others counts from then.
func (a *Agent) worthJudging(aside bool) []haven.HostID {
	if aside && a.large() && !a.isMaster() {
		return []haven.HostID{a.d.Host}
	}
	return a.hostIDs()
}

// observerView is what this agent can say for its own paths.
func (a *Agent) observerView(snaps []storagebeat.Snapshot) peer.ObserverView {
	o := peer.ObserverView{Majority: a.majority(), LoopOK: a.loop.ok()}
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
