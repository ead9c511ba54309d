package detect

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// neighbour is an agent that could be asked about a suspect.
type neighbour struct {
	ID   haven.HostID
	Zone string
	// Reliable means that it is healthy, not suspected, and reports no trouble with its own network or
	// loop. Evidence from other neighbours does not count for a verdict.
	Reliable bool
	// Unresponsive means that it did not answer the last request.
	Unresponsive bool
	// lacksHeartbeats means that it does not read the suspect's heartbeats, like most hosts of a large cluster.
	lacksHeartbeats bool
	// LastAskedRound is the number of the round in which it was last asked; 0 for never.
	LastAskedRound uint64
}

func (n neighbour) rank() int {
	switch {
	case n.Unresponsive:
		return 3 // A missing answer delays a verdict by a whole window.
	case !n.Reliable:
		return 2
	case n.lacksHeartbeats:
		return 1
	}
	return 0
}

// chooseNeighbours picks at most n candidates. It prefers the lowest rank, then zones with fewer
// observers (the caller counts as one in ownZone), then the candidates asked least recently.
func chooseNeighbours(candidates []neighbour, ownZone string, n int) []haven.HostID {
	left := slices.Clone(candidates)
	taken := map[string]int{ownZone: 1}
	var chosen []haven.HostID
	for len(chosen) < n && len(left) > 0 {
		best := slices.MinFunc(left, func(a, b neighbour) int {
			return cmp.Or(
				cmp.Compare(a.rank(), b.rank()), cmp.Compare(taken[a.Zone], taken[b.Zone]),
				cmp.Compare(a.LastAskedRound, b.LastAskedRound), cmp.Compare(a.ID, b.ID))
		})
		chosen = append(chosen, best.ID)
		taken[best.Zone]++
		left = slices.DeleteFunc(left, func(c neighbour) bool { return c.ID == best.ID })
	}
	return chosen
}

// unresponsiveFor is how long a neighbour that did not answer is ranked last.
const unresponsiveFor = time.Minute

// maxMisses is how many answers a neighbour may miss, each within unresponsiveFor of the last, before the
// detector stops waiting for it. Otherwise one flapping link would hold back every verdict.
const maxMisses = 3

// misses counts the answers that a neighbour has missed lately.
type misses struct {
	count         int
	last          time.Time
	answeredSince bool
}

// askedNeighbours remembers who was asked about suspects, and who did not answer. It is
// bounded by the number of hosts.
type askedNeighbours struct {
	mu        sync.Mutex
	count     uint64
	lastRound map[haven.HostID]uint64
	missed    map[haven.HostID]misses
}

// recordRound records the neighbours that are asked in a new round.
func (q *askedNeighbours) recordRound(ids []haven.HostID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.count++
	if q.lastRound == nil {
		q.lastRound = map[haven.HostID]uint64{}
	}
	for _, id := range ids {
		q.lastRound[id] = q.count
	}
}

// recordAnswer records whether a neighbour answered a request. It returns false if the neighbour did not answer
// and has missed more than maxMisses answers. The caller then acts as if it had not asked that neighbour.
func (q *askedNeighbours) recordAnswer(id haven.HostID, ok bool, at time.Time) (counts bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	m := q.missed[id]
	if at.Sub(m.last) >= unresponsiveFor {
		m.count = 0
	}
	// One stall makes it miss the requests about all suspects at once, which counts as one miss.
	if m.answeredSince = ok; !ok && at.Sub(m.last) >= time.Second/2 {
		m.count, m.last = m.count+1, at
	}
	if q.missed == nil {
		q.missed = map[haven.HostID]misses{}
	}
	q.missed[id] = m
	return ok || m.count <= maxMisses
}

// History returns when a neighbour was last asked, and whether it failed to answer within unresponsiveFor.
func (q *askedNeighbours) History(id haven.HostID, now time.Time) (turn uint64, deaf bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	m := q.missed[id]
	return q.lastRound[id], !m.answeredSince && now.Sub(m.last) < unresponsiveFor
}

// NeighboursFor chooses whom to ask about a suspect. Only agents that report to
// this one are asked, and never the suspect.
func (pr *Prober) NeighboursFor(suspect haven.HostID, n int) []haven.HostID {
	now := time.Now()
	last := pr.loop.Latest()
	var candidates []neighbour
	since := now.Add(-2 * pr.d.Config.Current().Detection.SuspectAfter)
	ids := pr.d.Evidence.Connected(since)
	if !slices.ContainsFunc(ids, func(id haven.HostID) bool { return id != suspect && id != pr.d.Host }) {
		ids = pr.d.Evidence.Reporting(since) // A host whose shutdown is stuck may be the only one left to ask.
	}
	for _, id := range ids {
		conf, ok := pr.d.Config.Current().Host(id)
		if id == suspect || id == pr.d.Host || !ok {
			continue
		}
		c := neighbour{ID: id, Zone: conf.Zone, Reliable: pr.isReliable(last, id)}
		c.lacksHeartbeats = pr.d.Hosts.Large() && last != nil && !slices.Contains(last.WatchedByReader[id], suspect)
		c.LastAskedRound, c.Unresponsive = pr.asked.History(id, now)
		candidates = append(candidates, c)
	}
	own, _ := pr.d.Config.Current().Host(pr.d.Host)
	chosen := chooseNeighbours(candidates, own.Zone, n)
	pr.asked.recordRound(chosen)
	return chosen
}

// isReliable reports whether a host is a good choice to probe a suspect: it looks well to the
// detector, and its own self-check has found no fault.
func (pr *Prober) isReliable(last *Result, id haven.HostID) bool {
	j, known := last.Host(id)
	rep := pr.d.Evidence.ReportOf(id)
	looksWell := known && !j.Suspected && goodNeighbour(j)
	noOwnFault := rep != nil && rep.Observer.Majority != haven.No && rep.Observer.LoopOK != haven.No
	return looksWell && noOwnFault
}

// goodNeighbour reports whether a verdict shows that a host's network works. A host that lost a store
// can still probe.
func goodNeighbour(j detector.HostResult) bool {
	return j.Verdict == haven.VerdictHealthy || j.Verdict == haven.VerdictStorageLost
}
