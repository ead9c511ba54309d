package diagnose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/drill"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// DrillTimeout bounds a whole drill.
	DrillTimeout = 13 * time.Second
	// guessedOff is the assumed time for a BMC to power a host off, until one is measured.
	guessedOff = 4 * time.Second
)

// RunDrill validates an operator's request for a drill and runs it. The term m is nil if this agent
// is not the master.
func (dr *Doctor) RunDrill(ctx context.Context, m *master.Term, name string) (any, error) {
	if m == nil || m.LastInput() == nil {
		return nil, fmt.Errorf("there is no master that could play it: %w", haven.ErrUnavailable)
	}
	named, err := dr.d.Planner.HypervisorsNamed(name)
	if err == nil && len(named) != 1 {
		err = errors.New("fail: want one host")
	}
	if err != nil {
		return nil, api.BadRequest(err)
	}
	if named[0] == dr.d.Host {
		return nil, api.Refused("host %s is the master: when it fails another one is elected first, which then does what it would do about any other host; play the failure of another host, or make another one master", named[0])
	}
	select {
	case dr.examining <- struct{}{}:
		defer func() { <-dr.examining }()
	case <-ctx.Done():
		return nil, fmt.Errorf("another examination is under way: %w", haven.ErrUnavailable)
	}
	return dr.drill(ctx, m, named[0])
}

// probeLog collects the results of the real probes that a drill makes.
type probeLog struct {
	mu  sync.Mutex
	all []client.DrillProbe
}

func (q *probeLog) note(what, of string, began time.Time, err error, answer string) {
	p := client.DrillProbe{What: what, Of: of, OK: err == nil, Answer: answer, Took: client.MillisOf(time.Since(began))}
	if err != nil {
		p.Answer = shortError(err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.all = append(q.all, p)
}

func (dr *Doctor) drill(ctx context.Context, m *master.Term, host haven.HostID) (client.Drill, error) {
	var q probeLog
	var waits []client.LockWait
	var wg sync.WaitGroup
	wg.Go(func() { waits = dr.LockWaits(ctx, []haven.HostID{host}) })
	var asked []client.DrillProbe
	var guests []client.DrillVM
	wg.Go(func() { asked, guests = dr.d.Platform.Drill(ctx, host) })
	s, err := dr.scene(ctx, m, host, &q)
	wg.Wait()
	if err != nil {
		return client.Drill{}, err
	}
	s.Locks = drillLocks(waits)
	d := client.Drill{Host: host, By: dr.d.Host, Locks: waits}
	lost := dr.d.Planner.NoMajority(host)
	planned := dr.plannedVMs(m, host)
	for _, cause := range []drill.Cause{drill.PowerLost, drill.Hung} {
		r, err := drill.Play(ctx, s, cause)
		if err != nil {
			return client.Drill{}, err
		}
		if lost != "" {
			r = masterless(r, lost)
		}
		d.Walks = append(d.Walks, withGuests(walkOf(cause, r, planned), guests))
	}
	order := []string{"master", "neighbour", "store", "power", "inventory", "disks"}
	slices.SortFunc(q.all, func(x, y client.DrillProbe) int {
		return cmp.Or(cmp.Compare(slices.Index(order, x.What), slices.Index(order, y.What)), strings.Compare(x.Of, y.Of))
	})
	d.Asked = slices.Concat(q.all, asked)
	return d, nil
}

// withGuests adds a cloud manager's guests to a walk. What holds the proof holds them too.
func withGuests(w client.DrillWalk, guests []client.DrillVM) client.DrillWalk {
	for _, g := range guests {
		if g.RecoveredBy != "" && len(w.Held) > 0 {
			g.RecoveredBy, g.Hold = "", w.Held[0]
		}
		w.VMs = append(w.VMs, g)
	}
	return w
}

// plannedVMs returns what the plan for the failure of a host says about each of its VMs.
func (dr *Doctor) plannedVMs(m *master.Term, host haven.HostID) map[haven.VMID]client.PlannedVM {
	o, ok := dr.d.Planner.Outlook(m)
	if !ok {
		return nil
	}
	var p client.FailurePlan
	master.FillPlan(&p, o, recovery.Forecast{Placed: vmrestart.PlanFailure(o.Hosts, o.VMs, o.Limits, []haven.HostID{host})})
	planned := map[haven.VMID]client.PlannedVM{}
	for _, vm := range p.VMs {
		planned[vm.VM] = vm
	}
	return planned
}

// masterless replaces the result of a simulation, which assumes a master, with holds for the case
// that the failure costs the quorum.
func masterless(played drill.Result, why string) drill.Result {
	hold := haven.Hold{Reason: haven.HoldNoQuorum, Detail: why}
	r := drill.Result{Held: []string{hold.Reason + ": " + why}}
	for _, vm := range played.VMs {
		r.VMs = append(r.VMs, drill.VM{ID: vm.ID, Name: vm.Name, Hold: hold})
	}
	return r
}

func walkOf(cause drill.Cause, r drill.Result, planned map[haven.VMID]client.PlannedVM) client.DrillWalk {
	w := client.DrillWalk{
		Cause: string(cause), Held: r.Held, Total: client.MillisOf(r.Took), Steps: []client.DrillStep{}, VMs: []client.DrillVM{},
	}
	slowest := time.Duration(0)
	for _, s := range r.Steps {
		w.Steps = append(w.Steps, client.DrillStep{After: client.MillisOf(s.After), Took: client.MillisOf(s.Took), What: s.What})
		if s.Took > slowest {
			slowest, w.Slowest = s.Took, s.What
		}
	}
	for _, vm := range r.VMs {
		v := client.DrillVM{VM: vm.ID, Name: vm.Name, To: vm.To, Runs: client.MillisOf(vm.Runs)}
		if vm.Hold.Reason != "" {
			v.Hold = vm.Hold.Reason + ": " + vm.Hold.Detail
		}
		if p, ok := planned[vm.ID]; ok && p.To == vm.To { // The plan's reasons are about its own choice.
			v.Why, v.Notes = p.Why, p.Notes
		}
		w.VMs = append(w.VMs, v)
	}
	return w
}

// scene probes everything that a recovery would need, and captures the current state.
func (dr *Doctor) scene(ctx context.Context, m *master.Term, host haven.HostID, q *probeLog) (drill.Scene, error) {
	s := drill.Scene{
		Host: host, Self: dr.d.Host, Term: m.Term, Judge: detectorcfg.Of(dr.d.Config.Current()), Recovery: dr.d.Master.RecoveryConfig(),
		ProbeTimeout: dr.d.Config.Current().Detection.ProbeTimeout, ProbeAfterOff: detect.ProbeAfterOff, GossipDead: dr.d.Config.Current().GossipDead(),
		Picture: func(now time.Time, j detector.Judgement) recovery.HostView { return dr.d.Master.HostView(now, j, nil) },
		Brakes: func(_ time.Time, out detector.Output) (all []haven.Hold) {
			for _, h := range out.Holds {
				all = append(all, dr.d.Detector.HoldOf(h))
			}
			return all
		},
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		began := time.Now()
		q.note("master", string(dr.d.Host), began, dr.d.Consensus.VerifyLeadership(ctx, m.Leadership), "a majority confirms that it leads")
	})
	wg.Go(func() { s.Neighbours = dr.drillNeighbours(ctx, host, q) })
	wg.Go(func() { s.Boards, s.Storage = dr.drillDevices(ctx, host, q) })
	wg.Go(func() { s.Ask = dr.drillInventories(ctx, host, q) })
	wg.Wait()
	dr.drillStores(host, q)
	s.Examine = func(ctx context.Context, at haven.HostID, disks []string) ([]haven.Tri, time.Duration, error) {
		began, done := time.Now(), recovery.Done{}
		ctx, cancel := context.WithTimeout(ctx, vms.ExamineTimeout)
		defer cancel()
		dr.d.Actions.Examine(ctx, m.Leadership, recovery.Examine{Host: at, Disks: disks}, &done)
		readable := 0
		for _, can := range done.Readable {
			if can == haven.Yes {
				readable++
			}
		}
		q.note("disks", string(at), began, done.Err, fmt.Sprintf("%d of %d disks can be read", readable, len(disks)))
		return done.Readable, time.Since(began), done.Err
	}
	snapshot, err := dr.d.Detector.TakeSnapshot(ctx)
	if err != nil {
		return s, err
	}
	s.At, s.Now, s.Memory, s.Evidence = snapshot.At, dr.d.Clock.TimeOf(snapshot.At), snapshot.Memory, snapshot.Evidence
	s.View = *m.LastInput()
	if s.Ledger, err = dr.d.Ledger.Snapshot(); err != nil {
		return s, err
	}
	dr.drillTimes(&s)
	return s, nil
}

// drillNeighbours has the host's neighbours probe it, as they would if it were suspected.
func (dr *Doctor) drillNeighbours(ctx context.Context, host haven.HostID, q *probeLog) []drill.Neighbour {
	ids := dr.d.Prober.NeighboursFor(host, detectorcfg.Of(dr.d.Config.Current()).ProbeCount)
	all := make([]drill.Neighbour, len(ids))
	kinds := []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			began := time.Now()
			answer, err := dr.d.Prober.AskNeighbour(ctx, id, host, kinds, dr.d.Config.Current().Detection.ProbeTimeout)
			var seen []string
			for _, r := range answer.Results {
				if r.Value == haven.Yes {
					seen = append(seen, string(r.Kind))
				}
			}
			all[i] = drill.Neighbour{Host: id, Took: time.Since(began)}
			q.note("neighbour", string(id), began, err,
				fmt.Sprintf("it looks for %s, and finds it by %s", host, cmp.Or(strings.Join(seen, ", "), "nothing")))
		})
	}
	wg.Wait()
	return all
}

// drillDevices tests the host's fence devices.
func (dr *Doctor) drillDevices(ctx context.Context, host haven.HostID, q *probeLog) (all, storage []drill.Board) {
	known := dr.d.Power.LedgerTrust(host)
	for _, w := range dr.d.Power.ReadDevices(ctx, host) {
		b := drill.Board{Device: w.Device, Level: w.Level, Answers: w.Failed == "", Took: w.Took.Duration(), Trusted: w.Trusted, Why: w.Why}
		if fencing.GUID(known.GUID).Clean() != "" && w.GUID != "" {
			b.GUID = haven.TriOf(known.GUID == w.GUID)
		}
		var err error
		answer := fmt.Sprintf("power %s, and its \"off\" would be a proof", w.Power)
		if w.Storage {
			storage, answer = append(storage, b), fmt.Sprintf("storage access %s, and a cut would be a proof for the VMs that it covers", w.Power)
		} else {
			all = append(all, b)
		}
		switch {
		case w.Failed != "":
			err = errors.New(w.Failed + ": " + w.Detail)
		case !w.Trusted:
			err = errors.New("its \"off\" would be no proof now: " + w.Why)
		}
		q.note("power", w.Device, time.Now().Add(-b.Took), err, answer)
	}
	return all, storage
}

// drillInventories fetches the other hosts' inventories, as is done before each start, and returns
// the longest response time.
func (dr *Doctor) drillInventories(ctx context.Context, host haven.HostID, q *probeLog) time.Duration {
	var mu sync.Mutex
	longest := time.Millisecond
	var wg sync.WaitGroup
	for _, id := range dr.d.Config.Current().Hypervisors() {
		if id == host {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
			defer cancel()
			began := time.Now()
			inv, err := dr.d.Actions.Inventory(ctx, id)
			if err == nil && !inv.Complete {
				err = errors.New("its word on its VMs is not complete: " + inv.Why)
			}
			q.note("inventory", string(id), began, err, fmt.Sprintf("it tells of %d VMs", len(inv.VMs)))
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(began))
		})
	}
	wg.Wait()
	return longest
}

// drillStores logs the state of the host's heartbeats from the latest regular read of each store.
func (dr *Doctor) drillStores(host haven.HostID, q *probeLog) {
	for _, snap := range dr.d.Heartbeats.Snapshots() {
		v := snap.Host(host).Agent
		var err error
		if v.Moving != haven.Yes || !snap.Health.Trusted() {
			err = errors.New(cmp.Or(snap.Health.Problem, v.Why))
		}
		q.note("store", snap.Store, time.Now().Add(-snap.Health.ReadLatency), err, "its beats move")
	}
}

// drillTimes fills in the durations of a fence and a start, from measurements where there are any.
func (dr *Doctor) drillTimes(s *drill.Scene) {
	slowest := time.Duration(0)
	for _, b := range s.Boards {
		slowest = max(slowest, b.Took)
	}
	s.Fence = guessedOff + 3*slowest
	var fences []time.Duration
	dr.d.Ledger.View(func(st *ledger.State, _ ledger.Position) {
		if h := st.Hosts[s.Host]; h != nil && h.Watchdog.Armed() {
			s.Fires = h.Watchdog.Bound + h.Watchdog.Bound/50 + 2*time.Second // the same margin as in fencing.ByTime
		}
		if s.Start, _ = recovery.StartTook(st); s.Start == 0 {
			s.Start = master.GuessedStart
		}
		for _, in := range st.Incidents {
			for _, f := range in.Attempts {
				if f.Proved && f.EndedAt.After(f.BegunAt) {
					fences = append(fences, f.EndedAt.Sub(f.BegunAt))
				}
			}
		}
	})
	if len(fences) > 0 {
		slices.Sort(fences)
		s.Fence = fences[len(fences)/2]
	}
}
