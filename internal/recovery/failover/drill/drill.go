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

// Scene is what was there at the moment of the failure, and how long things take.
type Scene struct {
	Host haven.HostID // that fails
	Self haven.HostID // the master
	Term haven.Term
	// At is the moment by the detector's clock, Now the same moment as a time.
	At  time.Duration
	Now time.Time

	Detector detector.Config
	Memory   detector.Snapshot // its state
	Evidence detector.Input    // its last input
	Recovery recovery.Config
	View     recovery.Input // the last input of recovery
	// Ledger is a snapshot of it.
	Ledger []byte
	// ClusterHolds and HostView convert the output of the detector to the input of recovery.
	ClusterHolds func(now time.Time, out detector.Output) []haven.Hold
	HostView     func(now time.Time, j detector.Judgement) recovery.HostView

	Neighbours []Neighbour // in the order in which they are asked
	Devices    []Device
	Storage    []Device // the devices of fencing.storage
	// ProbeTimeout is how long a question to a silent host takes, ProbeAfterOff the same
	// once a BMC reported off, and GossipDead how long gossip needs to call a host dead.
	ProbeTimeout, ProbeAfterOff, GossipDead time.Duration
	// Fence is how long a power-off takes with its proof, Start a start of a VM, and
	// Ask a question to another host.
	Fence, Start, Ask time.Duration
	// Unanswered is how long a proof waits for a device that does not answer, which might contradict it.
	Unanswered time.Duration
	// WatchdogDeadline is when the host's armed watchdog must have fired; 0: none is armed.
	WatchdogDeadline time.Duration
	// DisksIdle is when its disks count as idle; 0 if their activity cannot be seen.
	DisksIdle time.Duration
	// Election is how long there is no master; see HandOver.
	Election time.Duration
	// Locks are those that the host leaves behind.
	Locks []Lock
	// Examine finds out which disks a host can read; it may really ask. It returns how
	// long that took.
	Examine func(ctx context.Context, host haven.HostID, disks []string) ([]haven.Tri, time.Duration, error)
}

// Neighbour is a host that is asked about the one that fails.
type Neighbour struct {
	Host haven.HostID
	Took time.Duration // its answer, beyond the probe itself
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
	GUID    haven.Tri // whether it is the one that the ledger knows
}

// provable says whether a power-off could be proved.
func (s *Scene) provable() bool {
	return slices.ContainsFunc(s.Devices, func(b Device) bool {
		return !slices.ContainsFunc(s.Devices, func(o Device) bool { return o.Level == b.Level && (!o.Answers || !o.Trusted) })
	})
}

// Result is how it went.
type Result struct {
	Steps []Step
	// Held is what holds the recovery at the end; empty when it went through.
	Held []string
	// Hold is what holds the incident, or keeps one from being opened.
	Hold haven.Hold
	// Proof is what frees the VMs, if anything does, and Proved when.
	Proof  haven.ProofKind
	Proved time.Duration
	// HostOff means that the host is proved off in the end, and not only cut off from storage.
	HostOff bool
	VMs     []VM
	// Took is how long after the failure the last VM that finds a host runs again, or
	// when nothing went on any more.
	Took time.Duration
}

// Step is one line of the incident.
type Step struct {
	After time.Duration // since the failure
	Took  time.Duration // since the step before
	What  string
}

// VM is what became of a VM of the host.
type VM struct {
	ID   haven.VMID
	Name string
	To   haven.HostID // empty: it waits
	Runs time.Duration
	Hold haven.Hold
}

// Bounds of a play, in its own time.
const (
	pace    = 100 * time.Millisecond
	longest = 3 * time.Minute
	// quiet is how long nothing may change before a play is over. It is longer than any
	// pause of a fence or a start that is worth waiting for.
	quiet = 45 * time.Second
)

// play is one failure under way.
type play struct {
	s       Scene
	cause   recovery.Cause
	judge   *detector.Machine
	rec     *recovery.Machine
	ledger  *ledger.Store
	index   uint64
	silence silence
	due     []event
	done    []recovery.Done
	hosts   map[haven.HostID]recovery.HostView // those that live
	runs    map[haven.VMID]time.Duration
	sent    map[haven.OrderID]bool
	proved  time.Duration // when the host was proved dead; 0 before
	refused time.Duration // when the recovery last heard of a start that met a lock
	changed time.Duration // when a command was last taken
	wake    time.Duration // when the recovery wants to look again
	last    concluded
	braked  haven.Hold // what last kept the detector or the recovery from acting
}

type event struct {
	at time.Duration // since the failure
	do func()
}

// Play plays the failure through. It ends with its context, and has then no result.
func Play(ctx context.Context, s Scene, cause recovery.Cause) (Result, error) {
	s.Devices = slices.Clone(s.Devices)
	for i, b := range s.Devices {
		s.Devices[i].Answers = b.Answers && (!b.BMC || cause != recovery.MainsLost)
	}
	p := &play{s: s, cause: cause, rec: recovery.New(s.Recovery), ledger: ledger.NewStore(), silence: silence{s: s, cause: cause}, hosts: map[haven.HostID]recovery.HostView{}, runs: map[haven.VMID]time.Duration{}}
	p.sent = map[haven.OrderID]bool{}
	var err error
	if p.judge, err = detector.Restore(s.Detector, s.Memory); err != nil {
		return Result{}, fmt.Errorf("copy the detector: %w", err)
	}
	if err := p.ledger.Restore(s.Ledger); err != nil {
		return Result{}, err
	}
	p.ledger.View(func(_ *ledger.State, at ledger.Position) { p.index = at.Index })
	for id, v := range s.View.Hosts {
		if id != s.Host {
			p.hosts[id] = v
		}
	}
	for after := pace; after <= longest+s.WatchdogDeadline+s.Recovery.DumpWait+s.longestLock(); after += pace {
		if err := ctx.Err(); err != nil {
			return Result{}, fmt.Errorf("simulate the failure of %s: %w", s.Host, err)
		}
		if err := p.step(ctx, after); err != nil {
			return Result{}, err
		}
		if p.over(after) {
			break
		}
	}
	return p.result(), nil
}

// step lets everything happen that is due, and has detector and recovery decide.
func (p *play) step(ctx context.Context, after time.Duration) error {
	now := p.s.Now.Add(after)
	news := after >= p.wake
	for len(p.due) > 0 && p.due[0].at <= after {
		e := p.due[0]
		p.due, news = p.due[1:], true
		e.do()
	}
	out := p.judge.Step(p.s.At+after, p.silence.at(after))
	if after < p.s.Election {
		return nil // Only a master decides.
	}
	in := recovery.Input{Now: now, Self: p.s.Self, Term: p.s.Term, Brakes: p.s.ClusterHolds(now, out), Hosts: maps.Clone(p.hosts), Done: p.done, Networks: p.s.View.Networks}
	for i := range out.Hosts {
		j := &out.Hosts[i]
		if j.Host != p.s.Host {
			continue
		}
		p.silence.answer(p.s.At+after, j)
		is := concluded{j.Verdict, j.Hold.Reason, j.MayFence(), j.PowerOff}
		news, p.last = news || is != p.last, is
		last, v := p.s.View.Hosts[j.Host], p.s.HostView(now, *j)
		p.countDown(after, now, &v, last.Boot)
		v.Boot, v.Beat, v.Inventory, v.Load, v.Offers = last.Boot, last.Beat, last.Inventory, last.Load, last.Offers
		in.Hosts[j.Host], p.braked = v, cmp.Or(append([]haven.Hold{v.Hold}, in.Brakes...)...)
	}
	if !news {
		return nil
	}
	p.done = nil
	return p.decide(ctx, after, in)
}

// countDown is the count of the host's watchdog.
func (p *play) countDown(after time.Duration, now time.Time, v *recovery.HostView, boot haven.BootID) {
	switch {
	case p.s.WatchdogDeadline == 0:
	case after < p.s.WatchdogDeadline:
		v.Watchdog = "waiting for its watchdog" // constant, so that the hold is not refreshed
	default:
		v.Watchdog = "its watchdog has reset it"
		v.Fired = &haven.Proof{Kind: haven.ProofWatchdog, Host: p.s.Host, Boot: boot, By: string(p.s.Self), At: now, Detail: v.Watchdog}
	}
}

// decide steps the recovery until it wants nothing more at this moment.
func (p *play) decide(ctx context.Context, after time.Duration, in recovery.Input) error {
	for range 20 {
		var out recovery.Output
		p.ledger.View(func(s *ledger.State, _ ledger.Position) { out = p.rec.Step(s, in) })
		in.Done = nil
		p.wake = after + out.Wake
		taken, err := p.commit(out.Commands)
		if err != nil {
			return err
		}
		p.noteProof(after)
		for _, act := range out.Acts {
			p.act(ctx, after, act)
		}
		if !taken {
			return nil
		}
		if p.changed = after; out.Wake >= pace && !slices.ContainsFunc(out.Commands, leadsOn) {
			return nil
		}
	}
	return nil
}

// leadsOn reports whether a command does more than keep a record. A step looks at every VM of the
// cluster, so none is spent on a record.
func leadsOn(c ledger.Command) bool {
	switch c.(type) {
	case ledger.RecordDecisions, ledger.NoteIncident:
		return false
	}
	return true
}

// noteProof records when the incident got its proof.
func (p *play) noteProof(after time.Duration) {
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := p.incident(s); p.proved == 0 && in != nil && in.Proof != nil && in.OpenedAt.After(p.s.Now) {
			p.proved = after
		}
	})
}

// concluded is what of a judgement the recovery acts on.
type concluded struct {
	verdict haven.Verdict
	hold    string
	fence   bool
	off     bool
}

// commit puts commands into the copy of the ledger, and says whether any was taken.
func (p *play) commit(cmds []ledger.Command) (taken bool, err error) {
	for _, c := range cmds {
		data, err := ledger.Encode(c)
		if err != nil {
			return taken, err
		}
		p.index++
		switch said := p.ledger.Apply(p.index, p.s.Term.Term, data).(type) {
		case error:
			return taken, said
		case []error:
			taken = taken || errors.Join(said...) == nil
		}
	}
	return taken, nil
}

func (p *play) in(at time.Duration, do func()) {
	p.due = append(p.due, event{at, do})
	slices.SortStableFunc(p.due, func(a, b event) int { return int(a.at - b.at) })
}

// end tells the recovery, some time after now, how an act ended.
func (p *play) end(after, takes time.Duration, d recovery.Done) {
	d.Begun = p.s.Now.Add(after)
	p.in(after+takes, func() { p.done = append(p.done, d) })
}

var errNotDone = errors.New("not simulated in a drill")

// act answers what the recovery wants done. What has nothing to do with the failure is
// refused.
func (p *play) act(ctx context.Context, after time.Duration, act recovery.Act) {
	d := recovery.Done{Act: act}
	takes := p.s.Ask
	switch act := act.(type) {
	case recovery.Fence:
		takes = p.s.Fence
		if d.Err = errors.New("no trusted fence device answers"); p.s.provable() {
			d.Err, d.Detail = nil, "its fence devices would confirm it"
			if slices.ContainsFunc(p.s.Devices, func(b Device) bool { return !b.Answers }) {
				takes += p.s.Unanswered
			}
			d.Proof = &haven.Proof{Kind: haven.ProofPowerOff, Host: act.Host, Boot: act.Boot, By: string(p.s.Self), At: p.s.Now.Add(after + takes), Detail: d.Detail}
		}
	case recovery.Cut:
		d.Err = errors.New("it does not answer, or is not trusted")
		for _, b := range p.s.Storage {
			if b.Device == act.Device && b.Answers && b.Trusted {
				d.Err, d.Detail, d.NothingSent, takes = nil, "no access, as the device would report", act.Again, 3*b.Took
			}
		}
	case recovery.ListVMs:
		if v, lives := p.hosts[act.Host]; lives && v.Connected {
			inv := v.Inventory
			d.Inventory = &inv
		} else {
			d.Err = haven.ErrUnavailable
		}
	case recovery.CheckDisks:
		d.Readable, takes, d.Err = p.s.Examine(ctx, act.Host, act.Disks)
	case recovery.SendOrder:
		if repeated := p.send(after, act, &d); repeated { // Its answer is no news, and waits for the next step.
			d.Begun = p.s.Now.Add(after)
			p.done = append(p.done, d)
			return
		}
	default:
		d.Err = errNotDone
	}
	p.end(after, takes, d)
}

// send is an order that its host accepts, and carries out in the usual time. It fails
// while the VM's disks are locked.
func (p *play) send(after time.Duration, act recovery.SendOrder, d *recovery.Done) (repeated bool) {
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
	ends := after + delay + p.s.Ask + p.s.Start
	p.in(ends, func() {
		v := p.hosts[act.Host]
		if lock != nil {
			report.Status, report.Locked, report.Detail = haven.OrderFailed, true, lock.refusal()
			p.refused = ends + pace
		} else {
			report.Status, p.runs[act.VM] = haven.OrderStarted, ends
			v.Inventory.VMs = append(slices.DeleteFunc(slices.Clone(v.Inventory.VMs), func(i haven.VMInfo) bool { return i.ID == info.ID }), info)
		}
		v.Orders = append(slices.DeleteFunc(slices.Clone(v.Orders), func(r haven.OrderReport) bool { return r.VM == report.VM }), report)
		p.hosts[act.Host] = v
	})
	return false
}

// incident is that of the host that fails, the newest.
func (p *play) incident(s *ledger.State) (found *ledger.Incident) {
	for _, in := range s.Incidents {
		if in.Host == p.s.Host && (found == nil || in.OpenedAt.After(found.OpenedAt)) {
			found = in
		}
	}
	return found
}

// over says whether nothing more will come. What the devices could not prove once they
// would not prove the next time.
func (p *play) over(after time.Duration) bool {
	closed, blocked := false, false
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := p.incident(s); in != nil && in.OpenedAt.After(p.s.Now) {
			closed, blocked = !in.Open() || p.onlyLockedForever(s, in), in.Hold.Reason == haven.HoldFenceBlocked
			if in.Proof == nil && in.Partial != nil { // A storage cut leaves the incident open.
				starting := slices.ContainsFunc(in.VMs, func(id haven.VMID) bool { return s.VMs[id] != nil && s.VMs[id].Phase != ledger.PhaseOwned })
				closed, blocked = closed || !starting && len(recovery.AwaitingProof(s, in)) == 0, blocked && !starting
			}
		}
	})
	return closed || after > p.s.WatchdogDeadline+time.Second && (blocked || len(p.due) == 0 && after-p.changed > quiet+p.s.DisksIdle+p.s.Recovery.DumpWait+p.s.longestLock())
}

func (p *play) result() (r Result) {
	p.ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := p.incident(s)
		if in == nil || !in.Open() && !in.ClosedAt.After(p.s.Now) {
			r.Held, r.Hold = []string{"no incident was opened"}, p.braked
			return
		}
		ended := p.steps(in, &r)
		if in.Open() && in.Hold.Reason != "" {
			r.Held, r.Hold = append(r.Held, in.Hold.Reason+": "+in.Hold.Detail), in.Hold
		}
		if proof := cmp.Or(in.Partial, in.Proof); proof != nil { // A storage cut counts only if it came first.
			r.Proof, r.Proved = proof.Kind, max(0, proof.At.Sub(p.s.Now))
		}
		r.HostOff = in.Proof != nil
		for _, id := range s.VMIDs() {
			vm := s.VMs[id]
			if last := p.s.View.Hosts[p.s.Host].Inventory; vm.Passenger || last.Has(id) != haven.Yes && !slices.Contains(in.VMs, id) {
				continue
			}
			v := VM{ID: id, Name: vm.Name, Hold: vm.Hold}
			if vm.Phase == ledger.PhaseOwned && vm.Owner != p.s.Host {
				v.To, v.Runs, v.Hold = vm.Owner, p.runs[id], haven.Hold{}
			}
			r.VMs = append(r.VMs, v)
			r.Took = max(r.Took, v.Runs)
		}
		if r.Took == 0 {
			r.Took = ended
		}
		p.addLockSteps(&r)
	})
	return r
}

// steps are the lines of the incident since the failure.
func (p *play) steps(in *ledger.Incident, r *Result) (last time.Duration) {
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
