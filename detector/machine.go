package detector

import (
	"time"

	"github.com/haven-ha/haven"
)

// Machine evaluates all hosts of a cluster from one agent's point of view. It has no clock, goroutine or
// I/O, and is not safe for concurrent use. Between steps it keeps the latest signs of life, the round
// counts and its requests for evidence. A new Machine has observed no silence yet, so it fails a host
// later, never sooner.
type Machine struct {
	cfg   Config
	now   time.Duration
	steps uint64
	hosts map[haven.HostID]*hostState

	trusted      bool
	trustedSince time.Duration
	holds        []Hold // the cluster-wide holds of the previous Step
	mass         massFailure

	storeSince map[string]time.Duration // since when each store has been usable

	reliable map[haven.HostID]*Observer // observers that pass their self-check; rebuilt by each Step
	stores   []string                   // buffer for clusterView.stores
	view     hostView                   // reused for each host
}

// New returns a Machine that uses cfg, or the errors of [Config.Validate].
func New(cfg Config) (*Machine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Machine{
		cfg:        cfg,
		hosts:      make(map[haven.HostID]*hostState),
		storeSince: make(map[string]time.Duration),
		reliable:   make(map[haven.HostID]*Observer),
	}, nil
}

// Config returns the settings that m uses.
func (m *Machine) Config() Config { return m.cfg }

// SetConfig makes m use cfg from the next Step on, and keeps its state. If cfg is invalid, nothing
// changes. Shorter timeouts would also apply to hosts that are already suspected, so the caller
// must postpone such a change.
func (m *Machine) SetConfig(cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	m.cfg = cfg
	return nil
}

// hostState is what a Machine keeps about one host between steps.
type hostState struct {
	seenAt uint64 // the last Step whose input had the host
	writer bool   // it is expected to write storage heartbeats

	firstSeen      time.Duration // when it was first evaluated
	lastNetwork    moment        // last sign of life of its agent on the network
	lastHelper     moment        // last sign of life of its helper or kernel, on the network or a store
	lastActive     moment        // last sign of life on any path
	lastCertain    moment        // the same, with heartbeats dated by earliestWrite
	boot           haven.BootID  // its newest registered boot
	bootAt         moment        // when that boot replaced an earlier one
	provedAt       moment        // since when the ledger has held a proof of this boot's end
	expected       bool          // its reports were expected at the last Step
	expectedSince  time.Duration // since when they have been expected
	connectedSince moment        // since when its agent has been continuously up on the network

	suspected      bool
	suspectedSince time.Duration
	rounds         int
	roundStart     time.Duration
	countStart     time.Duration // when the first of these rounds began

	failed         bool // see hostView.latchFailed
	wasUnreachable bool // see hostView.mayStillWrite

	left         haven.LeaveReason
	leftAt       time.Duration
	rebootedAt   moment // since when its helper has sent heartbeats from an unregistered boot
	verdict      haven.Verdict
	since        time.Duration
	hold         Hold
	dropouts     [maxFlapCount]time.Duration
	dropoutCount int    // in total; dropouts is a ring of the latest
	healthySince moment // since when it has been healthy without a break
	// lostOwnStorage is set while it has gone from healthy to storage-lost, and no outage explains that.
	lostOwnStorage bool

	quarantine Hold

	probed      moment // when probes were last asked for
	probedAlone bool   // no neighbour was available then
	powerRead   moment // when a power reading was last asked for
	offAt       moment // end of the first "off" reading, once probes were requested for it
}

// moment is an optional instant.
type moment struct {
	ok bool
	at time.Duration
}

// advance sets m to t if m is unset or earlier, and reports whether it did.
func (m *moment) advance(t time.Duration) bool {
	if m.ok && t <= m.at {
		return false
	}
	m.ok, m.at = true, t
	return true
}

// after reports whether m is set and later than t.
func (m moment) after(t time.Duration) bool { return m.ok && m.at > t }

// within reports whether m is set and less than d before now.
func (m moment) within(now, d time.Duration) bool { return m.ok && now-m.at < d }

// Step evaluates every host at the instant now. Call it about every 100 ms and when evidence arrives. Any
// rate is safe: time between calls completes no rounds, so a lower rate only delays verdicts. An instant
// before that of the previous Step is taken as that one.
func (m *Machine) Step(now time.Duration, in Input) Output {
	m.now = max(m.now, now)
	m.steps++
	v := m.viewCluster(&in)
	out := Output{Trusted: v.trusted, Hosts: make([]HostResult, len(in.Hosts))}
	for i := range in.Hosts {
		m.evaluate(&v, &in.Hosts[i], &out.Hosts[i])
	}
	m.applyLimits(&v, &in, &out)
	for i := range in.Hosts {
		m.commit(&v, &in.Hosts[i], &out, &out.Hosts[i])
	}
	m.forget(&out)
	return out
}

// evaluate finds the verdict of one host, before the limits that depend on all hosts.
func (m *Machine) evaluate(v *clusterView, h *Host, j *HostResult) {
	st := m.hosts[h.ID]
	s := &m.view
	*s = hostView{clusterView: v, h: h, st: st}
	s.readPaths()
	newActivity := s.recordActivity()
	if !h.Proved || st.boot != h.Boot {
		st.provedAt = moment{}
	}
	if h.Proved && !st.provedAt.ok {
		st.provedAt = moment{true, s.now}
	}
	if st.boot != h.Boot {
		if st.boot != "" {
			st.bootAt = moment{true, s.now}
		}
		st.boot, st.failed = h.Boot, false
	}
	if !s.connected {
		st.connectedSince = moment{}
	} else if !st.connectedSince.ok {
		st.connectedSince = moment{true, s.now}
	}
	m.updateSuspicion(s)
	m.countRounds(s, newActivity)
	s.power = s.evaluatePower()
	*j = HostResult{
		Host: h.ID, Was: st.verdict, Left: st.left,
		Suspected: st.suspected, SuspectedSince: st.suspectedSince,
		Rounds: st.rounds, RoundsNeeded: m.cfg.Rounds,
	}
	s.decide(j)
	s.latchFailed(j, newActivity)
	s.requestEvidence(j)
	if s.listsEvidence(j) {
		j.Evidence = s.evidence()
	}
}

// updateSuspicion starts or ends the suspicion of a host. It starts early, because a suspicion only causes
// probes and BMC readings.
func (m *Machine) updateSuspicion(s *hostView) {
	st, now := s.st, s.now
	silent := s.reportsExpected && now-max(s.reportAt(), st.expectedSince) > m.cfg.SuspectAfter
	gone := !s.reportFresh && (s.h.Gossip.State == GossipDead || s.agentHeartbeat == haven.No)
	// Only a report clears a host that should report here. For any other, the network path is enough.
	back := s.reportFresh || (!s.reportsExpected && s.connected && !gone)
	switch {
	case !s.h.Configured || s.h.ID == s.in.Self.Host || st.left != haven.LeaveNone:
		st.suspected = false
	case !st.suspected && (silent || gone):
		st.suspected, st.suspectedSince = true, now
		st.restartRounds(now)
	case st.suspected && back:
		st.suspected = false
	}
	if !st.suspected {
		st.rounds = 0
	}
	if !st.suspected || s.disksActive == haven.No {
		st.wasUnreachable = false
	}
}

func (st *hostState) restartRounds(now time.Duration) {
	st.rounds = 0
	st.roundStart = now
	st.countStart = now
}

// countRounds completes at most one probe round. A round counts once it has lasted Config.Round without a
// sign of life. The count restarts if a round is still inconclusive after twice that time, if this agent
// fails its self-check, or on a sign of life since the first round began. An older sign of life, which was
// only reported late, does not restart it.
func (m *Machine) countRounds(s *hostView, newActivity bool) {
	st, now := s.st, s.now
	switch {
	case !st.suspected:
	case (newActivity && st.lastActive.at > st.countStart) || !s.trusted:
		st.restartRounds(now)
	case now-st.roundStart < m.cfg.Round:
	case s.roundSilent(st.roundStart):
		st.rounds, st.roundStart = min(st.rounds+1, m.cfg.Rounds), now
	case now-st.roundStart >= 2*m.cfg.Round:
		st.restartRounds(now)
	}
}

// commit stores the final verdict, and updates the host's hold and quarantine.
func (m *Machine) commit(v *clusterView, h *Host, out *Output, j *HostResult) {
	st := m.hosts[h.ID]
	j.Changed = j.Verdict != st.verdict
	justConnected := st.connectedSince.within(v.now, 2*m.cfg.StaleAfter)
	droppedOut := st.dropsOut(j.Verdict, v.outage.Held(), justConnected)
	if j.Changed {
		st.verdict, st.since = j.Verdict, v.now
	}
	j.Since = st.since
	m.trackHold(out, h.ID, &st.hold, &j.Hold, func() string { return whyEnded(st.hold.Reason, j) })
	j.Hold.Alarm = j.Hold.Alarm || j.Distrust
	m.quarantine(st, out, j, droppedOut)
}

// dropsOut reports whether a Step's verdict adds a dropout. A loss of storage counts only when it ends, because
// it may turn out to be an outage for all hosts, which says nothing about this one. It does not count for a host that
// has just connected, whose store may be mounted or mapped later than its agent starts.
func (st *hostState) dropsOut(next haven.Verdict, storageOutage, justConnected bool) bool {
	wasHealthy := st.verdict == haven.VerdictHealthy
	if next == haven.VerdictStorageLost {
		hadStorage := wasHealthy && !justConnected
		st.lostOwnStorage = (hadStorage || st.lostOwnStorage) && !storageOutage
		return false
	}
	lostOwnStorage := st.lostOwnStorage
	st.lostOwnStorage = false
	return lostOwnStorage || (wasHealthy && isDropout(next))
}

// isDropout reports whether a change from healthy to v counts as flapping. An announced stop does not. Nor
// does unknown, which may be the observer's fault.
func isDropout(v haven.Verdict) bool {
	switch v {
	case haven.VerdictUnknown, haven.VerdictHealthy, haven.VerdictStopped, haven.VerdictShutdown:
		return false
	case haven.VerdictSuspect, haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned,
		haven.VerdictAgentDown, haven.VerdictUnreachable, haven.VerdictFailed, haven.VerdictDead:
	}
	return true
}
