package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// Scene holds the cluster's state at the moment of the simulated failure, and the durations to assume.
type Scene struct {
	Host haven.HostID // the host that fails
	Self haven.HostID // the master
	Term haven.Term
	// At is the moment of the failure on the detector's clock, and Now the same moment on the wall clock.
	At  time.Duration
	Now time.Time

	Detector      detector.Config
	DetectorState detector.Snapshot // the detector's state
	Evidence      detector.Input    // the detector's last input
	Recovery      recovery.Config
	View          recovery.Input // the last input of recovery
	// Ledger is an encoded snapshot of the ledger.
	Ledger []byte
	// ClusterHolds and HostView convert the output of the detector to the input of recovery.
	ClusterHolds func(now time.Time, out detector.Output) []haven.Hold
	HostView     func(now time.Time, j detector.HostResult) recovery.HostView

	Neighbours []Neighbour // in the order in which they are asked
	Devices    []Device
	Storage    []Device // the devices of fencing.storage
	// ProbeTimeout is how long a probe of a silent host takes, and ProbeAfterOff the same once a BMC has reported off.
	// GossipDead is how long gossip takes to declare a host dead.
	ProbeTimeout, ProbeAfterOff, GossipDead time.Duration
	// Fence is the duration of a confirmed power-off, Start that of a VM start, and RequestTime that of a request to another
	// host.
	Fence, Start, RequestTime time.Duration
	// DeadDeviceWait is how long a proof waits for a device that does not answer, which might contradict it.
	DeadDeviceWait time.Duration
	// WatchdogDeadline is when the host's armed watchdog must have fired; 0: none is armed.
	WatchdogDeadline time.Duration
	// LeaseDeadline is when the host's storage lease may be revoked; 0: it holds none.
	LeaseDeadline time.Duration
	// DisksIdle is when its disks count as idle; 0 if their activity cannot be seen.
	DisksIdle time.Duration
	// Election is how long there is no master; see HandOver.
	Election time.Duration
	// Locks are those that the host leaves behind.
	Locks []Lock
	// CheckDisks returns which disks a host can read, and how long the check took. It may contact the real host.
	CheckDisks func(ctx context.Context, host haven.HostID, disks []string) ([]haven.Tri, time.Duration, error)
}

// Neighbour is a host that probes the failed host for the master.
type Neighbour struct {
	Host haven.HostID
	Took time.Duration // round-trip time, excluding the probe itself
}

// Device is a fence device of the host.
type Device struct {
	Device  string
	Level   int  // all devices of one level are needed for a proof
	BMC     bool // it loses mains power together with the host
	Answers bool
	Took    time.Duration
	Trusted bool
	Why     string
	GUID    haven.Tri // whether its GUID matches the ledger's
}

// provable reports whether some fencing level could confirm a power-off: all its devices answer and are trusted.
func (s *Scene) provable() bool {
	return slices.ContainsFunc(s.Devices, func(b Device) bool {
		return !slices.ContainsFunc(s.Devices, func(o Device) bool { return o.Level == b.Level && (!o.Answers || !o.Trusted) })
	})
}

// lastDeadline returns until when the host's watchdog or its storage lease may give a proof.
func (s *Scene) lastDeadline() time.Duration {
	if s.LeaseDeadline == 0 {
		return s.WatchdogDeadline
	}
	return max(s.WatchdogDeadline, s.LeaseDeadline+recovery.EndSessionsTakes)
}

// Result is the outcome of a drill.
type Result struct {
	Steps []Step
	// Held describes what still blocks the recovery at the end. It is empty if the recovery completed.
	Held []string
	// Hold is what blocks the incident, or prevents one from being opened.
	Hold haven.Hold
	// Proof is the kind of proof that frees the VMs, if any, and Proved its time after the failure.
	Proof  haven.ProofKind
	Proved time.Duration
	// HostOff is set if the host ends up confirmed off, and not merely cut off from its storage.
	HostOff bool
	VMs     []VM
	// Took is the time from the failure until the last restarted VM runs or, if none is restarted, until the last
	// progress.
	Took time.Duration
}

// Step is one entry of the incident's timeline.
type Step struct {
	After time.Duration // since the failure
	Took  time.Duration // since the step before
	What  string
}

// VM is the outcome for one VM of the failed host.
type VM struct {
	ID        haven.VMID
	Name      string
	To        haven.HostID // empty if the VM was not restarted
	RunsAfter time.Duration
	Hold      haven.Hold
}

// Limits of a simulation, in simulated time.
const (
	stepInterval = 100 * time.Millisecond
	maxDuration  = 3 * time.Minute
	// idleLimit ends a simulation in which nothing has changed for that long. It exceeds the retry delays of fencing and
	// starts that are worth waiting for.
	idleLimit = 45 * time.Second
	// maxStartOrderWait is how much longer a simulation may run because VMs wait for each other.
	maxStartOrderWait = 10 * time.Minute
)

// simulation is the state of one running drill.
type simulation struct {
	s        Scene
	cause    recovery.Cause
	detector *detector.Machine
	rec      *recovery.Machine
	ledger   *ledger.Store
	index    uint64
	silence  silence
	due      []event
	done     []recovery.Done
	released []ledger.Command                   // the results of lock releases that the ledger does not have yet
	hosts    map[haven.HostID]recovery.HostView // the surviving hosts
	runs     map[haven.VMID]time.Duration
	sent     map[haven.OrderID]bool
	proved   time.Duration // when the host was confirmed off; 0 until then
	refused  time.Duration // when the recovery last heard of a start that met a lock
	changed  time.Duration // when the ledger last accepted a command
	wake     time.Duration // when the recovery's next step is due
	last     detectorResult
	lastHold haven.Hold // what last kept the detector or the recovery from acting

	failingWaits   []recovery.FailingWait
	startOrderWait time.Duration // how long VMs have waited for each other
}

type event struct {
	at time.Duration // since the failure
	do func()
}

// Simulate simulates the failure. It returns an error and no result if ctx ends first.
func Simulate(ctx context.Context, s Scene, cause recovery.Cause) (Result, error) {
	s.Devices = slices.Clone(s.Devices)
	for i, b := range s.Devices {
		s.Devices[i].Answers = b.Answers && (!b.BMC || cause != recovery.MainsLost)
	}
	p := &simulation{s: s, cause: cause, rec: recovery.New(s.Recovery), ledger: ledger.NewStore(), silence: silence{s: s, cause: cause}, hosts: map[haven.HostID]recovery.HostView{}, runs: map[haven.VMID]time.Duration{}}
	p.sent = map[haven.OrderID]bool{}
	var err error
	p.detector, err = detector.Restore(s.Detector, s.DetectorState)
	if err != nil {
		return Result{}, fmt.Errorf("copy the detector: %w", err)
	}
	if err := p.ledger.Restore(s.Ledger); err != nil {
		return Result{}, err
	}
	p.ledger.View(func(st *ledger.State, at ledger.Position) {
		p.index = at.Index
		p.failingWaits = recovery.FindFailingWaits(st, s.View.Hosts)
	})
	for id, v := range s.View.Hosts {
		if id != s.Host {
			p.hosts[id] = v
		}
	}
	limit := maxDuration + s.lastDeadline() + s.Recovery.DumpWait + s.longestLock()
	for after := stepInterval; after <= limit+p.startOrderWait; after += stepInterval {
		if err := ctx.Err(); err != nil {
			return Result{}, fmt.Errorf("simulate the failure of %s: %w", s.Host, err)
		}
		if err := p.step(ctx, after); err != nil {
			return Result{}, err
		}
		if p.startOrderWait < maxStartOrderWait && p.waitsForStartOrder() {
			p.startOrderWait += stepInterval
			continue
		}
		if p.over(after) {
			break
		}
	}
	return p.result(), nil
}

// waitsForStartOrder reports whether a VM of the failed host waits for another VM. Every such wait ends.
func (p *simulation) waitsForStartOrder() (waits bool) {
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := p.incident(s)
		waits = in != nil && slices.ContainsFunc(in.VMs, func(id haven.VMID) bool {
			return s.VMs[id] != nil && s.VMs[id].Hold.Reason == haven.HoldStartAfter
		})
	})
	return waits
}

// step runs the events that are due, then the detector, and then the recovery if its input has changed or its
// timer is due.
func (p *simulation) step(ctx context.Context, after time.Duration) error {
	now := p.s.Now.Add(after)
	news := after >= p.wake
	for len(p.due) > 0 && p.due[0].at <= after {
		e := p.due[0]
		p.due, news = p.due[1:], true
		e.do()
	}
	if _, err := p.commit(p.released); err != nil {
		return err
	}
	p.released = nil
	out := p.detector.Step(p.s.At+after, p.silence.at(after))
	if after < p.s.Election {
		return nil // Only a master decides.
	}
	in := recovery.Input{Now: now, Self: p.s.Self, Term: p.s.Term, SafetyLimits: p.s.ClusterHolds(now, out), Hosts: maps.Clone(p.hosts), Done: p.done, Networks: p.s.View.Networks}
	for i := range out.Hosts {
		j := &out.Hosts[i]
		if j.Host != p.s.Host {
			// A master that fails its self-check no longer blames a survivor for its storage, and gives it VMs again.
			if v := p.hosts[j.Host]; v.Verdict == haven.VerdictStorageLost && j.Verdict == haven.VerdictUnknown {
				v.Verdict = j.Verdict
				p.hosts[j.Host] = v
				in.Hosts[j.Host] = v
				news = true
			}
			continue
		}
		p.silence.answer(p.s.At+after, j)
		is := detectorResult{j.Verdict, j.Hold.Reason, j.MayFence(), j.PowerOff, after >= p.s.LeaseDeadline}
		news, p.last = news || is != p.last, is
		last, v := p.s.View.Hosts[j.Host], p.s.HostView(now, *j)
		p.countDown(after, now, &v, last.Boot)
		p.countDownLease(after, &v)
		v.Boot = last.Boot
		v.RawInventory = last.RawInventory
		v.Load = last.Load
		v.Capabilities = last.Capabilities
		v.Observed.Heartbeats = last.Observed.Heartbeats
		in.Hosts[j.Host] = v
		p.lastHold = cmp.Or(append([]haven.Hold{v.Hold}, in.SafetyLimits...)...)
	}
	if !news {
		return nil
	}
	p.done = nil
	return p.decide(ctx, after, in)
}

// countDown adds the state of the host's watchdog to its view.
func (p *simulation) countDown(after time.Duration, now time.Time, v *recovery.HostView, boot haven.BootID) {
	switch {
	case p.s.WatchdogDeadline == 0:
	case after < p.s.WatchdogDeadline:
		v.Watchdog = "waiting for its watchdog" // constant, so that the hold is not refreshed
	default:
		v.Watchdog = "its watchdog has reset it"
		v.WatchdogProof = &haven.Proof{Kind: haven.ProofWatchdog, Host: p.s.Host, Boot: boot, By: string(p.s.Self), At: now, Detail: v.Watchdog}
	}
}

// decide steps the recovery until it makes no more progress at this instant.
func (p *simulation) decide(ctx context.Context, after time.Duration, in recovery.Input) error {
	for range 20 {
		var out recovery.Output
		p.ledger.View(func(s *ledger.State, _ ledger.Position) {
			recovery.AssumeReady(s, in.Hosts, p.failingWaits)
			out = p.rec.Step(s, in)
		})
		in.Done = nil
		p.wake = after + out.Wake
		taken, err := p.commit(out.Commands)
		if err != nil {
			return err
		}
		p.noteProof(after)
		for _, c := range out.Commands {
			if revoked, ok := c.(ledger.RevokeLease); ok {
				p.endSessions(after, revoked)
			}
		}
		for _, act := range out.Actions {
			p.act(ctx, after, act)
		}
		if !taken {
			return nil
		}
		p.changed = after
		if out.Wake >= stepInterval && !slices.ContainsFunc(out.Commands, needsAnotherStep) {
			return nil
		}
	}
	return nil
}

// needsAnotherStep reports whether a command does more than record history. A step examines every VM of the cluster, so
// history alone does not trigger another.
func needsAnotherStep(c ledger.Command) bool {
	switch c.(type) {
	case ledger.RecordDecisions, ledger.NoteIncident, ledger.RecordBaseline, ledger.RecordGuest:
		return false
	}
	return true
}

// noteProof records when the incident got its proof.
func (p *simulation) noteProof(after time.Duration) {
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := p.incident(s)
		simulated := in != nil && in.OpenedAt.After(p.s.Now)
		if p.proved == 0 && simulated && in.Proof != nil {
			p.proved = after
			if in.Proof.Kind == haven.ProofLease { // The end of the host's NFS sessions is a part of that proof.
				p.s.Locks = nil
			}
		}
	})
}

// detectorResult holds the parts of the detector's result on which the recovery acts.
type detectorResult struct {
	verdict      haven.Verdict
	hold         string
	fence        bool
	off          bool
	leaseExpired bool
}

// commit applies commands to the copy of the ledger, and reports whether any was accepted.
func (p *simulation) commit(cmds []ledger.Command) (taken bool, err error) {
	for _, c := range cmds {
		data, err := ledger.Encode(c)
		if err != nil {
			return taken, err
		}
		p.index++
		switch applied := p.ledger.Apply(p.index, p.s.Term.Term, data).(type) {
		case error:
			return taken, applied
		case []error:
			taken = taken || errors.Join(applied...) == nil
		}
	}
	return taken, nil
}

func (p *simulation) schedule(at time.Duration, do func()) {
	p.due = append(p.due, event{at, do})
	slices.SortStableFunc(p.due, func(a, b event) int { return int(a.at - b.at) })
}

// scheduleResult schedules the result of an action that begins at after and lasts for takes.
func (p *simulation) scheduleResult(after, takes time.Duration, d recovery.Done) {
	d.Begun = p.s.Now.Add(after)
	p.schedule(after+takes, func() { p.done = append(p.done, d) })
}

var errNotDone = errors.New("not simulated in a drill")

// act simulates an action of the recovery. Actions that are unrelated to the failure return an error.
func (p *simulation) act(ctx context.Context, after time.Duration, act recovery.Action) {
	d := recovery.Done{Action: act}
	takes := p.s.RequestTime
	switch act := act.(type) {
	case recovery.Fence:
		takes = p.s.Fence
		d.Err = errors.New("no trusted fence device answers")
		if p.s.provable() {
			d.Err, d.Detail = nil, "its fence devices would confirm it"
			if slices.ContainsFunc(p.s.Devices, func(b Device) bool { return !b.Answers }) {
				takes += p.s.DeadDeviceWait
			}
			d.Proof = &haven.Proof{Kind: haven.ProofPowerOff, Host: act.Host, Boot: act.Boot, By: string(p.s.Self), At: p.s.Now.Add(after + takes), Detail: d.Detail}
		}
	case recovery.Cut:
		d.Err = errors.New("it does not answer, or is not trusted")
		for _, b := range p.s.Storage {
			if b.Device == act.Device && b.Answers && b.Trusted {
				d.Err = nil
				d.Detail = "no access, as the device would report"
				d.NothingSent = act.Reverify
				takes = 3 * b.Took
			}
		}
	case recovery.ListVMs:
		if v, survives := p.hosts[act.Host]; survives && v.Connected {
			inv := v.CurrentInventory()
			d.Inventory = &inv
		} else {
			d.Err = haven.ErrUnavailable
		}
	case recovery.CheckDisks:
		d.Readable, takes, d.Err = p.s.CheckDisks(ctx, act.Host, act.Disks)
	case recovery.SendOrder:
		if repeated := p.send(after, act, &d); repeated { // An unchanged answer triggers no step.
			d.Begun = p.s.Now.Add(after)
			p.done = append(p.done, d)
			return
		}
	default:
		d.Err = errNotDone
	}
	p.scheduleResult(after, takes, d)
}

// send simulates a start order, which the target accepts and completes in Scene.Start. The start fails while the
// VM's disks are locked. It reports whether the order had been sent before.
func (p *simulation) send(after time.Duration, act recovery.SendOrder, d *recovery.Done) (repeated bool) {
	var o haven.Order
	var info haven.VMInfo
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[act.VM]; vm != nil && vm.Order != nil {
			o = vm.Order.Order
			info = haven.VMInfo{ID: vm.ID, Name: vm.Name, State: haven.VMRunning, Persistent: true, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, DefinitionSHA: vm.Definition.SHA}
		}
	})
	report := haven.OrderReport{Boot: o.TargetBoot, State: o.TargetState, Order: o.ID, VM: o.VM, Epoch: o.Epoch, Status: haven.OrderAccepted}
	d.Report = &report
	if p.sent[o.ID] {
		return true
	}
	p.sent[o.ID] = true
	lock, delay := p.lockOn(act.VM, after)
	ends := after + delay + p.s.RequestTime + p.s.Start
	p.schedule(ends, func() {
		v := p.hosts[act.Host]
		if lock != nil {
			report.Status = haven.OrderFailed
			report.Locked = true
			report.Detail = lock.refusal()
			p.refused = ends + stepInterval
		} else {
			report.Status, p.runs[act.VM] = haven.OrderStarted, ends
			v.RawInventory.VMs = append(slices.DeleteFunc(slices.Clone(v.RawInventory.VMs), func(i haven.VMInfo) bool { return i.ID == info.ID }), info)
		}
		v.RawOrders = append(slices.DeleteFunc(slices.Clone(v.RawOrders), func(r haven.OrderReport) bool { return r.VM == report.VM }), report)
		p.hosts[act.Host] = v
	})
	return false
}

// incident returns the failed host's newest incident, or nil.
func (p *simulation) incident(s *ledger.State) (found *ledger.Incident) {
	for _, in := range s.Incidents {
		if in.Host == p.s.Host && (found == nil || in.OpenedAt.After(found.OpenedAt)) {
			found = in
		}
	}
	return found
}

// over reports whether the simulation can make no more progress. Blocked fencing counts as final, because the
// simulated devices would answer a retry in the same way.
func (p *simulation) over(after time.Duration) bool {
	closed, blocked := false, false
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := p.incident(s); in != nil && in.OpenedAt.After(p.s.Now) {
			closed, blocked = !in.Open() || p.onlyLockedForever(s, in), in.Hold.Reason == haven.HoldFenceBlocked
			if in.Proof == nil && in.PartialProof != nil { // A storage cut leaves the incident open.
				starting := slices.ContainsFunc(in.VMs, func(id haven.VMID) bool { return s.VMs[id] != nil && s.VMs[id].Phase != ledger.PhaseOwned })
				allRestarted := !starting && len(recovery.AwaitingProof(s, in)) == 0
				closed, blocked = closed || allRestarted, blocked && !starting
			}
		}
	})
	switch {
	case closed:
		return true
	case after <= p.s.lastDeadline()+time.Second:
		return false
	case blocked:
		return true
	default: // Nothing more happens if no action is pending, and every wait has had time to end.
		longestWait := idleLimit + p.s.DisksIdle + p.s.Recovery.DumpWait + p.s.longestLock()
		return len(p.due) == 0 && after-p.changed > longestWait
	}
}

func (p *simulation) result() (r Result) {
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := p.incident(s)
		if in == nil || (!in.Open() && !in.ClosedAt.After(p.s.Now)) {
			r.Held, r.Hold = []string{"no incident was opened"}, p.lastHold
			return
		}
		ended := p.steps(in, &r)
		if in.Open() && in.Hold.Reason != "" {
			r.Held, r.Hold = append(r.Held, in.Hold.Reason+": "+in.Hold.Detail), in.Hold
		}
		if proof := cmp.Or(in.PartialProof, in.Proof); proof != nil { // A storage cut counts only if it came first.
			r.Proof, r.Proved = proof.Kind, max(0, proof.At.Sub(p.s.Now))
		}
		r.HostOff = in.Proof != nil
		for _, id := range s.VMIDs() {
			vm := s.VMs[id]
			wasOnFailedHost := p.s.View.Hosts[p.s.Host].LastInventory().Has(id) == haven.Yes || slices.Contains(in.VMs, id)
			if vm.Unprotected || !wasOnFailedHost {
				continue
			}
			v := VM{ID: id, Name: vm.Name, Hold: vm.Hold}
			if vm.Phase == ledger.PhaseOwned && vm.Owner != p.s.Host {
				v.To = vm.Owner
				v.RunsAfter = p.runs[id]
				v.Hold = haven.Hold{}
			}
			r.VMs = append(r.VMs, v)
			r.Took = max(r.Took, v.RunsAfter)
		}
		if r.Took == 0 {
			r.Took = ended
		}
		p.addLockSteps(&r)
	})
	return r
}

// steps adds the timeline entries since the failure to r, and returns the time of the last one.
func (p *simulation) steps(in *ledger.Incident, r *Result) (last time.Duration) {
	if in.SuspectedAt.After(p.s.Now) {
		last = in.SuspectedAt.Sub(p.s.Now)
		r.Steps = append(r.Steps, Step{last, last, "the host's network heartbeats have stopped"})
	}
	for _, e := range in.Timeline {
		if !e.At.After(p.s.Now) {
			continue
		}
		at := max(last, e.At.Sub(p.s.Now))
		r.Steps = append(r.Steps, Step{at, at - last, e.What})
		last = at
	}
	return last
}
