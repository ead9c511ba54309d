package sim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// Ceph's default timers, with the names of its options.
const (
	osdPingInterval   = 6 * time.Second  // osd_heartbeat_interval
	osdGrace          = 20 * time.Second // osd_heartbeat_grace, from the first unanswered ping
	osdReportInterval = 5 * time.Second  // osd_mon_report_interval
	monLeaseTimeout   = 10 * time.Second // mon_lease times mon_lease_ack_timeout_factor
	monElection       = 5 * time.Second  // mon_election_timeout, which an election takes unless all monitors answer
	monClientTimeout  = 30 * time.Second // mon_client_ping_timeout
	monClientInterval = 10 * time.Second // mon_client_ping_interval
	mapCommit         = time.Second      // paxos_propose_interval
)

// cephMajority is both the monitors' quorum and the pool's min_size.
const cephMajority = 2

// Times that depend on the hardware. They are estimates.
const (
	shortestPeering, longestPeering = time.Second, 5 * time.Second
	// The daemons start that long after Haven's agent.
	earliestCephStart, latestCephStart = 5 * time.Second, 90 * time.Second
)

// cephNode is the monitor and the OSD of one host.
type cephNode struct {
	boot     haven.BootID
	startsAt time.Duration // when the daemons of that boot run
	answers  bool          // they run, and reach Ceph's network
	changed  time.Duration // when answers last changed
	// upIn is the boot in which the monitors marked the OSD up, or "" if they have marked it down.
	upIn      haven.BootID
	stoppedIn haven.BootID  // the boot that stopped its OSD, so that the other OSDs were refused
	detection time.Duration // how long the others need to have the silent OSD marked down
}

func (n *cephNode) serves() bool { return n.answers && n.upIn == n.boot }

// blocks reports whether writes wait for an OSD that will not answer. Each has a copy of every object.
func (n *cephNode) blocks() bool { return n.upIn != "" && !n.serves() }

// ceph is storage on three hypervisors, each with a monitor and an OSD. Its pool has size 3 and min_size 2.
type ceph struct {
	c *Cluster

	mu           sync.Mutex
	r            *rand.Rand
	nodes        []cephNode
	electedAt    time.Duration // when the monitors' latest election ends
	peeringUntil time.Duration
	stalled      bool
}

// startCeph puts all stores and datastores on a healthy Ceph. The hosts must have been switched on.
func (c *Cluster) startCeph() {
	if len(c.hosts) != 3 || c.s.Witnesses > 0 || c.s.NFS {
		panic("Scenario.Ceph needs three hypervisors, and no NFS")
	}
	c.ceph = &ceph{c: c, r: rand.New(rand.NewPCG(c.s.Seed, 0xce9))}
	for _, h := range c.hosts {
		c.ceph.nodes = append(c.ceph.nodes, cephNode{boot: h.Boot(), upIn: h.Boot(), answers: true})
	}
	c.wg.Go(c.ceph.run)
}

// CephStalls reports whether Ceph answers no host's requests.
func (c *Cluster) CephStalls() bool {
	c.ceph.mu.Lock()
	defer c.ceph.mu.Unlock()
	return c.ceph.stalled
}

// pauses reports whether a host's requests wait only until Ceph has noticed the loss or return of a host.
func (s *ceph) pauses(h *Host) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stalled && s.count((*cephNode).serves) >= cephMajority && !s.c.stores[0].isCutOff(h.ID)
}

// serves reports whether a host's daemons work.
func (s *ceph) serves(h *Host) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes[h.n].serves() && s.nodes[h.n].boot == h.Boot() && !h.frozen()
}

func (s *ceph) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.r.Int64N(int64(most-least)))
}

func (s *ceph) run() {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.step()
		case <-s.c.quit:
			return
		}
	}
}

// step follows the hosts, and stalls or resumes the storage.
func (s *ceph) step() {
	now := s.c.Now()
	s.mu.Lock()
	for i, h := range s.c.hosts {
		s.observe(&s.nodes[i], h, now)
	}
	if s.hasQuorum(now) {
		s.updateMap(now)
	}
	why := s.whyStalled(now)
	changed := s.stalled != (why != "")
	s.stalled = why != ""
	s.mu.Unlock()
	if !changed {
		return
	}
	if why == "" {
		s.c.recordFault(false, nil, "Ceph answers again")
	} else {
		s.c.recordFault(true, nil, "Ceph stalls: "+why)
	}
	for _, store := range s.c.stores {
		store.stall(why != "")
	}
	for _, d := range s.c.datastores {
		d.access.stall(why != "")
	}
}

// observe records whether a host's daemons answer. Each change leads to an election among the monitors.
func (s *ceph) observe(n *cephNode, h *Host, now time.Duration) {
	if boot := h.Boot(); boot != n.boot {
		n.boot, n.startsAt = boot, now+s.c.s.BootTakes+s.between(earliestCephStart, latestCephStart)
	}
	answers := n.boot != "" && now >= n.startsAt && !h.frozen() && !s.c.stores[0].isCutOff(h.ID)
	if answers == n.answers {
		return
	}
	n.answers, n.changed = answers, now
	switch {
	case !answers && n.upIn != "" && n.stoppedIn == n.upIn:
		n.detection, s.electedAt = mapCommit, now+monLeaseTimeout+monElection
	case !answers:
		n.detection, s.electedAt = s.drawDetection(), now+monLeaseTimeout+monElection
	case s.count(func(n *cephNode) bool { return n.answers }) < len(s.nodes):
		s.electedAt = now + monElection
	default:
		s.electedAt = now + mapCommit
	}
}

// drawDetection returns how long both other OSDs need to report a silent one. An OSD whose session
// was with the silent host's monitor must first find another.
func (s *ceph) drawDetection() time.Duration {
	reported := osdGrace + s.between(0, osdPingInterval) + s.between(0, osdReportInterval)
	if s.r.IntN(2) == 0 {
		reported = max(reported, monClientTimeout+s.between(0, monClientInterval))
	}
	return reported + mapCommit
}

func (s *ceph) count(is func(*cephNode) bool) (n int) {
	for i := range s.nodes {
		if is(&s.nodes[i]) {
			n++
		}
	}
	return n
}

func (s *ceph) hasQuorum(now time.Duration) bool {
	return now >= s.electedAt && s.count(func(n *cephNode) bool { return n.answers }) >= cephMajority
}

// updateMap marks the OSDs up that have returned, and a silent one down once both others have reported it
// (mon_osd_min_down_reporters). An OSD that has only just returned begins its own grace.
func (s *ceph) updateMap(now time.Duration) {
	var lastChange time.Duration
	for _, n := range s.nodes {
		lastChange = max(lastChange, n.changed)
	}
	for i := range s.nodes {
		switch n := &s.nodes[i]; {
		case n.answers && n.upIn != n.boot:
			s.mark(n, n.boot, now)
		case n.blocks() && now >= lastChange+n.detection:
			s.mark(n, "", now)
		}
	}
}

func (s *ceph) mark(n *cephNode, upIn haven.BootID, now time.Duration) {
	n.upIn, s.peeringUntil = upIn, now+s.between(shortestPeering, longestPeering)
}

// stopCleanly has a host's OSD ask the monitors to mark it down (osd_fast_shutdown_notify_mon), so that
// no grace applies. If the leading monitor stops with it, the others must first elect a new one.
func (s *ceph) stopCleanly(h *Host) {
	s.mu.Lock()
	defer s.mu.Unlock()
	leader := slices.IndexFunc(s.nodes, func(n cephNode) bool { return n.answers })
	switch n, now := &s.nodes[h.n], s.c.Now(); {
	case !n.serves() || !s.hasQuorum(now):
	case h.n == leader:
		n.stoppedIn = n.boot
	default:
		s.mark(n, "", now+mapCommit)
	}
}

// whyStalled returns why requests wait, or "".
func (s *ceph) whyStalled(now time.Duration) string {
	switch {
	case s.count((*cephNode).serves) < cephMajority:
		return "fewer than two hosts serve it"
	case slices.ContainsFunc(s.nodes, func(n cephNode) bool { return n.blocks() }):
		return "an OSD is silent, and not yet marked down"
	case now < s.peeringUntil:
		return "its OSDs peer"
	}
	return ""
}

// stall makes the requests of all hosts wait, or go on.
func (s *store) stall(stalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stalled = stalled
	s.wake("")
}

// isCutOff reports whether a host has lost the storage's network.
func (s *store) isCutOff(host haven.HostID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults[host] == StoreHangs
}
