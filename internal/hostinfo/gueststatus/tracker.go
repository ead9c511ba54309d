package gueststatus

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Activity is what a VM does, according to libvirt.
type Activity int

// The activities of a VM.
const (
	Runs     Activity = iota
	Migrates          // it is leaving this host, and may be stopped at any moment
	Paused            // it does not execute, as before it has arrived, or is shutting down
)

// Input is what a host knows about one active VM after a sample.
type Input struct {
	Activity Activity
	// Sample is zero if the observer has returned none.
	Sample Sample
	// RebootAsked is set if an operator has asked the guest to reboot since the previous sample.
	RebootAsked bool
	// Record is the master's latest one. NoMaster is set if the master has not answered this time. The host's network
	// may then be down as a whole, so silence proves nothing about one guest.
	Record   Record
	NoMaster bool
	// AbsentSenders has the MAC addresses of VMs from which nothing can be expected from beyond the host.
	AbsentSenders map[string]Absence
}

const (
	// settleTime is how long a guest without steady traffic is watched before it gets a baseline. That saves commits
	// while it boots.
	settleTime = 30 * time.Second
	// answersWithin is how long a guest that gets traffic may send nothing, and still work. Even a pure receiver
	// answers ARP more often.
	answersWithin = 5 * time.Minute
)

// Tracker draws the conclusions from the samples of one VM, for as long as that is active on this host.
//
// It measures time by counting samples, and leaves out those in which the guest could not receive, its frames were not
// watched, or the agent had stalled. Such time neither raises an alarm nor takes a flow out of the baseline.
type Tracker struct {
	vm haven.VMID
	// foundRunning is set if the guest may have run for any time before the first sample. A reset clears it.
	foundRunning bool

	// These describe the previous step.
	steppedAt time.Time
	activity  Activity
	noMaster  bool

	hang streak
	loop resetLoop
	// nics is sorted by MAC. It is valid once listed is set. unlisted counts the latest samples without a list.
	nics     []*nic
	listed   bool
	unlisted int
	// watched is the total time in which the guest could receive and was watched.
	watched time.Duration
	// sentAt is the time of the latest sample in which the guest sent a frame, or zero.
	sentAt time.Time
	boot   boot

	// epoch is the latest epoch of a Record that was not 0, and verification belongs to it.
	epoch        haven.Epoch
	verification verification
}

// NewTracker returns the tracker for a VM. foundRunning is false if the VM has started or arrived just now.
func NewTracker(vm haven.VMID, foundRunning bool) *Tracker {
	return &Tracker{vm: vm, foundRunning: foundRunning, boot: boot{missedFrames: foundRunning}}
}

// Step takes one sample, and returns the report. It must be called every SampleInterval. It never modifies an earlier
// report.
func (t *Tracker) Step(now time.Time, in Input) Report {
	t.followEpoch(in.Record)
	if in.Record.Exempt {
		return t.exempt(in.Record)
	}
	t.observe(now, in)
	status := unknown("it is paused, or is starting or stopping")
	if in.Activity != Paused {
		fault := t.fault()
		failedMove := t.verify(in.Record, fault)
		status = cmp.Or(fault, failedMove, t.trafficStatus(now, in.Record))
	}
	report := t.report(in.Record, status)
	report.Reached = t.reached(now)
	report.Booted = in.Record.Move == Restarted && t.hasBooted()
	report.Baseline = t.baseline(in.Record)
	return report
}

// hasBooted returns Report.Booted. A guest that was found running may have sent its first frame at any earlier time.
func (t *Tracker) hasBooted() bool {
	return slices.ContainsFunc(t.nics, (*nic).hadTimeToBoot) || (t.foundRunning && t.boot.hasSent)
}

// followEpoch begins again if the VM has been restarted on this host between two samples.
func (t *Tracker) followEpoch(r Record) {
	if r.Epoch == 0 || r.Epoch == t.epoch {
		return
	}
	if t.epoch != 0 && r.Move != "" {
		// Without a master, the news comes late, and the guest's first frames are among what is forgotten.
		*t = Tracker{vm: t.vm, boot: boot{missedFrames: t.noMaster}}
	}
	t.epoch = r.Epoch
	t.verification = verification{}
}

// exempt forgets the guest, and returns the report for a VM that is not sampled.
func (t *Tracker) exempt(r Record) Report {
	const why = "its network_lost policy is ignore"
	epoch := t.epoch
	*t = *NewTracker(t.vm, true)
	t.epoch = epoch
	t.verification.outcome = Outcome{Result: ResultCannotTell, Detail: why}
	return t.report(r, unknown(why))
}

func (t *Tracker) report(r Record, status Status) Report {
	outcome := t.outcome(r)
	return Report{
		VM: t.vm, Epoch: r.Epoch, Status: status,
		Result: outcome.Result, ResultDetail: outcome.Detail, ResultPath: outcome.Path,
	}
}

// observe records a sample.
func (t *Tracker) observe(now time.Time, in Input) {
	sinceStep := now.Sub(t.steppedAt)
	onTime := sinceStep >= SampleInterval/2 && sinceStep <= 2*SampleInterval
	ranThroughout := onTime && t.activity == Runs && in.Activity == Runs
	justBegan := t.steppedAt.IsZero() || t.activity == Paused
	t.steppedAt = now
	t.activity = in.Activity
	t.noMaster = in.NoMaster

	var elapsed time.Duration
	if ranThroughout {
		elapsed = SampleInterval
	}
	t.hang.add(in.Sample.QEMUAnswers, ranThroughout)
	if in.RebootAsked {
		t.loop.excused = rebootWithin
	}
	t.loop.add(in.Sample.Resets, elapsed)
	t.listNICs(in.Sample)
	if in.Sample.Resets > 0 {
		t.reboot()
	}
	if slices.ContainsFunc(in.Sample.Interfaces, func(seen Interface) bool { return seen.SentEarlier }) {
		t.boot.missedFrames = true
	}
	if in.Activity == Paused {
		return
	}
	allWatched := t.listed
	for _, n := range t.nics {
		n.observe(n.in(in.Sample), ranThroughout)
		allWatched = allWatched && n.unwatched == 0
	}
	if !allWatched && !justBegan {
		t.boot.missedFrames = true
	}
	if in.NoMaster || in.Sample.QEMUAnswers == haven.No || t.loop.loops() {
		elapsed = 0
	}
	t.addTraffic(now, elapsed, in)
}

// listNICs follows the interfaces that a sample lists.
func (t *Tracker) listNICs(s Sample) {
	if !s.InterfacesKnown {
		if t.activity != Paused {
			t.unlisted++
		}
		return
	}
	t.listed = true
	t.unlisted = 0
	t.nics = slices.DeleteFunc(t.nics, func(n *nic) bool { return !slices.ContainsFunc(s.Interfaces, n.is) })
	for _, seen := range s.Interfaces {
		if !slices.ContainsFunc(t.nics, func(n *nic) bool { return n.is(seen) }) {
			t.nics = append(t.nics, &nic{mac: seen.MAC, network: seen.Network})
		}
	}
	slices.SortStableFunc(t.nics, func(a, b *nic) int { return cmp.Compare(a.mac, b.mac) })
}

func (t *Tracker) reboot() {
	t.foundRunning = false
	t.boot = boot{afterReset: true}
	for _, n := range t.nics {
		n.reboot()
	}
}

// addTraffic records the frames of a sample. elapsed is 0 if their absence proves nothing.
func (t *Tracker) addTraffic(now time.Time, elapsed time.Duration, in Input) {
	verifying := t.isVerifying(in.Record)
	// A guest's DHCP exchange may end the verification of its restart long before its services are back.
	booting := in.Record.Move == Restarted && !t.foundRunning && !t.boot.afterReset
	var anyWatched time.Duration
	sent := false
	for _, n := range t.nics {
		n.adopt(in.Record.Baseline, verifying, t.foundRunning && !verifying)
		seen := n.in(in.Sample)
		if !seen.Watched {
			continue
		}
		watched := elapsed
		if seen.Attached == haven.No {
			watched = 0
		}
		silenceHasCause := in.Record.NetworkDown || (booting && !n.hadTimeToBoot())
		if silenceHasCause {
			n.excuseSilence()
		}
		quiet := quietSample{keep: verifying || silenceHasCause, absentVMs: in.AbsentSenders, hostMACs: seen.HostMACs}
		n.addTraffic(now, watched, seen.Traffic, quiet)
		if t.boot.hasSent {
			n.sinceFirstFrame += watched
		}
		anyWatched = max(anyWatched, watched)
		sent = sent || seen.Traffic.Sent
	}
	t.watched += anyWatched
	t.boot.watched += anyWatched
	if sent {
		t.sentAt = now
	}
	if sent && in.Sample.Resets == 0 { // Otherwise the frames may be from before the reset.
		t.boot.hasSent = true
	}
}

// fault returns the status for a fault that the samples show directly, or the zero value.
func (t *Tracker) fault() Status {
	switch {
	case t.hang.faults >= hangSamples:
		return fails(QEMUHangs, "its QEMU process does not answer")
	case t.isUnobserved():
		return Status{}
	case t.loop.loops():
		return fails(Resets, "it keeps resetting")
	}
	for _, n := range t.nics {
		if n.isDetached() {
			return n.detachedStatus()
		}
	}
	return Status{}
}

// isUnobserved reports whether the latest samples were missing or incomplete.
func (t *Tracker) isUnobserved() bool { return !t.listed || t.unlisted >= staleSamples }

// trafficStatus returns the status of a guest without a fault or a failed verification.
func (t *Tracker) trafficStatus(now time.Time, r Record) Status {
	switch {
	case t.isUnobserved():
		return unknown(whyUnobserved)
	case len(t.nics) == 0:
		return unknown("it has no network interface whose link is up")
	case !slices.ContainsFunc(t.nics, (*nic).isWatched):
		return unknown(whyUnobservable)
	}
	for _, n := range t.nics {
		for path, f := range n.paths {
			if f.attempts.cutOff && n.isWatched() {
				const format = "its %s traffic on %s has stopped, and it keeps trying without an answer"
				return cutOff(path, fmt.Sprintf(format, path.Family, path.Network))
			}
		}
	}
	switch {
	case t.isVerifying(r):
		return unknown("Haven is waiting for its traffic after its " + string(r.Move))
	case len(t.reached(now)) == 0:
		return unknown("no traffic reaches it from beyond its host")
	case now.Sub(t.sentAt) >= answersWithin:
		return unknown("traffic reaches it, but it sends nothing")
	}
	return Status{State: Working}
}

// Clauses for a guest that its host cannot see.
const (
	whyUnobserved   = "its host has no recent observation of it"
	whyUnobservable = "its host cannot see the frames of its interfaces"
)

// reached returns Report.Reached.
func (t *Tracker) reached(now time.Time) (paths []Path) {
	for _, n := range t.nics {
		for path, f := range n.paths {
			if f.heardLately(now) {
				paths = append(paths, path)
			}
		}
	}
	return sortedPaths(paths)
}

// baseline returns Report.Baseline.
func (t *Tracker) baseline(r Record) *Baseline {
	switch {
	case r.Epoch == 0:
		return nil
	case t.isVerifying(r):
		return new(r.Baseline)
	case t.activity == Paused: // The interfaces have not taken over the ledger's flows.
		return nil
	}
	b := &Baseline{Sends: r.Baseline.Sends || !t.sentAt.IsZero()}
	for _, n := range t.nics {
		b.MACs = append(b.MACs, n.mac)
		for path, f := range n.paths {
			known := Flow{Path: path, MAC: n.mac, Gap: f.gap, Peers: f.senders.main}
			switch {
			case f.inUse:
				b.Flows = append(b.Flows, known)
			case f.attempts.undecided():
				b.Silent = append(b.Silent, known)
			}
			if f.attempts.isOneWay() {
				b.OneWay = append(b.OneWay, path)
			}
		}
	}
	if t.watched < settleTime && !b.InUse() {
		return nil
	}
	b.MACs = slices.Compact(b.MACs)
	b.OneWay = sortedPaths(b.OneWay)
	return b
}

// Senders returns the MAC addresses for which the next Input should say whether they are absent.
func (t *Tracker) Senders() (macs []string) {
	for _, n := range t.nics {
		for _, f := range n.paths {
			macs = append(macs, f.senders.main...)
		}
	}
	return macs
}

// sortedPaths sorts a list in place, and removes its duplicates.
func sortedPaths(paths []Path) []Path {
	slices.SortFunc(paths, func(a, b Path) int {
		return cmp.Or(cmp.Compare(a.Network.String(), b.Network.String()), cmp.Compare(a.Family, b.Family))
	})
	return slices.Compact(paths)
}
