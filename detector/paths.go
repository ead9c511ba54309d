package detector

import (
	"time"

	"github.com/haven-ha/haven"
)

// hostView is the state of each path to one host during one Step.
type hostView struct {
	*clusterView
	h  *Host
	st *hostState

	reportsExpected bool // this agent expects reports from it
	reportFresh     bool
	connected       bool // its agent is up on the network
	agentHeartbeat  haven.Tri
	helperHeartbeat haven.Tri
	disksActive     haven.Tri
	storeless       bool // it writes no storage heartbeats
	power           powerResult
	failedNow       bool     // this Step met every condition of the verdict failed
	stores          []string // where a stopped heartbeat of it is evidence
	storeBuf        [4]string
}

// readPaths evaluates the reports, storage heartbeats and disks.
func (s *hostView) readPaths() {
	s.storeless = s.cfg.Stores == 0 || s.h.Storeless
	s.reportsExpected = s.in.Self.Master || s.h.Report.Expected
	s.reportFresh = s.h.ID == s.in.Self.Host || (s.h.Report.Heard && s.now-s.reportAt() <= s.cfg.SuspectAfter)
	if !s.storeless {
		s.stores = s.usableStores(s.h, s.storeBuf[:0])
		s.agentHeartbeat = s.heartbeatState(WriterAgent)
		s.helperHeartbeat = s.heartbeatState(WriterHelper)
	}
	s.disksActive = s.diskActivity()
}

// reportAt is when the host's agent was last heard directly.
func (s *hostView) reportAt() time.Duration {
	if s.h.ID == s.in.Self.Host {
		return s.now
	}
	if !s.h.Report.Heard {
		return s.st.firstSeen
	}
	return min(s.h.Report.At, s.now)
}

// recordActivity updates the times of the last signs of life, and reports whether there is a new one.
// These times only advance, so the caller may drop old evidence.
func (s *hostView) recordActivity() bool {
	st := s.st
	if s.reportsExpected && !st.expected {
		st.expectedSince = s.now
		if s.in.Self.Master {
			st.expectedSince = min(s.in.Self.MasterSince, s.now)
		}
	}
	st.expected = s.reportsExpected

	newActivity := false
	possiblyActive := func(mark *moment, at time.Duration) {
		if mark != nil {
			mark.advance(at)
		}
		newActivity = st.lastActive.advance(at) || newActivity
	}
	certainlyActive := func(mark *moment, at time.Duration) {
		at = min(at, s.now)
		possiblyActive(mark, at)
		st.lastCertain.advance(at)
	}
	var agent moment // its last report or answered probe
	if s.h.Report.Heard || s.h.ID == s.in.Self.Host {
		certainlyActive(&st.lastNetwork, s.reportAt())
		agent.advance(s.reportAt())
	}
	for i := range s.h.Probes {
		p := &s.h.Probes[i]
		if !p.answeredBy(s.now) {
			continue
		}
		switch {
		case p.Kind == haven.EvidenceProbeAgent:
			certainlyActive(&st.lastNetwork, p.Finished)
			agent.advance(p.Finished)
		case p.Kind == haven.EvidenceProbeTCP && s.h.ShutdownOverdue:
			st.lastCertain.advance(p.Finished)
		default:
			certainlyActive(&st.lastHelper, p.Finished)
		}
	}
	agentHeartbeat := s.recordHeartbeats(possiblyActive)
	for i := range s.h.Disks {
		if d := &s.h.Disks[i]; d.Active == haven.Yes && d.At <= s.now {
			certainlyActive(nil, d.At-max(0, d.Quiet))
		}
	}
	s.recordLeave(agent, agentHeartbeat)
	s.recordGossip(agent, certainlyActive)
	s.connected = s.connected || s.reportFresh || s.answersProbe()
	return newActivity
}

// recordHeartbeats records heartbeat changes as signs of life. It returns the time of the agent's last
// heartbeat that did not announce a stop.
func (s *hostView) recordHeartbeats(possiblyActive func(*moment, time.Duration)) (agent moment) {
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if !b.changeSeenBy(s.now) {
			continue
		}
		if sure := earliestWrite(b); sure.ok {
			s.st.lastCertain.advance(sure.at)
		}
		if b.Writer == WriterHelper {
			possiblyActive(&s.st.lastHelper, b.ChangedAt)
			continue
		}
		possiblyActive(nil, b.ChangedAt)
		if b.Left == haven.LeaveNone && b.Moving == haven.Yes {
			agent.advance(b.ChangedAt)
		}
	}
	return agent
}

// recordLeave keeps an announced stop until the agent returns: gossip forgets the announcement, and a
// restarted agent must be evaluated like any other. Messages that were in flight at the stop arrive
// shortly after it, and do not count as a return.
func (s *hostView) recordLeave(agent, heartbeat moment) {
	st, g := s.st, &s.h.Gossip
	announced := func(reason haven.LeaveReason, at time.Duration) {
		if reason == haven.LeaveNone || at > s.now {
			return
		}
		if st.left == haven.LeaveNone || at > st.leftAt { // The latest announcement counts.
			st.left, st.leftAt = reason, at
		}
	}
	if g.State == GossipLeft {
		announced(g.Left, g.Since)
	}
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.Writer != WriterAgent || b.Absent {
			continue
		}
		if s.recent(b.ReadAt) && !b.inOtherBoot(s.h.Boot) {
			announced(b.Left, b.ChangedAt)
		}
	}
	if s.rebootedWithoutAgent() || s.leaveEnded(agent, heartbeat) {
		st.left = haven.LeaveNone
	}
}

// leaveEnded reports whether an announced stop no longer explains the agent's silence. The instants are
// those of its last activity on the network and on a store.
func (s *hostView) leaveEnded(agent, heartbeat moment) bool {
	st, g := s.st, &s.h.Gossip
	settled := st.leftAt + s.cfg.SuspectAfter
	switch {
	case agent.after(settled), heartbeat.after(settled): // The agent is active again.
		return true
	case g.State == GossipAlive && g.Since > st.leftAt && g.Since <= s.now: // It has rejoined gossip.
		return true
	default: // A shutdown explains the silence only until the host is due back.
		return st.left == haven.LeaveShutdown && s.h.ShutdownOverdue
	}
}

// agentStartTimeout is how long after a boot the helper may run without the agent, which starts later.
const agentStartTimeout = time.Minute

// rebootedWithoutAgent reports whether the helper has sent heartbeats from an unregistered boot for
// agentStartTimeout. It tracks since when, so each Step must call it.
func (s *hostView) rebootedWithoutAgent() bool {
	up := false
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.Writer == WriterHelper && s.advancesInOtherBoot(b) {
			up = true
		}
	}
	if !up {
		s.st.rebootedAt = moment{}
	} else if !s.st.rebootedAt.ok {
		s.st.rebootedAt.advance(s.now)
	}
	return up && s.now-s.st.rebootedAt.at >= agentStartTimeout
}

// advancing reports whether a recent reading counts the heartbeat as advancing.
func (s *hostView) advancing(b *Heartbeat) bool { return b.advances() && s.recent(b.ReadAt) }

// advancesInBoot reports whether b is advancing, and is from the host's registered boot.
func (s *hostView) advancesInBoot(b *Heartbeat) bool { return s.advancing(b) && b.inBoot(s.h.Boot) }

// advancesInOtherBoot reports whether b is advancing, and is from another boot than the registered one.
func (s *hostView) advancesInOtherBoot(b *Heartbeat) bool {
	return s.advancing(b) && b.inOtherBoot(s.h.Boot)
}

// showsRunning reports whether b shows that the writer w runs. A heartbeat that announces a stop does not.
func (s *hostView) showsRunning(b *Heartbeat, w Writer) bool {
	return b.Writer == w && s.advancing(b) && b.Left == haven.LeaveNone
}

// recordGossip evaluates the gossip state alive. The change to alive is a sign of life. That the state
// persists may only mean that gossip is slow: for a host that is suspected or should report here, it
// counts only after GossipLag.
func (s *hostView) recordGossip(agent moment, certainlyActive func(*moment, time.Duration)) {
	g, st := &s.h.Gossip, s.st
	if g.State != GossipAlive || g.Since > s.now {
		return
	}
	certainlyActive(&st.lastNetwork, g.Since)
	last := max(st.firstSeen, g.Since)
	if agent.ok {
		last = max(last, agent.at)
	}
	if st.suspected {
		last = max(last, st.suspectedSince)
	}
	if s.now-last >= s.cfg.GossipLag || (!s.reportsExpected && !st.suspected) {
		s.connected = true
		certainlyActive(&st.lastNetwork, s.now)
	}
}

// answersProbe reports whether the agent answered any observer within ProbeFresh.
func (s *hostView) answersProbe() bool {
	for i := range s.h.Probes {
		p := &s.h.Probes[i]
		if p.Kind == haven.EvidenceProbeAgent && p.answeredBy(s.now) && s.now-p.Finished <= s.cfg.ProbeFresh {
			return true
		}
	}
	return false
}

// silentSince returns the start of a path's silence: its last sign of life, or when this agent began to
// observe the host reliably, whichever is later.
func (s *hostView) silentSince(mark moment) time.Duration {
	since := max(s.st.firstSeen, s.trustedSince)
	if mark.ok {
		since = max(since, mark.at)
	}
	return since
}

// allSilentSince returns since when all paths have been both observable and silent.
func (s *hostView) allSilentSince() time.Duration {
	since := s.silentSince(s.st.lastActive)
	for _, store := range s.stores {
		since = max(since, s.m.storeSince[store])
	}
	return since
}

// networkDown reports whether the agent has been silent for Config.Silence and answers no neighbour.
func (s *hostView) networkDown() bool {
	return !s.connected && s.now-s.silentSince(s.st.lastNetwork) >= s.cfg.Silence &&
		s.probeResult(haven.EvidenceProbeAgent, s.now-s.cfg.Silence, never) == haven.No
}

const never = time.Duration(-1 << 62)

// probeResult combines the probes of one kind that finished later than after and started no earlier than start.
// Any answer gives Yes, whoever got it. No needs the latest probe of every reliable observer to have
// failed, including at least one besides this agent (but see Self.Pair). Failures that unreliable
// observers report are ignored.
func (s *hostView) probeResult(kind haven.EvidenceKind, after, start time.Duration) haven.Tri {
	neighbour, reported := false, true
	for i := range s.h.Probes {
		p := &s.h.Probes[i]
		inWindow := p.Started >= start && p.Finished > after && p.Finished <= s.now
		if p.Kind != kind || !inWindow {
			continue
		}
		if p.Result == haven.Yes {
			return haven.Yes
		}
		if s.m.reliable[p.Observer] == nil || p.Observer == s.h.ID || s.h.superseded(i, s.now) {
			continue
		}
		if p.Result == haven.Unknown {
			reported = false
		}
		asNeighbour := p.Observer != s.in.Self.Host || s.in.Self.Pair
		if p.Result == haven.No && asNeighbour {
			neighbour = true
		}
	}
	if neighbour && reported {
		return haven.No
	}
	return haven.Unknown
}

// superseded reports whether the same observer made a later probe of the same kind. On a tie, the one
// later in the list wins.
func (h *Host) superseded(i int, now time.Duration) bool {
	p := &h.Probes[i]
	for k := len(h.Probes) - 1; k >= 0; k-- { // The newest are usually last.
		q := &h.Probes[k]
		later := q.Finished > p.Finished || (q.Finished == p.Finished && k > i)
		if !later || q.Finished > now {
			continue
		}
		if q.Kind == p.Kind && q.Observer == p.Observer {
			return true
		}
	}
	return false
}

// heartbeatState combines one writer's heartbeats. It is Yes if any reader sees one advance. It is No if
// the heartbeat is stale on every usable store that has it, and there is such a store. Otherwise it is
// Unknown. A helper that never wrote to a store counts as stale there.
func (s *hostView) heartbeatState(w Writer) haven.Tri {
	for i := range s.h.Heartbeats {
		if s.showsRunning(&s.h.Heartbeats[i], w) {
			return haven.Yes
		}
	}
	state := haven.Unknown
	for _, store := range s.stores {
		switch back, dated := s.m.storeSince[store]; {
		case !dated, s.now-back <= s.cfg.StaleAfter: // The writers need time to resume.
			return haven.Unknown
		case s.stoppedOn(store, w, s.stale):
			state = haven.No
		case s.neverWrittenOn(store, w): // Like a store that cannot be read, it leaves the answer to the others.
		default:
			return haven.Unknown
		}
	}
	return state
}

// neverWrittenOn reports whether the store has a reliable reader, and none of them finds a record of the
// writer. The host has then never reached that store, or has other storage mounted under its name.
func (s *hostView) neverWrittenOn(store string, w Writer) bool {
	absent := false
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.Writer != w || b.Store != store || !s.reliableReading(b) {
			continue
		}
		if !b.Absent {
			return false
		}
		absent = true
	}
	return absent
}

// heartbeatKnownRecent reports whether any reader that saw the writer's heartbeat advance knows that the change
// is recent. After a storage outage, the last heartbeat of a dead host looks new too.
func (s *hostView) heartbeatKnownRecent(w Writer) bool {
	for i := range s.h.Heartbeats {
		if b := &s.h.Heartbeats[i]; s.showsRunning(b, w) && !b.Undated {
			return true
		}
	}
	return false
}

// stoppedOn reports whether a reliable reading of the writer's heartbeat on the store passes the test stopped.
func (s *hostView) stoppedOn(store string, w Writer, stopped func(*Heartbeat) bool) bool {
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.Writer != w || b.Store != store {
			continue
		}
		if s.reliableReading(b) && stopped(b) {
			return true
		}
	}
	return false
}

// reliableReading reports whether b is a recent reading by an observer that has verified the store.
func (s *hostView) reliableReading(b *Heartbeat) bool {
	return s.recent(b.ReadAt) && s.readsReliably(b.Reader, b.Store, s.h)
}

// stale reports whether the reader itself reports the heartbeat stale, and first saw it more than StaleAfter ago.
func (s *hostView) stale(b *Heartbeat) bool {
	if b.Absent {
		return b.Writer == WriterHelper // A host need not have a helper, but its agent must have written.
	}
	return b.Moving == haven.No && s.now-b.ChangedAt > s.cfg.StaleAfter
}

// isolationFlags returns the flags in the agent's newest advancing heartbeat.
func (s *hostView) isolationFlags() (isolated, seesOthers haven.Tri) {
	newest := never
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.Writer == WriterAgent && b.advances() && b.ChangedAt > newest {
			newest = b.ChangedAt
			isolated = b.Isolated
			seesOthers = b.SeesOthers
		}
	}
	return isolated, seesOthers
}

// diskActivity combines the disk observations. Activity counts from any observer, but idleness only from a
// reliable one.
func (s *hostView) diskActivity() haven.Tri {
	idle := haven.Unknown
	for i := range s.h.Disks {
		d := &s.h.Disks[i]
		if d.At > s.now || s.now-d.At >= s.cfg.Silence {
			continue
		}
		switch {
		case d.Active == haven.Yes:
			return haven.Yes
		case d.Active == haven.No && s.m.reliable[d.Observer] != nil:
			idle = haven.No
		}
	}
	return idle
}

// helperState reports whether the host runs apart from its agent: it combines the helper's probes and
// heartbeat with the kernel's answers to TCP probes.
func (s *hostView) helperState() haven.Tri {
	switch {
	case s.helperHeartbeat == haven.Yes, s.answersWithoutAgent():
		return haven.Yes
	case s.st.lastHelper.within(s.now, s.cfg.Silence):
		return haven.Unknown // It has not been silent for long enough.
	case s.probeResult(haven.EvidenceProbeHelper, s.now-s.cfg.Silence, never) == haven.No && (s.storeless || s.helperHeartbeat == haven.No):
		return haven.No
	}
	return haven.Unknown
}

// answersWithoutAgent reports whether the host's helper or its kernel answers probes. A kernel still answers in a
// stuck shutdown, so it does not count then.
func (s *hostView) answersWithoutAgent() bool {
	return s.answered(haven.EvidenceProbeHelper) || (s.answered(haven.EvidenceProbeTCP) && !s.h.ShutdownOverdue)
}

// answered reports whether any observer's latest probe of this kind was answered within half of
// Config.Silence. Probes repeat every quarter of it.
func (s *hostView) answered(kind haven.EvidenceKind) bool {
	for i := range s.h.Probes {
		p := &s.h.Probes[i]
		if p.Kind != kind || !p.answeredBy(s.now) {
			continue
		}
		if s.now-p.Finished <= s.cfg.Silence/2 && !s.h.superseded(i, s.now) {
			return true
		}
	}
	return false
}

// roundSilent reports whether the round from start until now found no sign of life on any path. Heartbeats
// need not be stale yet. The verdict checks that separately, so the two waits overlap.
func (s *hostView) roundSilent(start time.Duration) bool {
	probed := func(kind haven.EvidenceKind) haven.Tri { return s.probeResult(kind, start, never) }
	switch {
	case s.connected:
		return false
	case probed(haven.EvidenceProbeAgent) != haven.No, probed(haven.EvidenceProbeHelper) != haven.No:
		return false // Both must have failed. An unknown result is not silence.
	case !s.h.ShutdownOverdue && probed(haven.EvidenceProbeTCP) == haven.Yes:
		return false // Its kernel answers, and not from a stuck shutdown.
	}
	return s.storageSilent(start)
}

// storageSilent is the part of roundSilent that checks heartbeats and disks.
func (s *hostView) storageSilent(start time.Duration) bool {
	if s.storeless {
		return s.disksAllowFailure()
	}
	// A change exactly at start belongs to the previous round.
	unchanged := func(b *Heartbeat) bool { return b.Absent || b.ChangedAt <= start }
	for _, store := range s.stores {
		if s.now-s.m.storeSince[store] <= s.cfg.StaleAfter {
			return false // It is back for some readers, but perhaps not yet for the host.
		}
		if !s.stoppedOn(store, WriterAgent, unchanged) || !s.stoppedOn(store, WriterHelper, unchanged) {
			return false
		}
	}
	return len(s.stores) > 0 && s.disksActive != haven.Yes && !s.mayStillWrite()
}

// disksAllowFailure reports whether the disks of a host without storage heartbeats allow the verdict
// failed: they are idle, or FenceWithoutStore waives that.
func (s *hostView) disksAllowFailure() bool {
	switch {
	case s.disksActive == haven.No:
		return true
	case s.disksActive != haven.Unknown, s.mayStillWrite(): // The setting never overrides observed writes.
		return false
	default:
		return s.cfg.FenceWithoutStore && s.cfg.Stores == 0
	}
}

// mayStillWrite reports whether the host had the verdict unreachable during this suspicion, and its disks
// have not been found idle since. Guests write in bursts, so a lack of readings does not show that they
// stopped.
func (s *hostView) mayStillWrite() bool { return s.st.wasUnreachable && s.disksActive != haven.No }
