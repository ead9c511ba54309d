package gueststatus

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/plain"
)

const (
	// bootAllowance is added to a flow's patience after the first frame of a boot, which may be the firmware's. For the
	// busiest flows, that leaves 20 s of two minutes in which to begin a migration.
	bootAllowance = 70 * time.Second
	// BootTime is how long after its first frame a guest should have its busiest traffic again.
	BootTime = bootAllowance + minPatience
	// firstFrameWithin is how long a guest that boots may send nothing.
	firstFrameWithin = 10 * time.Minute
	// senderReturnWait is how long a verification waits for senders that are Returning.
	senderReturnWait = 10 * time.Minute
	// answerWait is how long a verification waits for a frame from a migrated guest that traffic reaches.
	answerWait = 2 * time.Minute
	// blindSamples is how long a verification waits for frames that the host cannot see.
	blindSamples = int(2 * time.Minute / SampleInterval)
)

// boot is what the host has seen since the guest's last reset, or since the watch began.
type boot struct {
	afterReset bool
	hasSent    bool
	// missedFrames is set if the guest may have sent while nobody watched.
	missedFrames bool
	watched      time.Duration
}

// verification is the host's side of the verification in one epoch.
type verification struct {
	// outcome is zero until this host has one. It never becomes zero again.
	outcome Outcome
	// wasStuck is set if the guest has sent nothing for firstFrameWithin. Its clients may have given up by then, so it
	// is never taken to be cut off.
	wasStuck bool
}

// outcome returns the present outcome of the verification, if the epoch has one.
func (t *Tracker) outcome(r Record) Outcome {
	if r.Move == "" || r.Outcome.Result.isFinal() {
		return r.Outcome
	}
	return cmp.Or(t.verification.outcome, r.Outcome)
}

// isVerifying reports whether the epoch has a verification without a final result.
func (t *Tracker) isVerifying(r Record) bool { return r.Move != "" && !t.outcome(r).Result.isFinal() }

// verify advances the verification, if there is one. fault is the result of Tracker.fault. It returns the status for a
// guest that is cut off or stuck, and otherwise the zero value.
func (t *Tracker) verify(r Record, fault Status) Status {
	if !t.isVerifying(r) {
		return Status{}
	}
	v := &t.verification
	if v.outcome.Result == "" && r.Outcome.Result == ResultFails { // An earlier run of the agent has found that.
		v.wasStuck = true
	}
	previous := t.outcome(r)
	switch {
	case t.staysCutOff(previous):
		return t.cutOffStatus(previous)
	case fault.Reason == Detached && !v.wasStuck:
		v.outcome = Outcome{Result: ResultCutOff, Detail: fault.Detail, Path: fault.Path}
	case fault.State == NotWorking:
		v.outcome = Outcome{Result: ResultFails, Detail: fault.Detail}
	case t.unlisted >= blindSamples:
		v.outcome = cannotTell(whyUnobserved)
	case t.isUnobserved(), slices.ContainsFunc(t.nics, (*nic).mayBeDetached):
	case previous == frozenOutcome() && t.sentAt.IsZero():
		return t.frozenStatus()
	case t.awaitsFirstFrame(r):
		return t.awaitFirstFrame(r)
	default:
		outcome := t.compareFlows(r)
		v.outcome = cmp.Or(outcome, v.outcome)
		if outcome == frozenOutcome() {
			return t.frozenStatus()
		}
		// After an alarm, the traffic may be only an operator's ping.
		if outcome.Result == ResultWorks && previous.Result == "" {
			for _, n := range t.nics {
				n.arm()
			}
		}
		return t.cutOffStatus(outcome)
	}
	return Status{}
}

func cannotTell(why string) Outcome { return Outcome{Result: ResultCannotTell, Detail: why} }

// frozenOutcome is that of a migrated guest whose clients have got no answer, and have given up.
func frozenOutcome() Outcome {
	const detail = "it has answered none of its traffic since its migration, and may be frozen"
	return Outcome{Result: ResultFails, Detail: detail}
}

// frozenStatus returns the status for frozenOutcome, or the zero value while the host cannot see the guest's frames.
func (t *Tracker) frozenStatus() Status {
	if !slices.ContainsFunc(t.nics, (*nic).isWatched) {
		return Status{}
	}
	return fails(SendsNone, frozenOutcome().Detail)
}

// staysCutOff reports whether an outcome says that a path is cut off, and nothing has arrived on it since the move.
// The outcome for a detached interface is not kept in this way, because the samples show when that fault ends.
func (t *Tracker) staysCutOff(o Outcome) bool {
	if o.Result != ResultCutOff || o.Path.Family == "" {
		return false
	}
	hasPath := !t.listed
	for _, n := range t.nics {
		for path, f := range n.paths {
			if path == o.Path && f.heard() {
				return false
			}
			hasPath = hasPath || path == o.Path
		}
	}
	return hasPath
}

// cutOffStatus returns the status for an outcome that is ResultCutOff, while the host can see whether that still
// holds. Otherwise it returns the zero value.
func (t *Tracker) cutOffStatus(o Outcome) Status {
	watched := slices.ContainsFunc(t.nics, func(n *nic) bool { return n.network == o.Path.Network && n.isWatched() })
	if o.Result != ResultCutOff || !watched {
		return Status{}
	}
	return cutOff(o.Path, o.Detail)
}

// boots reports whether the guest is booting on this host, and is known to send when it has booted.
func (t *Tracker) boots(r Record) bool {
	return r.Baseline.Sends && (r.Move == Restarted || t.boot.afterReset)
}

// awaitsFirstFrame reports whether nothing can be said before the guest sends. Frames may reach a guest that is stuck
// in its firmware, because its clients still know its address.
func (t *Tracker) awaitsFirstFrame(r Record) bool {
	canSee := slices.ContainsFunc(t.nics, func(n *nic) bool { return !n.isUnobservable() })
	return t.boots(r) && !t.boot.hasSent && canSee
}

// awaitFirstFrame is verify for a guest that has sent nothing in its present boot.
func (t *Tracker) awaitFirstFrame(r Record) Status {
	v := &t.verification
	neverSent := r.Move == Restarted && t.sentAt.IsZero()
	knownStuck := v.wasStuck && neverSent
	// A quiet guest sends only while it boots, so its silence means nothing unless the whole boot was watched.
	mayHaveBooted := t.boot.missedFrames && !r.Baseline.InUse()
	switch {
	case !knownStuck && t.boot.watched < firstFrameWithin:
	case knownStuck, neverSent && !mayHaveBooted:
		const detail = "it has sent nothing since its restart, and may be waiting in its firmware or boot loader"
		v.wasStuck = true
		v.outcome = Outcome{Result: ResultFails, Detail: detail}
		if slices.ContainsFunc(t.nics, (*nic).isWatched) {
			return fails(SendsNone, detail)
		}
	default:
		v.outcome = cannotTell("it has sent nothing for " + plain.Duration(firstFrameWithin))
	}
	return Status{}
}

// flowState is what has become of one flow of the baseline since the move. A higher one decides the verification.
type flowState int

const (
	noFlow         flowState = iota
	excused                  // its senders are absent
	excusedWaiting           // likewise, but other traffic may still show that the path works
	arrived
	unanswered // it arrives, and the guest sends nothing
	unobservable
	awaited
	abandoned // it has arrived, the guest has sent nothing, and it has stopped
	missing
)

// compareFlows compares the guest's traffic with its baseline. It returns the zero value while that is open.
func (t *Tracker) compareFlows(r Record) Outcome {
	worst := noFlow
	var worstPath Path
	for _, n := range t.nics {
		for path, f := range n.paths {
			state := t.stateOf(n, f, r)
			if state > worst {
				worst = state
				worstPath = path
			}
		}
	}
	switch worst {
	case missing:
		if t.verification.wasStuck {
			return cannotTell("it was slow to boot, and its traffic has not returned")
		}
		const format = "the %s traffic that it used to get on %s has not returned since its %s"
		detail := fmt.Sprintf(format, worstPath.Family, worstPath.Network, r.Move)
		return Outcome{Result: ResultCutOff, Detail: detail, Path: worstPath}
	case abandoned:
		return frozenOutcome()
	case awaited, excusedWaiting:
		return Outcome{}
	case unobservable:
		return cannotTell(whyUnobservable)
	case unanswered:
		return cannotTell("traffic reaches it, but it has sent nothing since its migration")
	case arrived:
		return Outcome{Result: ResultWorks, Detail: "its traffic reaches it as before"}
	case excused:
		return cannotTell("its traffic came from its new host, or from VMs that are now there or do not work")
	case noFlow:
	}
	if r.Baseline.InUse() {
		return cannotTell("the interfaces that got its traffic are gone, or their links are down")
	}
	return cannotTell("it had no steady traffic from beyond its host")
}

func (t *Tracker) stateOf(n *nic, f *flow, r Record) flowState {
	waited, limit := f.silence, patience(f.gap)
	if t.boots(r) {
		waited = n.sinceFirstFrame
		limit += bootAllowance
	}
	switch {
	case !f.inUse:
		return noFlow
	case f.heard() && r.Baseline.Sends && t.sentAt.IsZero():
		return t.stateWithoutAnswer(n, f)
	case f.heard():
		return arrived
	case n.isUnobservable():
		return unobservable
	case f.sendersGone && waited < minPatience:
		return excusedWaiting
	case f.sendersGone, f.sendersAbsentUntil > senderReturnWait:
		return excused
	case waited < limit, f.silence-f.sendersAbsentUntil < patience(f.gap):
		return awaited
	}
	return missing
}

// stateWithoutAnswer is stateOf for a flow that has reached a guest which has sent nothing on this host. Frames reach
// a frozen guest too, until its clients ask for its address again. A pure receiver answers that, and keeps its traffic.
func (t *Tracker) stateWithoutAnswer(n *nic, f *flow) flowState {
	switch {
	case n.isUnobservable():
		return unobservable
	case f.silence >= patience(f.gap) && !f.sendersWereAbsent():
		return abandoned
	case t.watched < answerWait:
		return awaited
	}
	return unanswered
}
