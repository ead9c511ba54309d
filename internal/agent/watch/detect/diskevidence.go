package detect

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// diskNeighbours is how many other hosts, besides the master, check whether the VMs of a suspected host
// still write to their disks. Each host that checks is called an observer. The master keeps asking the same
// observers as long as they see any disk, because only readings of one observer can be compared.
const diskNeighbours = 2

// diskBlindAfter is how long a neighbour may see none of the disks before another
// one is asked in its place.
const diskBlindAfter = 5 * time.Second

// diskEvidence holds, on the master, what observers reported about suspects' disks. Its size is
// bounded by the number of hosts and by maxLists.
type diskEvidence struct {
	mu    sync.Mutex
	hosts map[haven.HostID]*diskSuspect
	// lists caches the writable disks of VMs, by the digest of their definition.
	lists map[string][]diskwatch.Disk
}

// diskSuspect is the state of the disk checks for one suspected host.
type diskSuspect struct {
	busy      bool
	asked     time.Time
	observers map[haven.HostID]*diskObserver
}

type diskObserver struct {
	chosenAt      time.Time
	lastSawFileAt time.Time // when it last reported seeing a file
	disk          detector.Disk
	reported      bool
}

func newDiskEvidence() *diskEvidence {
	return &diskEvidence{hosts: map[haven.HostID]*diskSuspect{}, lists: map[string][]diskwatch.Disk{}}
}

// begin reserves a suspect for one round of requests. It returns false if one is in progress.
func (e *diskEvidence) begin(host haven.HostID, now time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, s := range e.hosts {
		if !s.busy && now.Sub(s.asked) > diskWatchTTL {
			delete(e.hosts, id)
		}
	}
	if len(e.hosts) == 0 {
		clear(e.lists)
	}
	s := e.hosts[host]
	if s == nil {
		s = &diskSuspect{observers: map[haven.HostID]*diskObserver{}}
		e.hosts[host] = s
	}
	if s.busy {
		return false
	}
	s.busy, s.asked = true, now
	return true
}

// End releases the reservation that [diskEvidence.begin] made.
func (e *diskEvidence) End(host haven.HostID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hosts[host].busy = false // The entry exists, because begin never deletes a busy one.
}

// observers returns the neighbours to ask: those already chosen that still see a disk, filled up from
// candidates, which are sorted best first.
func (e *diskEvidence) observers(host haven.HostID, candidates []haven.HostID, now time.Time) []haven.HostID {
	e.mu.Lock()
	defer e.mu.Unlock()
	known := e.hosts[host].observers
	var chosen, blind []haven.HostID
	for id, o := range known {
		if !slices.Contains(candidates, id) {
			continue
		}
		if now.Sub(o.chosenAt) < diskBlindAfter || now.Sub(o.lastSawFileAt) < diskBlindAfter {
			chosen = append(chosen, id)
		} else {
			blind = append(blind, id)
		}
	}
	slices.Sort(chosen)
	for _, id := range append(slices.DeleteFunc(slices.Clone(candidates), func(id haven.HostID) bool { return known[id] != nil }), blind...) {
		if len(chosen) >= diskNeighbours {
			break
		}
		if o := known[id]; o != nil {
			o.chosenAt = now
		} else {
			known[id] = &diskObserver{chosenAt: now}
		}
		chosen = append(chosen, id)
	}
	return chosen
}

// record stores an observer's answer about a host. Hosts share no clock, so the answer states the age of its
// reading, and that age is subtracted from the time of arrival. at and arrived are both the time of arrival:
// as a time.Time and on the detector's clock.
func (e *diskEvidence) record(host, observer haven.HostID, a peer.DiskAnswer, at time.Time, arrived time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	o := e.hosts[host].observers[observer]
	if o == nil { // The observer is the master itself, which is not among the chosen neighbours.
		o = &diskObserver{chosenAt: at}
		e.hosts[host].observers[observer] = o
	}
	if a.UsableFiles > 0 {
		o.lastSawFileAt = at
	}
	o.reported = true
	o.disk = detector.Disk{
		Observer: observer, Active: a.Active, At: ago(arrived, max(0, a.Age.Duration())), Quiet: max(0, a.SinceLastChange.Duration()),
		Span: a.UnchangedFor.Duration(), Why: a.Why,
	}
}

// view returns each observer's last answer about a host.
func (e *diskEvidence) view(host haven.HostID) []detector.Disk {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.hosts[host]
	if s == nil {
		return nil
	}
	var disks []detector.Disk
	for _, o := range s.observers {
		if o.reported {
			disks = append(disks, o.disk)
		}
	}
	slices.SortFunc(disks, func(a, b detector.Disk) int { return cmp.Compare(a.Observer, b.Observer) })
	return disks
}

// startDiskChecks starts checks of the suspects' disks, here and on some neighbours. It does not wait.
func (dp *DiskProbe) startDiskChecks(ctx context.Context, suspects []haven.HostID) {
	vms := sync.OnceValue(func() vmOwnership { return dp.collectOwnership(suspects...) })
	for _, suspect := range suspects {
		if dp.evidence.begin(suspect, time.Now()) {
			dp.d.Tasks.Go(func() {
				defer dp.evidence.End(suspect)
				dp.checkDisksOf(ctx, suspect, vms())
			})
		}
	}
}

func (dp *DiskProbe) checkDisksOf(ctx context.Context, suspect haven.HostID, vms vmOwnership) {
	q := peer.DiskRequest{Host: suspect, Term: dp.d.Consensus.Term()}
	q.Disks, q.Partial = dp.listDisks(suspect, vms)
	now := dp.d.Clock.At(time.Now())
	if last := dp.loop.hostReport(suspect, now); last.Heard {
		q.SilentFor = client.MillisOf(max(0, now-last.At-dp.d.Config.Current().Detection.ReportInterval))
	}
	candidates := slices.DeleteFunc(dp.neighbourOrder(suspect), func(id haven.HostID) bool {
		conf, _ := dp.d.Config.Current().Host(id)
		return conf.Role == haven.RoleWitness
	})
	var asks sync.WaitGroup
	defer asks.Wait()
	for _, observer := range dp.evidence.observers(suspect, candidates, time.Now()) {
		asks.Go(func() {
			ask, cancel := context.WithTimeout(ctx, dp.d.Config.Current().Detection.ProbeTimeout)
			defer cancel()
			answer, err := dp.d.Peers.Disks.Call(ask, observer, q)
			dp.recordAnswer(ctx, suspect, observer, answer, err)
		})
	}
	if dp.d.Hypervisor {
		answer, err := dp.activity(q)
		dp.recordAnswer(ctx, suspect, dp.d.Host, answer, err)
	}
}

// recordAnswer records an observer's answer and wakes the detection loop. If the request failed, the observer's
// previous answer remains, with its old timestamp.
func (dp *DiskProbe) recordAnswer(ctx context.Context, suspect, observer haven.HostID, answer peer.DiskAnswer, err error) {
	if err != nil {
		if ctx.Err() == nil {
			dp.d.Log.Debug("no answer to a request to check a suspected host's disks", "observer", observer, "host", suspect, "error", err)
		}
		return
	}
	at := time.Now()
	dp.evidence.record(suspect, observer, answer, at, dp.d.Clock.At(at))
	dp.loop.Wake()
}

// neighbourOrder lists all who could be asked about a suspect, best first and
// spread over zones.
func (dp *DiskProbe) neighbourOrder(suspect haven.HostID) []haven.HostID {
	last := dp.loop.Latest()
	var candidates []neighbour
	for _, id := range dp.d.Evidence.Connected(time.Now().Add(-2 * dp.d.Config.Current().Detection.SuspectAfter)) {
		conf, ok := dp.d.Config.Current().Host(id)
		if id == suspect || id == dp.d.Host || !ok {
			continue
		}
		candidates = append(candidates, neighbour{ID: id, Zone: conf.Zone, Reliable: dp.prober.isReliable(last, id)})
	}
	own, _ := dp.d.Config.Current().Host(dp.d.Host)
	best := chooseNeighbours(candidates, own.Zone, members.MaxHeartbeatReaders) // Each pick scans all candidates.
	order := slices.Clone(best)
	for _, c := range candidates {
		if !slices.Contains(best, c.ID) {
			order = append(order, c.ID)
		}
	}
	return order
}
