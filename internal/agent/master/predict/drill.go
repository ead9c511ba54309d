package predict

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
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover/drill"
)

// DrillTimeout bounds a whole drill.
const DrillTimeout = 13 * time.Second

// RunDrill validates an operator's request for a drill and runs it. The term m is nil if this agent
// is not the master.
func (pl *Planner) RunDrill(ctx context.Context, m *master.Term, name string) (any, error) {
	if m == nil || m.LastInput() == nil {
		return nil, errNoMaster()
	}
	named, err := pl.HypervisorsNamed(name)
	if err == nil && len(named) != 1 {
		err = errors.New("a drill simulates the failure of one host; for several, run: haven plan --fail HOST,HOST")
	}
	if err != nil {
		return nil, api.BadRequest(err)
	}
	select {
	case pl.drilling <- struct{}{}:
		defer func() { <-pl.drilling }()
	case <-ctx.Done():
		return nil, fmt.Errorf("another drill is running; try again: %w", haven.ErrUnavailable)
	}
	return pl.drill(ctx, m, named[0])
}

// probeLog collects the results of the real probes that a drill makes.
type probeLog struct {
	mu  sync.Mutex
	all []client.DrillProbe
}

func (q *probeLog) note(what, of string, began time.Time, err error, answer string) {
	p := client.DrillProbe{What: what, Of: of, OK: err == nil, Answer: answer, Took: client.MillisOf(time.Since(began))}
	if err != nil {
		p.Answer = peer.ShortError(err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.all = append(q.all, p)
}

func (pl *Planner) drill(ctx context.Context, m *master.Term, host haven.HostID) (client.Drill, error) {
	var q probeLog
	var wg sync.WaitGroup
	var asked []client.DrillProbe
	var guests []client.DrillVM
	wg.Go(func() { asked, guests = pl.d.Platform.Drill(ctx, host) })
	s, err := pl.buildScene(ctx, m, host, &q)
	wg.Wait()
	if err != nil {
		return client.Drill{}, err
	}
	f, err := pl.PredictFailure(ctx, []haven.HostID{host}, true)
	if err != nil {
		return client.Drill{}, err
	}
	s.Locks = drillLocks(f.Locks)
	d := client.Drill{Host: host, By: pl.d.Host, Locks: f.Locks, Election: client.MillisOf(s.Election)}
	for _, cause := range []recovery.Cause{recovery.PowerLost, recovery.Hung} {
		r, err := drill.Simulate(ctx, s, cause)
		if err != nil {
			return client.Drill{}, err
		}
		plan := f.Plan(cause)
		r = withPredictedObstacles(r, f.Predictions[cause][host].First, plan)
		w := withGuests(viewDrillResult(cause, r, plan.VMs), guests)
		if w.ElectionAdds, err = electionDelay(ctx, s, cause, r); err != nil {
			return client.Drill{}, err
		}
		summary.DescribeWalk(&d, &w)
		d.Walks = append(d.Walks, w)
	}
	order := []string{"master", "neighbour", "store", "power", "inventory", "disks"}
	slices.SortFunc(q.all, func(x, y client.DrillProbe) int {
		return cmp.Or(cmp.Compare(slices.Index(order, x.What), slices.Index(order, y.What)), strings.Compare(x.Of, y.Of))
	})
	d.Asked = slices.Concat(q.all, asked)
	return d, nil
}

// electionDelay returns how much sooner a recovery would end if it needed no new master.
func electionDelay(ctx context.Context, s drill.Scene, cause recovery.Cause, with drill.Result) (client.Millis, error) {
	if s.Election == 0 || with.Proof == "" {
		return 0, nil
	}
	s.Election = 0
	without, err := drill.Simulate(ctx, s, cause)
	return client.MillisOf(max(0, with.Took-without.Took)), err
}

// withGuests adds a cloud manager's guests to a drill's result. If a hold prevents the host from being
// confirmed off, the guests would not be recovered either, so they get the same hold.
func withGuests(w client.DrillWalk, guests []client.DrillVM) client.DrillWalk {
	for _, g := range guests {
		if g.RecoveredBy != "" && len(w.Held) > 0 {
			g.RecoveredBy, g.Hold = "", w.Held[0]
		}
		w.VMs = append(w.VMs, g)
	}
	return w
}

// viewDrillResult converts the result of simulating one cause of failure into its form in the API.
func viewDrillResult(cause recovery.Cause, r drill.Result, planned []client.PlannedVM) client.DrillWalk {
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
		v := client.DrillVM{VM: vm.ID, Name: vm.Name, To: vm.To, Runs: client.MillisOf(vm.RunsAfter)}
		if vm.Hold.Reason != "" {
			v.Hold = vm.Hold.Reason + ": " + vm.Hold.Detail
		}
		// The plan explains why it chose a target, which applies only if the drill chose the same host.
		if i := slices.IndexFunc(planned, func(p client.PlannedVM) bool { return p.VM == vm.ID && p.To == vm.To }); i >= 0 {
			v.Why, v.Notes = planned[i].Why, planned[i].Notes
		}
		w.VMs = append(w.VMs, v)
	}
	return w
}

// buildScene probes everything that a recovery would need, and captures the current state.
func (pl *Planner) buildScene(ctx context.Context, m *master.Term, host haven.HostID, q *probeLog) (drill.Scene, error) {
	s := pl.newScene(m, host, q)
	var wg sync.WaitGroup
	wg.Go(func() {
		began := time.Now()
		q.note("master", string(pl.d.Host), began, pl.d.Consensus.VerifyLeadership(ctx, m.Leadership), "A majority of the voters confirms it")
	})
	wg.Go(func() { s.Neighbours = pl.drillNeighbours(ctx, host, q) })
	wg.Go(func() { s.Devices, s.Storage = pl.drillDevices(ctx, host, q) })
	wg.Go(func() { s.RequestTime = pl.drillInventories(ctx, host, q) })
	wg.Wait()
	pl.drillStores(host, q)
	err := pl.capture(ctx, m, &s)
	return s, err
}

// drillNeighbours has the host's neighbours probe it, as they would if it were suspected.
func (pl *Planner) drillNeighbours(ctx context.Context, host haven.HostID, q *probeLog) []drill.Neighbour {
	n := detectorcfg.Of(pl.d.Config.Current()).ProbeCount
	if host == pl.d.Host {
		n++ // One of them may be the next master.
	}
	ids := pl.d.Prober.NeighboursFor(host, n)
	all := make([]drill.Neighbour, len(ids))
	parts := map[haven.EvidenceKind]string{haven.EvidenceProbeAgent: "agent", haven.EvidenceProbeHelper: "helper", haven.EvidenceProbeTCP: "TCP port"}
	kinds := []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			began := time.Now()
			answer, err := pl.d.Prober.AskNeighbour(ctx, id, host, kinds, pl.d.Config.Current().Detection.ProbeTimeout)
			var seen []string
			for _, r := range answer.Results {
				if r.Value == haven.Yes {
					seen = append(seen, parts[r.Kind])
				}
			}
			all[i] = drill.Neighbour{Host: id, Took: time.Since(began)}
			text := fmt.Sprintf("Cannot reach %s", host)
			if len(seen) > 0 {
				text = fmt.Sprintf("Reaches the %s of %s", plain.List(seen), host)
			}
			q.note("neighbour", string(id), began, err, text)
		})
	}
	wg.Wait()
	return all
}

// drillDevices tests the host's fence devices.
func (pl *Planner) drillDevices(ctx context.Context, host haven.HostID, q *probeLog) (all, storage []drill.Device) {
	for _, w := range pl.d.Power.ReadDevices(ctx, host) {
		b := pl.drillDevice(host, &w)
		var err error
		answer := fmt.Sprintf("Power %s; trusted to confirm a power-off", w.Power)
		if w.Storage {
			storage, answer = append(storage, b), fmt.Sprintf("Storage access %s; trusted to cut it", w.Power)
		} else {
			all = append(all, b)
		}
		switch {
		case w.Failed != "":
			err = fmt.Errorf("test failed (%s): %s", w.Failed, w.Detail)
		case !w.Trusted:
			err = errors.New("not trusted to confirm a power-off: " + w.Why)
		}
		q.note("power", w.Device, time.Now().Add(-b.Took), err, answer)
	}
	return all, storage
}

// drillInventories fetches the other hosts' inventories, as is done before each start, and returns
// the longest response time.
func (pl *Planner) drillInventories(ctx context.Context, host haven.HostID, q *probeLog) time.Duration {
	var mu sync.Mutex
	longest := time.Millisecond
	var wg sync.WaitGroup
	for _, id := range pl.d.Config.Current().Hypervisors() {
		if id == host {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
			defer cancel()
			began := time.Now()
			inv, err := pl.d.Actions.Inventory(ctx, id)
			if err == nil && !inv.Complete {
				err = errors.New("cannot list all its VMs: " + inv.Why)
			}
			q.note("inventory", string(id), began, err, "Lists "+plain.Count(len(inv.VMs), "VM"))
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(began))
		})
	}
	wg.Wait()
	return longest
}

// drillStores logs the state of the host's heartbeats from the latest regular read of each store.
func (pl *Planner) drillStores(host haven.HostID, q *probeLog) {
	for _, snap := range pl.d.Heartbeats.Snapshots() {
		v := snap.Host(host).Agent
		var err error
		if v.Moving != haven.Yes || !snap.Health.Trusted() {
			err = errors.New(cmp.Or(snap.Health.Problem, v.Why))
		}
		q.note("store", snap.Store, time.Now().Add(-snap.Health.ReadLatency), err, "Heartbeat OK")
	}
}
