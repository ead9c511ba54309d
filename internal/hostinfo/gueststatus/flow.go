package gueststatus

import (
	"slices"
	"time"
)

// gapClasses returns the values of Flow.Gap. They leave room for the rounding of a period of 30, 60 or 90 s to samples.
func gapClasses() [classCount]time.Duration {
	return [...]time.Duration{10 * time.Second, 35 * time.Second, 65 * time.Second, 100 * time.Second}
}

const classCount = 4

// The limits for learning a flow.
const (
	// steadySamples is how many samples with traffic make a flow. They must also span twice its gap.
	steadySamples = 4
	// slowLearning is the span that they need once the flow has fallen silent unexpectedly too often.
	slowLearning = 15 * time.Minute
	// shrinkAfter is how long the pauses must stay in a smaller class before the gap follows.
	shrinkAfter = 5 * time.Minute
	// minPatience is the patience of the busiest flows.
	minPatience = 30 * time.Second
)

// patience returns how long a flow with the given gap may be silent.
func patience(gap time.Duration) time.Duration { return max(minPatience, 3*gap) }

// MaxReachedAge returns how old the traffic behind an entry of Report.Reached can be.
func MaxReachedAge() time.Duration { return patience(gapClasses()[classCount-1]) + SampleInterval }

// flow follows the unicast IP of one family that reaches one interface. Its durations count only watched time.
type flow struct {
	// inUse is set while it belongs in the baseline. gap and senders.main are valid once it has been set.
	inUse   bool
	gap     time.Duration
	senders senders

	// heardAt is the time of the latest sample with traffic, or zero if there was none.
	heardAt time.Time
	// silence is the time since then, or since the watch began.
	silence time.Duration
	// runs has, for each gap class, the latest traffic without a longer pause.
	runs [classCount]run
	// overdue is set if it was in use, and the present silence is longer than its gap. surprises limits how often that
	// may happen before the flow is learned slowly.
	overdue   bool
	surprises allowance
	// sendersAbsentUntil is the length that the present silence had when most of its senders were last absent, or 0.
	// sendersGone is set if most of them were Gone at some time in it.
	sendersAbsentUntil time.Duration
	sendersGone        bool

	attempts attempts
}

// run is a series of samples with traffic.
type run struct {
	samples int
	span    time.Duration // from the first to the last
}

func (f *flow) heard() bool { return !f.heardAt.IsZero() }

func (f *flow) sendersWereAbsent() bool { return f.sendersAbsentUntil > 0 }

// heardLately reports whether traffic has arrived within the flow's patience, by the real time.
func (f *flow) heardLately(now time.Time) bool {
	limit := minPatience
	if f.inUse {
		limit = patience(f.gap)
	}
	return f.heard() && now.Sub(f.heardAt) < limit
}

// pass lets watched time go by.
func (f *flow) pass(elapsed time.Duration) {
	f.silence += elapsed
	f.surprises.pass(elapsed)
	f.senders.changes.pass(elapsed)
	f.attempts.pass(elapsed)
}

// adopt takes over a flow that the ledger has.
func (f *flow) adopt(known Flow) {
	f.inUse = true
	f.gap = known.Gap
	f.senders.main = known.Peers
}

// adoptSilent takes over a flow that had just stopped on an earlier host, or under an earlier run of the agent.
func (f *flow) adoptSilent(known Flow) {
	f.gap = known.Gap
	f.senders.main = known.Peers
	f.attempts.armed = true
}

// receive records a sample with traffic.
func (f *flow) receive(now time.Time, sender string) {
	if f.attempts.alarmed {
		f.forgetRuns()
	}
	f.checkOverdue()
	pauseKnown := f.runs[0].samples > 0
	if f.inUse && pauseKnown {
		f.gap = max(f.gap, classOf(f.silence))
	}
	if f.overdue {
		f.surprises.spend()
	}
	f.extendRuns()
	f.senders.add(sender)
	goesOn := f.attempts.armed && f.inUse && !f.attempts.alarmed
	steady := f.learn()
	f.attempts.restart(steady || goesOn)

	f.heardAt = now
	f.silence = 0
	f.overdue = false
	f.sendersAbsentUntil = 0
	f.sendersGone = false
}

func (f *flow) checkOverdue() {
	if f.inUse && f.silence > f.gap {
		f.overdue = true
	}
}

// forgetRuns keeps the present silence, which has a known cause, from counting as a usual pause.
func (f *flow) forgetRuns() { f.runs = [classCount]run{} }

func (f *flow) extendRuns() {
	for i, gap := range gapClasses() {
		r := &f.runs[i]
		if r.samples == 0 || f.silence > gap {
			*r = run{samples: 1}
			continue
		}
		r.samples++
		r.span += f.silence
	}
}

// classOf rounds a pause up to a gap class, or down to the largest.
func classOf(pause time.Duration) time.Duration {
	classes := gapClasses()
	i, _ := slices.BinarySearch(classes[:], pause)
	return classes[min(i, classCount-1)]
}

// learn puts a steady flow into the baseline, or shortens its gap. It reports whether the latest traffic is steady.
func (f *flow) learn() (steady bool) {
	trusted := f.surprises.hasSome()
	for i, gap := range gapClasses() {
		r := f.runs[i]
		switch {
		case r.samples < steadySamples, r.span < 2*gap:
			continue
		case !trusted && r.span < slowLearning:
			continue
		case !f.inUse:
			f.inUse = true
			f.gap = gap
			f.senders.choose()
		case trusted && r.span >= shrinkAfter:
			f.gap = min(f.gap, gap)
		}
		steady = true
	}
	if f.inUse {
		f.senders.review()
	}
	return steady
}

// quietSample is what is known about a sample in which a flow had no traffic.
type quietSample struct {
	// tried is set if the guest tried to reach somebody beyond the host.
	tried bool
	// keep is set if the flow must stay in the baseline, however long it is silent.
	keep bool
	// absentVMs is Input.AbsentSenders, and hostMACs is Interface.HostMACs.
	absentVMs map[string]Absence
	hostMACs  []string
}

func (q quietSample) isGone(mac string) bool {
	return q.absentVMs[mac] == Gone || slices.Contains(q.hostMACs, mac)
}

func (q quietSample) isAbsent(mac string) bool { return q.isGone(mac) || q.absentVMs[mac] == Returning }

// miss records a sample without traffic.
func (f *flow) miss(q quietSample) {
	f.checkOverdue()
	if f.senders.mostly(q.isAbsent) {
		f.sendersAbsentUntil = f.silence
	}
	if f.senders.mostly(q.isGone) {
		f.sendersGone = true
	}
	if f.sendersWereAbsent() {
		f.attempts.restart(false)
	} else {
		f.attempts.miss(q.tried, f.silence, patience(f.gap), f.inUse)
	}
	switch {
	case f.attempts.cutOff:
		f.inUse = true
	case f.silence >= patience(f.gap) && !q.keep && !f.attempts.suspicious():
		f.inUse = false
	}
}

// The size of an allowance, and the time in which it regains one use.
const (
	allowanceSize   = 4
	allowanceRefill = 6 * time.Hour
)

// allowance limits how often something may change a baseline, because each change is a commit. The zero value is full.
type allowance struct {
	// fullIn is the time until it is full again.
	fullIn time.Duration
}

func (a *allowance) pass(elapsed time.Duration) { a.fullIn = max(0, a.fullIn-elapsed) }

func (a *allowance) spend() { a.fullIn = min(a.fullIn+allowanceRefill, allowanceSize*allowanceRefill) }

func (a *allowance) hasSome() bool { return a.fullIn <= (allowanceSize-1)*allowanceRefill }
