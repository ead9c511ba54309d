// Package latehosts finds the hosts that fell silent when this agent lost its own network or storage, and
// have not returned yet. The ports of a switch come back one by one, so such a host is probably healthy,
// and is not fenced for a while (P12). The package has no clock or I/O.
package latehosts

import (
	"maps"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// minLoss is how long a loss must last to count. An election can hide the majority for a moment.
	minLoss = time.Second
	// minStoreLoss applies instead to an agent that keeps its majority. Clustered storage stalls for a
	// while when one of its hosts hangs, and that host must be fenced at once.
	minStoreLoss = 40 * time.Second
	// minCephLoss replaces it where Ceph runs on the hosts. An OSD that has lost its monitor along with a host needs
	// up to 40 s to find another, and only then can Ceph mark that host's OSDs down and peer.
	minCephLoss = time.Minute
	// noticeDelay is the longest time that an agent needs to notice that it has lost its network or storage. A
	// host that had already been silent for longer than that failed for another reason.
	noticeDelay = 30 * time.Second
	// A host has returned once it has been active for steadyAfter, with no pause longer than maxPause.
	// A port can forward for a moment while its switch boots.
	steadyAfter = 10 * time.Second
	maxPause    = 5 * time.Second
	// maxWaits limits how far repeated outages extend one host's wait.
	maxWaits = 3
)

// Input is what an agent knows at one moment.
type Input struct {
	// NoMajority is set while this agent cannot reach a majority of the hosts, and NoStore while it can use none
	// of its heartbeat stores.
	NoMajority, NoStore bool
	// RunsCeph is set if this host runs a Ceph monitor or OSD, so that the failure of another host can stall the stores.
	RunsCeph bool
	// Blind is set while this agent cannot evaluate other hosts. That time does not count towards Wait.
	Blind bool
	// Wait is how long hosts may take to return.
	Wait time.Duration
	// LastActive has the time of the last sign of life of each other host that has given one.
	LastActive map[haven.HostID]time.Duration
}

// Tracker follows the outages of one agent. The zero value is ready for use.
type Tracker struct {
	now             time.Duration
	majority, store loss
	late            map[haven.HostID]*lateHost
}

// loss tracks whether, and since when, this agent has been without its majority or without its stores.
type loss struct {
	lost, counted bool
	since         time.Duration
}

// becameOutage reports true once for each loss, when it has lasted long enough.
func (l *loss) becameOutage(now time.Duration, lost bool, least time.Duration) bool {
	if lost != l.lost {
		*l = loss{lost: lost, since: now}
	}
	if !lost || l.counted || now-l.since < least {
		return false
	}
	l.counted = true
	return true
}

type lateHost struct {
	waited, total time.Duration // since the last outage, and since the first
	// first and last are the ends of its latest series of signs of life.
	first, last time.Duration
}

// Step applies the input at the time now.
func (t *Tracker) Step(now time.Duration, in Input) {
	elapsed := now - t.now
	t.now = now
	maps.DeleteFunc(t.late, func(id haven.HostID, h *lateHost) bool {
		if !in.Blind {
			h.waited += elapsed
			h.total += elapsed
		}
		return h.returned(in.LastActive[id]) || h.remainingWait(in.Wait) <= 0
	})
	if t.majority.becameOutage(now, in.NoMajority, minLoss) {
		t.startWaiting(t.majority.since, in)
	}
	if t.store.becameOutage(now, in.NoStore, t.leastStoreLoss(in)) {
		t.startWaiting(t.store.since, in)
	}
}

// leastStoreLoss returns how long a loss of the stores must last to count.
func (t *Tracker) leastStoreLoss(in Input) time.Duration {
	switch {
	case t.majority.counted:
		return minLoss
	case in.RunsCeph:
		return minCephLoss
	}
	return minStoreLoss
}

// startWaiting starts the wait for all hosts that were active when a loss began.
func (t *Tracker) startWaiting(began time.Duration, in Input) {
	if t.late == nil {
		t.late = map[haven.HostID]*lateHost{}
	}
	for _, h := range t.late {
		h.waited = 0
	}
	for id, at := range in.LastActive {
		if began-at <= noticeDelay && in.Wait > 0 {
			t.late[id] = &lateHost{first: t.now, last: t.now}
		}
	}
}

// returned records the host's last sign of life, and reports whether it is back.
func (h *lateHost) returned(active time.Duration) bool {
	if active-h.last > maxPause {
		h.first = active
	}
	h.last = max(h.last, active)
	return h.last-h.first >= steadyAfter
}

func (h *lateHost) remainingWait(wait time.Duration) time.Duration {
	return min(wait-h.waited, maxWaits*wait-h.total)
}

// RemainingWait returns how much of a wait is left for a host, or 0 if it is not awaited.
func (t *Tracker) RemainingWait(host haven.HostID, wait time.Duration) time.Duration {
	if h := t.late[host]; h != nil {
		return h.remainingWait(wait)
	}
	return 0
}
