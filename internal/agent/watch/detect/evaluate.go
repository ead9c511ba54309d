package detect

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/storagebeat"
)

// evaluate runs the detector once, publishes the result and returns the delay until the next run.
func (lp *Loop) evaluate(ctx context.Context, now time.Time) time.Duration {
	lp.followConfig()
	lp.updateExpectedHeartbeats()
	bystander := lp.d.Heartbeats.Bystander()
	index := lp.d.Consensus.LedgerIndex()
	snaps, done := lp.d.Heartbeats.BorrowSnapshots()
	defer done()
	in := lp.detectorInput(now, lp.hostsToEvaluate(bystander), snaps)
	out := lp.step(now, in)
	j := &Result{At: now, bystander: bystander, Index: index, Output: out, Hosts: make(map[haven.HostID]int, len(out.Hosts)), Boots: make(map[haven.HostID]haven.BootID, len(out.Hosts))}
	j.heartbeats = lp.lists.Update(now, snaps)
	lp.advanceCountdowns(j, now, snaps)
	for i := range in.Hosts {
		j.Boots[in.Hosts[i].ID] = in.Hosts[i].Boot
	}
	master := lp.d.Consensus.IsMaster()
	for i := range out.Hosts {
		h := &out.Hosts[i]
		j.Hosts[h.Host] = i
		if h.Suspected || h.Verdict != haven.VerdictHealthy {
			j.troubled = append(j.troubled, h.Host)
			j.DiskSums = append(j.DiskSums, heartbeat.DiskSums(snaps, h.Host)...)
		}
		if h.Changed {
			lp.d.Log.Info("verdict", "host", h.Host, "verdict", h.Verdict, "was", h.Was, "why", h.Why)
			lp.metrics.verdicts.Inc(string(h.Verdict))
		}
	}
	if master {
		lp.prober.requestEvidence(ctx, now, out.Hosts)
		lp.addTimers(j, &in)
		j.WatchedByReader = lp.d.Heartbeats.Watchers(hostsToWatch(&in, &out))
		lp.examineHeartbeats(j, snaps)
	}
	p := lp.scheduleAfter(j, &in)
	if p.storeReadInterval > 0 {
		lp.d.Heartbeats.ReadNow(p.storeReadInterval)
	}
	lp.logHolds(lp.Latest(), &out)
	lp.Result.Store(j)
	if lp.woken || p.hasWork || len(out.Ended) > 0 || slices.ContainsFunc(out.Hosts, func(h detector.HostResult) bool { return h.Changed }) {
		lp.woken = false
		lp.workPending.Store(true) // only after the result is published
	}
	select {
	case lp.evaluations <- struct{}{}:
	default:
	}
	return p.next
}

// updateExpectedHeartbeats sets the hosts whose heartbeats show that a store works. It excludes hosts that are
// proved dead or off, or have never started; otherwise the last two hosts could not evaluate each other.
func (lp *Loop) updateExpectedHeartbeats() {
	started := lp.d.Hosts.WithoutUnstarted(lp.d.Hosts.Hypervisors())
	hosts := make([]haven.HostID, 0, len(started))
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range started {
			if h := s.Hosts[id]; h == nil || !h.ConfirmedOff() {
				hosts = append(hosts, id)
			}
		}
	})
	monitors := lp.d.Heartbeats.Monitors()
	if slices.Equal(hosts, lp.expected) && slices.Equal(monitors, lp.monitors) {
		return
	}
	lp.expected, lp.monitors = hosts, monitors
	for _, m := range monitors {
		m.SetHosts(hosts)
	}
}

// ago converts an age at now to a time on the detector's clock.
func ago(now, age time.Duration) time.Duration { return now - age }

func (lp *Loop) detectorInput(now time.Time, hosts []haven.HostID, snaps []storagebeat.Snapshot) detector.Input {
	at := lp.d.Clock.At(now)
	lp.updatePowerTrust(now, snaps)
	lp.trackHeartbeats(now, snaps)
	master := lp.expectedMaster()
	in := detector.Input{Self: detector.Self{Host: lp.d.Host, Pair: lp.d.Consensus.IsPair()}}
	in.Self.Master, in.Self.MasterSince = lp.masterSince()
	in.Observers = append(in.Observers, lp.observer(lp.d.Host, lp.ObserverView(snaps), at))
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in.Hosts = slices.Grow(lp.inputs[:0], len(hosts))[:len(hosts)]
		for i, id := range hosts {
			h := &in.Hosts[i]
			lp.detectorHost(h, s, id, at, snaps)
			h.Report.Expected = id == lp.d.Host || in.Self.Master || id == master
		}
		lp.addStartup(&in, s, now)
		lp.markOverdue(&in, s, now)
	})
	lp.inputs = in.Hosts
	if in.Self.Master {
		lp.addNeighbours(&in, now, snaps)
	}
	lp.markAwaited(&in, now)
	return in
}

// expectedMaster returns the host from which this agent expects answers to its reports. While this agent is
// elected but not ready, that is still the previous master, so its silence counts from its last answer
// and not from when the new master starts listening. Only Run's goroutine calls it.
func (lp *Loop) expectedMaster() haven.HostID {
	master, ok := lp.d.Consensus.Master()
	switch {
	case !ok:
		return ""
	case master != lp.d.Host:
		lp.otherMaster = master
	case lp.d.Consensus.IsMaster():
		lp.otherMaster = ""
	}
	return lp.otherMaster
}

func (lp *Loop) observer(host haven.HostID, v peer.ObserverView, at time.Duration) detector.Observer {
	o := detector.Observer{Host: host, At: at, Majority: v.Majority, LoopOK: v.LoopOK}
	for _, s := range v.Stores {
		if !lp.d.Config.Current().StoreIsNew(s.Store) {
			o.Stores = append(o.Stores, detector.StoreView{Store: s.Store, OwnBack: s.OwnReadBack, Others: s.OthersMoving, Hung: s.Hung})
		} else if s.OwnReadBack == haven.Yes && !s.Hung {
			o.NewStoreWorks = true
		}
	}
	return o
}

// trackActivity records when a host last answered a probe or its VMs wrote, so that its silence can be dated.
func (lp *Loop) trackActivity(now time.Time, h *detector.Host) {
	observe := func(at time.Duration) {
		lp.d.Evidence.LastAlive.ObserveActivity(h.ID, h.Boot, now.Add(at-lp.d.Clock.At(now)))
	}
	for _, d := range h.Disks {
		if d.Active == haven.Yes {
			observe(d.At - d.Quiet)
		}
	}
	for _, p := range h.Probes {
		if p.Result == haven.Yes {
			observe(p.Finished)
		}
	}
}

// trackHeartbeats records when each host and its VMs were last seen in a heartbeat. If this agent becomes
// the master, it can then tell when an outage began.
func (lp *Loop) trackHeartbeats(now time.Time, snaps []storagebeat.Snapshot) {
	track := func(host haven.HostID, from lastalive.Source, v *storagebeat.View) {
		if v.Undated || v.Moving != haven.Yes {
			return
		}
		b := &v.Heartbeat
		// The first heartbeat on a store after a silence is a sign of life, but its list of VMs has no known time.
		mayHaveHung := v.Gap > max(lastalive.Interval, 2*b.Interval+time.Second)
		stamp := lastalive.Stamp{Boot: b.Boot, At: now.Add(-v.Age - v.Late), VMs: b.VMs, Complete: b.Complete && !mayHaveHung}
		lp.d.Evidence.LastAlive.Observe(host, from, stamp)
	}
	for _, snap := range snaps {
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			track(h.Host, lastalive.AgentHeartbeat, &h.Agent)
			track(h.Host, lastalive.HelperHeartbeat, &h.Helper)
		}
	}
}

// updatePowerTrust updates the trust in each host's fence devices from the ledger and from the host's last
// sign of life. Every voter does this, so a new master knows which BMC reported on while its host was
// alive.
func (lp *Loop) updatePowerTrust(now time.Time, snaps []storagebeat.Snapshot) {
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range lp.d.Hosts.All() { // No other host has devices.
			if h, keys := s.Hosts[id], lp.d.Power.DeviceKeys(id); h != nil && len(keys) > 0 {
				lp.d.Power.Readings.ApplyLedgerTrust(id, keys, h.Power)
			}
		}
	})
	for _, snap := range snaps {
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			for _, v := range []*storagebeat.View{&h.Agent, &h.Helper} {
				if v.Moving == haven.Yes {
					lp.d.Power.Readings.RecordAlive(h.Host, lp.d.Power.DeviceKeys(h.Host), v.Heartbeat.Boot, now.Add(-v.Age-v.Late))
				}
			}
		}
	}
	if ack := lp.d.Evidence.LastAck(); ack.Boot != "" {
		lp.d.Power.Readings.RecordAlive(ack.From, lp.d.Power.DeviceKeys(ack.From), ack.Boot, ack.At)
	}
}

// detectorHost fills h with this agent's own evidence about one host, reusing h's slices.
func (lp *Loop) detectorHost(h *detector.Host, s *ledger.State, id haven.HostID, at time.Duration, snaps []storagebeat.Snapshot) {
	conf, _ := lp.d.Config.Current().Host(id)
	*h = detector.Host{
		ID: id, Configured: true, Role: conf.Role, Heartbeats: h.Heartbeats[:0], Power: h.Power[:0],
		Storeless: lp.d.Config.Current().ExpectedStores() == 0 || conf.Role == haven.RoleWitness,
	}
	var trust ledger.PowerTrust
	if reg := s.Hosts[id]; reg != nil {
		h.Boot, h.Proved, trust = reg.Boot, reg.HasProof(), reg.Power
		h.Maintenance = s.OutOfService(reg)
	}
	h.Report, h.Probes = lp.hostReport(id, at), lp.d.Evidence.ProbesOf(id)
	h.Gossip = gossipOf(lp.d.Consensus.Gossip.Member(id), at)
	for i := range snaps {
		hv := snaps[i].Host(id)
		h.Heartbeats = append(h.Heartbeats,
			lp.detectorHeartbeat(&snaps[i], &hv, detector.WriterAgent, &hv.Agent, at),
			lp.detectorHeartbeat(&snaps[i], &hv, detector.WriterHelper, &hv.Helper, at))
	}
	since := lp.d.Clock.TimeOf(at - 30*time.Second)
	lp.d.Power.Readings.RecordBoot(id, h.Boot, lp.d.Clock.TimeOf(at))
	h.Power = lp.d.Power.Readings.AppendReadings(h.Power, id, lp.d.Host, since, trust, lp.d.Clock.At)
}

// hostReport returns the last direct contact with a host: its report to this master or, if it is the
// master, its answer to this agent's report.
func (lp *Loop) hostReport(id haven.HostID, at time.Duration) detector.Report {
	var out detector.Report
	if id == lp.d.Host {
		return detector.Report{Heard: true, At: at, Boot: lp.d.Boot}
	}
	if rep := lp.d.Evidence.ReportOf(id); rep != nil {
		out = detector.Report{Heard: true, At: lp.d.Clock.At(rep.At), Boot: rep.Boot}
	}
	if ack, ok := lp.d.Evidence.AckOf(id); ok && (!out.Heard || lp.d.Clock.At(ack.At) > out.At) {
		out = detector.Report{Heard: true, At: lp.d.Clock.At(ack.At), Boot: ack.Boot}
	}
	return out
}

func gossipOf(m cluster.Member, at time.Duration) detector.Gossip {
	g := detector.Gossip{Since: ago(at, m.Age), Left: m.Leave}
	if m.Stranger != "" {
		return detector.Gossip{Since: g.Since}
	}
	switch m.State {
	case cluster.StateAlive:
		g.State = detector.GossipAlive
	case cluster.StateDead:
		g.State = detector.GossipDead
	case cluster.StateLeft:
		g.State = detector.GossipLeft
	case cluster.StateUnknown:
	}
	return g
}

// heartbeatState treats a heartbeat as stopped if its reader has watched it long enough without ever
// seeing it move. Otherwise a host that hung while its readers restarted would never be declared
// failed (P7).
func heartbeatState(moving haven.Tri, still bool) haven.Tri {
	if moving == haven.Unknown && still {
		return haven.No
	}
	return moving
}

func (lp *Loop) detectorHeartbeat(s *storagebeat.Snapshot, host *storagebeat.HostView, w detector.Writer, v *storagebeat.View, at time.Duration) detector.Heartbeat {
	b := detector.Heartbeat{
		Store: s.Store, Writer: w, Reader: lp.d.Host, Absent: v.Missing, Moving: heartbeatState(v.Moving, lp.d.Heartbeats.CountsAsStopped(host, v)),
		ReadAt: ago(at, s.Health.ReadAge), Changed: v.Moving != haven.Unknown, ChangedAt: ago(at, v.Age), Undated: v.Undated, Late: v.Late, Left: v.Left,
		Took: v.Took, ReadTook: s.Health.ReadLatency,
	}
	if v.Seen {
		b.Boot, b.Interval = v.Heartbeat.Boot, v.Heartbeat.Interval
		b.Isolated, b.SeesOthers = haven.TriOf(v.Heartbeat.Isolated), haven.TriOf(v.Heartbeat.Master != "")
	}
	return b
}

// addNeighbours adds what the reporting agents say about their own connectivity, and their readings of
// the heartbeats of the hosts that need them.
func (lp *Loop) addNeighbours(in *detector.Input, now time.Time, snaps []storagebeat.Snapshot) {
	for i := range in.Hosts {
		h := &in.Hosts[i]
		h.Disks = lp.diskProbe.evidence.view(h.ID)
		lp.trackActivity(now, h)
	}
	since := now.Add(-lp.d.Config.Current().Detection.Silence)
	var readings []evidence.NeighbourHeartbeats
	for _, id := range lp.d.Evidence.Reporting(since) {
		rep := lp.d.Evidence.ReportOf(id)
		if id == lp.d.Host || rep == nil {
			continue
		}
		in.Observers = append(in.Observers, lp.observer(id, rep.Observer, lp.d.Clock.At(rep.At)))
		if len(rep.Heartbeats) > 0 {
			readings = append(readings, evidence.NeighbourHeartbeats{Observer: id, Heartbeats: rep.Heartbeats, At: rep.At})
		}
	}
	last := lp.Latest()
	for _, r := range append(readings, lp.d.Evidence.NeighbourHeartbeats(since)...) {
		lp.addReadings(in, last, r, snaps)
	}
}

// addReadings adds those of one neighbour's readings that count, given the last result.
func (lp *Loop) addReadings(in *detector.Input, last *Result, r evidence.NeighbourHeartbeats, snaps []storagebeat.Snapshot) {
	for n := range r.Heartbeats {
		b := &r.Heartbeats[n]
		j, evaluated := last.Host(b.Host)
		i, found := slices.BinarySearchFunc(in.Hosts, b.Host, byID)
		if !evaluated || !found || b.Host == r.Observer {
			continue
		}
		heartbeat := neighbourHeartbeat(r.Observer, b, lp.d.Clock.At(r.At))
		if !readingCounts(in, &in.Hosts[i], &j, &heartbeat) {
			continue
		}
		if v, ok := localView(snaps, b); ok {
			dateByEarlierRead(&heartbeat, ago(lp.d.Clock.At(time.Now()), v.Age), v.Took)
		}
		in.Hosts[i].Heartbeats = append(in.Hosts[i].Heartbeats, heartbeat)
	}
}

func byID(h detector.Host, id haven.HostID) int { return cmp.Compare(h.ID, id) }

// localView returns this agent's view of the heartbeat that a neighbour reports, and whether both have read the
// same record.
func localView(snaps []storagebeat.Snapshot, b *peer.HeartbeatView) (view *storagebeat.View, same bool) {
	i := slices.IndexFunc(snaps, func(s storagebeat.Snapshot) bool { return s.Store == b.Store })
	if i < 0 {
		return nil, false
	}
	h := snaps[i].Host(b.Host)
	v := &h.Agent
	if b.Helper {
		v = &h.Helper
	}
	return v, v.Seen && v.Heartbeat.Boot == b.Boot && v.Heartbeat.State == b.State && v.Heartbeat.Incarnation == b.Incarnation && v.Heartbeat.Sequence == b.Sequence
}

// dateByEarlierRead dates a neighbour's reading by this agent's read of the same record, where that began or
// ended sooner. A neighbour that reads the record later has not seen a newer sign of life, and the slowest
// reader must not delay the proof that a host is dead.
func dateByEarlierRead(b *detector.Heartbeat, began, took time.Duration) {
	ended := min(b.ChangedAt+b.Took, began+took)
	b.ChangedAt = min(b.ChangedAt, began)
	b.Took = ended - b.ChangedAt
}

func neighbourHeartbeat(reader haven.HostID, b *peer.HeartbeatView, arrived time.Duration) detector.Heartbeat {
	w := detector.WriterAgent
	if b.Helper {
		w = detector.WriterHelper
	}
	return detector.Heartbeat{
		Store: b.Store, Writer: w, Reader: reader, Absent: b.Absent, Moving: heartbeatState(b.Moving, b.Still),
		ReadAt: ago(arrived, b.ReadAge.Duration()), Changed: b.Moving != haven.Unknown, ChangedAt: ago(arrived, b.ChangedAge.Duration()), Undated: b.Undated, Late: b.Late.Duration(),
		Took: b.Took.Duration(), ReadTook: b.ReadTook.Duration(),
		Boot: b.Boot, Interval: b.Interval.Duration(), Isolated: b.Isolated, SeesOthers: b.SeesOthers, Left: b.LeaveReason,
	}
}
