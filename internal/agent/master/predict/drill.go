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
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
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

// drill makes the queries that a recovery would need. It then plans the failure with their results.
func (pl *Planner) drill(ctx context.Context, m *master.Term, host haven.HostID) (client.Drill, error) {
	hypervisors, err := pl.hostsToAsk(host)
	if err != nil {
		return client.Drill{}, err
	}
	var q probeLog
	var wg sync.WaitGroup
	var asked []client.DrillProbe
	var guests []client.DrillVM
	wg.Go(func() { asked, guests = pl.d.Platform.Drill(ctx, host) })
	wg.Go(func() {
		began := time.Now()
		q.note("master", string(pl.d.Host), began, pl.d.Consensus.VerifyLeadership(ctx, m.Leadership), "A majority of the voters confirms it")
	})
	wg.Go(func() { pl.drillNeighbours(ctx, host, &q) })
	wg.Go(func() { pl.drillDevices(ctx, host, &q) })
	wg.Go(func() { pl.drillInventories(ctx, hypervisors, &q) })
	wg.Wait()
	pl.drillStores(host, &q)
	causes := []recovery.Cause{recovery.PowerLost, recovery.Hung}
	f, err := pl.PredictFailure(ctx, []haven.HostID{host}, causes, true)
	if err != nil {
		return client.Drill{}, err
	}
	d := client.Drill{Host: host, By: pl.d.Host, Locks: f.Locks, Election: client.MillisOf(f.Election)}
	for _, cause := range causes {
		w := f.Drill(cause, guests)
		summary.DescribeWalk(&d, &w)
		d.Walks = append(d.Walks, w)
	}
	order := []string{"master", "neighbour", "store", "power", "inventory"}
	slices.SortFunc(q.all, func(x, y client.DrillProbe) int {
		return cmp.Or(cmp.Compare(slices.Index(order, x.What), slices.Index(order, y.What)), strings.Compare(x.Of, y.Of))
	})
	d.Asked = slices.Concat(q.all, asked)
	return d, nil
}

// hostsToAsk returns the hosts that would have to list their VMs after the failure of a host. It refuses a host that
// is off already.
func (pl *Planner) hostsToAsk(failed haven.HostID) (hosts []haven.HostID, err error) {
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[failed]; h != nil && h.ConfirmedOff() {
			err = api.Refused("%s went down and has not rejoined; for details, run: haven explain %s", failed, failed)
		}
		hosts = slices.DeleteFunc(s.HostsThatMayHaveVMs(), func(id haven.HostID) bool { return id == failed })
	})
	return hosts, err
}

// drillNeighbours has the host's neighbours probe it, as they would if it were suspected.
func (pl *Planner) drillNeighbours(ctx context.Context, host haven.HostID, q *probeLog) {
	n := detectorcfg.Of(pl.d.Config.Current()).ProbeCount
	if host == pl.d.Host {
		n++ // One of them may be the next master.
	}
	ids := pl.d.Prober.NeighboursFor(host, n)
	parts := map[haven.EvidenceKind]string{haven.EvidenceProbeAgent: "agent", haven.EvidenceProbeHelper: "helper", haven.EvidenceProbeTCP: "TCP port"}
	kinds := []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			began := time.Now()
			answer, err := pl.d.Prober.AskNeighbour(ctx, id, host, kinds, pl.d.Config.Current().Detection.ProbeTimeout)
			var seen []string
			for _, r := range answer.Results {
				if r.Value == haven.Yes {
					seen = append(seen, parts[r.Kind])
				}
			}
			text := fmt.Sprintf("Cannot reach %s", host)
			if len(seen) > 0 {
				text = fmt.Sprintf("Reaches the %s of %s", plain.List(seen), host)
			}
			q.note("neighbour", string(id), began, err, text)
		})
	}
	wg.Wait()
}

// drillDevices tests the host's fence devices.
func (pl *Planner) drillDevices(ctx context.Context, host haven.HostID, q *probeLog) {
	for _, w := range pl.d.Power.ReadDevices(ctx, host) {
		var err error
		answer := fmt.Sprintf("Power %s; trusted to confirm a power-off", w.Power)
		if w.Storage {
			answer = fmt.Sprintf("Storage access %s; trusted to cut it", w.Power)
		}
		switch {
		case w.Failed != "":
			err = fmt.Errorf("test failed (%s): %s", w.Failed, w.Detail)
		case !w.Trusted:
			err = errors.New("not trusted to confirm a power-off: " + w.Why)
		}
		q.note("power", w.Device, time.Now().Add(-w.Took.Duration()), err, answer)
	}
}

// drillInventories fetches the inventories of these hosts, as is done before each start.
func (pl *Planner) drillInventories(ctx context.Context, hosts []haven.HostID, q *probeLog) {
	var wg sync.WaitGroup
	for _, id := range hosts {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
			defer cancel()
			began := time.Now()
			inv, err := pl.d.Actions.Inventory(ctx, id)
			if err == nil && !inv.Complete {
				err = errors.New("cannot list all its VMs: " + inv.Why)
			}
			q.note("inventory", string(id), began, err, "Lists "+plain.Count(len(inv.VMs), "VM"))
		})
	}
	wg.Wait()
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
