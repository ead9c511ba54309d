package detect

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

func (lp *Loop) minRunInterval() time.Duration {
	return time.Duration(len(lp.d.Hosts.All())) * intervalPerHost
}

// canSkip reports whether this tick needs no evaluation.
func (lp *Loop) canSkip(now time.Time) bool {
	last := lp.Latest()
	if last == nil || (last.bystander && lp.d.Consensus.IsMaster()) {
		return false
	}
	if !last.bystander {
		return !lp.woken && now.Sub(last.At) < calmInterval && lp.canDeferEvaluation(now, last)
	}
	if now.Sub(lp.bystanderCheckedAt) < bystanderCheck {
		return true
	}
	lp.bystanderCheckedAt = now
	return lp.d.Heartbeats.Bystander() && now.Sub(last.At) < bystanderInterval
}

// canDeferEvaluation reports whether the next evaluation can wait. On the master, all hosts must be healthy and
// reporting on time; on other agents, the master must be answering on time.
func (lp *Loop) canDeferEvaluation(now time.Time, last *Result) bool {
	since := now.Add(-lp.lateAfter())
	if !lp.d.Consensus.IsMaster() {
		return lp.d.Evidence.LastAck().At.After(since)
	}
	return len(last.troubled) == 0 && len(last.Output.Holds) == 0 && len(lp.d.Evidence.Connected(since)) == len(lp.d.Hosts.All())
}

// lateAfter is how long after a report the next one is late.
func (lp *Loop) lateAfter() time.Duration {
	d := &lp.d.Config.Current().Detection
	return d.ReportInterval + (d.SuspectAfter-d.ReportInterval)/8
}

// loopSchedule is the schedule that follows an evaluation.
type loopSchedule struct {
	next              time.Duration // the delay until the next evaluation
	storeReadInterval time.Duration // between two reads of a store; 0 for the heartbeat interval
	hasWork           bool          // the master has work to do, even if no verdict changed
}

func (p *loopSchedule) readEvery(d time.Duration) {
	if p.storeReadInterval == 0 || d < p.storeReadInterval {
		p.storeReadInterval = d
	}
}

// scheduleAfter returns when to evaluate and to read the stores next. Both happen more often while a
// host's verdict may be about to change.
func (lp *Loop) scheduleAfter(j *Result, in *detector.Input) loopSchedule {
	p := loopSchedule{next: IdleInterval}
	if j.bystander {
		return p
	}
	lp.scheduleForLateReports(in, &p)
	for i := range j.Output.Hosts {
		h := &j.Output.Hosts[i]
		if in.Hosts[i].Proved || !lp.verdictNear(j.At, h) {
			continue
		}
		p.readEvery(lp.d.Config.Current().Heartbeat.Interval / 4)
		if !in.Self.Master {
			continue
		}
		off := lp.d.Power.Readings.ReportsOff(h.Host)
		if off && !h.PowerOff { // The proof waits for a read that shows no further heartbeat.
			p.readEvery(lp.d.Config.Current().Heartbeat.Interval / 12)
		}
		ripe := h.Verdict == haven.VerdictFailed || h.Verdict == haven.VerdictDead
		if off || ripe || h.Verdict == haven.VerdictSuspect {
			p.next = min(p.next, SuspectInterval)
		}
		p.hasWork = p.hasWork || ripe || h.PowerOff
	}
	return p
}

// verdictNear reports whether a suspected host's verdict may be about to change. It is false once
// the verdict has lasted longer than detection takes, as for a host that stays isolated.
func (lp *Loop) verdictNear(now time.Time, h *detector.HostResult) bool {
	return h.Suspected && lp.d.Clock.At(now)-max(h.Since, h.SuspectedSince) < lp.d.Config.Current().Detection.Silence*3/2
}

// scheduleForLateReports schedules the next run for when a silent host becomes a suspect. While a report is late it
// also reads the stores more often, because a dead host's last heartbeat ages from when it is first
// seen.
func (lp *Loop) scheduleForLateReports(in *detector.Input, p *loopSchedule) {
	now, suspectAfter := lp.d.Clock.At(time.Now()), lp.d.Config.Current().Detection.SuspectAfter
	for i := range in.Hosts {
		h := &in.Hosts[i]
		silent := now - h.Report.At
		if h.ID == lp.d.Host || !h.Report.Expected || !h.Report.Heard || silent > suspectAfter {
			continue
		}
		if silent > lp.lateAfter() {
			p.readEvery(lp.d.Config.Current().Heartbeat.Interval / 6)
		}
		p.next = min(p.next, max(suspectAfter-silent+time.Millisecond, minInterval))
	}
}
