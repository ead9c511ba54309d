package agent

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// The pace of judgement. Time is worth more to the master while somebody is suspected.
const (
	judgeIdle    = 200 * time.Millisecond
	judgeSuspect = 50 * time.Millisecond
	// judgeLeast is between two turns when many hosts fall silent one after the other.
	judgeLeast = 10 * time.Millisecond
	// judgePerHost, for each host, is the least time from one turn to the next. A turn looks at
	// all of them, and the answers of a thousand hosts are not worth a thousand turns.
	judgePerHost = 100 * time.Microsecond
	// judgeAside is the pace of agents that cannot be the next master, and focusAside how
	// often they look whether they still are none; see aside.
	judgeAside = 10 * time.Second
	focusAside = time.Second
)

// judged is one conclusion, for everybody else to read.
type judged struct {
	at    time.Time
	aside bool // nobody else acts on it; see aside
	out   detector.Output
	hosts map[haven.HostID]int // index into out.Hosts
	// boots are those that the ledger knew when this was concluded. A verdict
	// is about one boot; by the time that it is used the ledger may know the next.
	boots map[haven.HostID]haven.BootID
	// lists are the VMs of each host as its beats tell them.
	lists map[haven.HostID]recovery.BeatList
	// departed is what the beats of troubled hosts tell of migrations away; on the master.
	departed map[haven.HostID][]recovery.Departed
	// dogs are what follows from the hosts' watchdogs, for one mastery.
	reign *mastery
	dogs  map[haven.HostID]fencing.TimeCount
	// index is that of a log entry that the ledger had by then.
	index uint64
	// troubled are the hosts about which every word counts, and watch those of them that each
	// host is to tell of. It hears so with the answer to each report.
	troubled []haven.HostID
	watch    map[haven.HostID][]haven.HostID
}

func (j *judged) host(id haven.HostID) (detector.Judgement, bool) {
	if j == nil {
		return detector.Judgement{}, false
	}
	i, ok := j.hosts[id]
	if !ok {
		return detector.Judgement{}, false
	}
	return j.out.Hosts[i], true
}

// judgeLoop judges all hosts, again and again. It waits for nobody: an agent
// whose loop is late is not trusted, and a slow disk or peer must not do that.
func (a *Agent) judgeLoop(ctx context.Context) {
	timer := time.NewTimer(judgeIdle)
	defer timer.Stop()
	for {
		begun := time.Now()
		next := judgeIdle // The loop turns all the same: that tells whether this agent stood still.
		if !a.rests(begun) {
			next = max(a.judge(ctx, begun), a.leastBetweenTurns())
		}
		a.metrics.lag.Observe(a.loop.turned(begun, time.Now()).Seconds())
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-a.kicked:
			a.roused = true
			a.gather(ctx, timer, begun)
		}
		a.loop.due(begun.Add(next))
	}
}

// gather lets news add up for a moment after the turn that was begun last.
func (a *Agent) gather(ctx context.Context, timer *time.Timer, begun time.Time) {
	timer.Reset(a.leastBetweenTurns() - time.Since(begun))
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	select {
	case <-a.kicked:
	default:
	}
}

func (a *Agent) leastBetweenTurns() time.Duration {
	return time.Duration(len(a.hostIDs())) * judgePerHost
}

// rests says whether there is nothing to judge at this turn.
func (a *Agent) rests(now time.Time) bool {
	last := a.judgement.Load()
	if last == nil || !last.aside || a.isMaster() {
		return false
	}
	if now.Sub(a.looked) < focusAside {
		return true
	}
	a.looked = now
	if !a.aside() {
		return false
	}
	a.focusBeats(true)
	return now.Sub(last.at) < judgeAside
}

// judge takes one look at everything and returns when to look again.
func (a *Agent) judge(ctx context.Context, now time.Time) time.Duration {
	a.expectBeats()
	aside := a.aside()
	a.focusBeats(aside)
	index := a.ledgerIndex()
	snaps := a.snapshots()
	in := a.detectorInput(now, snaps)
	out := a.step(now, in)
	a.lend(a.at(now), in)
	j := &judged{at: now, aside: aside, index: index, out: out, hosts: make(map[haven.HostID]int, len(out.Hosts)), boots: make(map[haven.HostID]haven.BootID, len(out.Hosts))}
	j.lists = a.lists.look(now, snaps)
	j.reign, j.dogs = a.countDogs(now, snaps)
	for i := range in.Hosts {
		j.boots[in.Hosts[i].ID] = in.Hosts[i].Boot
	}
	addOtherBoots(j.lists, snaps, j.boots)
	next, master, fresh := judgeIdle, a.isMaster(), false
	for i := range out.Hosts {
		h := &out.Hosts[i]
		fresh = fresh || !in.Hosts[i].Proved && a.worthHaste(now, h)
		j.hosts[h.Host] = i
		if h.Suspected || h.Verdict != haven.VerdictHealthy {
			j.troubled = append(j.troubled, h.Host)
		}
		if h.Changed {
			a.log.Info("verdict", "host", h.Host, "verdict", h.Verdict, "was", h.Was, "why", h.Why)
			a.metrics.verdicts.Inc(string(h.Verdict))
		}
		if master {
			a.inquire(ctx, h)
		}
	}
	if master {
		j.watch, j.departed = a.watchers(j.troubled), map[haven.HostID][]recovery.Departed{}
		for _, id := range j.troubled {
			j.departed[id] = a.lists.departures(now, snaps, id, j.boots[id])
		}
	}
	soon, late := a.overdue(&in)
	if !aside {
		next = min(next, soon)
	}
	if (fresh || late) && !aside {
		a.readBeats()
	}
	if fresh && !aside && a.urgent(&out) {
		next = judgeSuspect
	}
	a.tellHolds(a.judgement.Load(), &out)
	a.judgement.Store(j)
	if a.roused || fresh || len(out.Ended) > 0 || slices.ContainsFunc(out.Hosts, func(h detector.Judgement) bool { return h.Changed }) {
		a.roused = false
		a.stirred.Store(true) // once the judgement is there that tells of it
	}
	select {
	case a.judged <- struct{}{}:
	default:
	}
	return next
}

// worthHaste says whether a verdict about a host may be near. One that has been isolated, or
// without its agent, for longer than any verdict takes is looked at no more often than others.
func (a *Agent) worthHaste(now time.Time, h *detector.Judgement) bool {
	return h.Suspected && a.at(now)-max(h.Since, h.SuspectedSince) < a.cfg.Detection.Silence*3/2
}

// urgent says whether this agent should look more often while hosts are suspected: the
// master should, and everybody when it may be the master that is lost.
func (a *Agent) urgent(out *detector.Output) bool {
	if a.isMaster() {
		return true
	}
	master, known := a.master()
	return !known || slices.ContainsFunc(out.Hosts, func(h detector.Judgement) bool { return h.Suspected && h.Host == master })
}

// overdue looks at the reports that did not come in time. It returns when the next host
// will have been silent for long enough to be suspected, and whether anybody is late:
// then the stores are worth a look, for the last beat of a host that has died grows old
// from when it was seen.
func (a *Agent) overdue(in *detector.Input) (soon time.Duration, late bool) {
	soon = judgeIdle
	now, d := a.at(time.Now()), &a.cfg.Detection
	for i := range in.Hosts {
		h := &in.Hosts[i]
		silent := now - h.Report.At
		if h.ID == a.d.Host || !h.Report.Expected || !h.Report.Heard || silent > d.SuspectAfter {
			continue
		}
		late = late || silent > (d.ReportInterval+d.SuspectAfter)/2
		soon = min(soon, max(d.SuspectAfter-silent+time.Millisecond, judgeLeast))
	}
	return soon, late
}

// readBeats reads the stores again at once: while somebody is suspected, a part
// of an interval matters.
func (a *Agent) readBeats() {
	for _, m := range a.monitors {
		m.ReadNow()
	}
}

// expectBeats leaves hosts that are proved dead or off out of those whose beats show
// that a store works: else the last pair could not judge each other.
func (a *Agent) expectBeats() {
	hosts := make([]haven.HostID, 0, len(a.hypervisors()))
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range a.hypervisors() {
			if h := s.Hosts[id]; h == nil || !h.Over() {
				hosts = append(hosts, id)
			}
		}
	})
	if slices.Equal(hosts, a.expected) {
		return
	}
	a.expected = hosts
	for _, m := range a.monitors {
		m.SetHosts(hosts)
	}
}

// probeAfterOff bounds the probes of a host whose BMC said off. They only have to
// find a live host that the BMC is wrong about, and such a host answers at once;
// one that does not is looked at again before anything follows.
const probeAfterOff = 300 * time.Millisecond

// inquire asks for the evidence that a judgement wants.
func (a *Agent) inquire(ctx context.Context, h *detector.Judgement) {
	if len(h.WantProbes) > 0 {
		limit := a.cfg.Detection.ProbeTimeout
		if a.power.saysOff(h.Host) {
			limit = min(limit, probeAfterOff)
		}
		a.probeAround(ctx, h.Host, h.WantProbes, h.WantNeighbours, limit)
		if h.Suspected {
			a.askDisks(ctx, h.Host)
		}
	}
	if h.WantPower || a.power.unread(h.Host) {
		a.readPower(ctx, h.Host)
	}
}

// at turns a time into the detector's: since the start of this agent.
func (a *Agent) at(t time.Time) time.Duration { return t.Sub(a.origin) }

// ago turns an age that counts to now into the detector's time.
func ago(now, age time.Duration) time.Duration { return now - age }

func (a *Agent) detectorInput(now time.Time, snaps []storagebeat.Snapshot) detector.Input {
	at := a.at(now)
	a.learnPower(now, snaps)
	master := a.dueMaster()
	in := detector.Input{Self: detector.Self{Host: a.d.Host}}
	in.Self.Master, in.Self.MasterSince = a.masterSince()
	in.Self.ColdStart, in.Self.ColdStarted = a.coldStart()
	in.Observers = append(in.Observers, a.observer(a.d.Host, a.observerView(snaps), at))
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		in.Hosts = make([]detector.Host, 0, len(a.hostIDs()))
		for _, id := range a.hostIDs() {
			h := a.detectorHost(s, id, at, a.cluster.Member(id), snaps)
			h.Report.Expected = id == a.d.Host || in.Self.Master || id == master
			in.Hosts = append(in.Hosts, h)
		}
	})
	if in.Self.Master {
		a.addNeighbours(&in, now)
	}
	return in
}

// dueMaster is the host that owes this agent words as the master. While this agent is
// elected and not ready yet, that is still the last one: its silence counts from its last
// word, not from when the next master begins to listen. Only the judge loop calls it.
func (a *Agent) dueMaster() haven.HostID {
	master, ok := a.master()
	switch {
	case !ok:
		return ""
	case master != a.d.Host:
		a.otherMaster = master
	case a.isMaster():
		a.otherMaster = ""
	}
	return a.otherMaster
}

func (a *Agent) observer(host haven.HostID, v client.ObserverView, at time.Duration) detector.Observer {
	o := detector.Observer{Host: host, At: at, Majority: v.Majority, LoopOK: v.LoopOK}
	for _, s := range v.Stores {
		o.Stores = append(o.Stores, detector.StoreView{Store: s.Store, OwnBack: s.OwnBack, Others: s.Others, Hung: s.Hung})
	}
	return o
}

// learnPower tells what is known of each host's BMC what the ledger has, and
// when the host itself last showed life. Every agent with a vote does this, so
// that a new master knows which BMC said on while its host lived.
func (a *Agent) learnPower(now time.Time, snaps []storagebeat.Snapshot) {
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range a.hostIDs() { // No other host has devices.
			if h, keys := s.Hosts[id], a.deviceKeys(id); h != nil && len(keys) > 0 {
				a.power.record(id, keys, h.Power)
			}
		}
	})
	for _, snap := range snaps {
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			for _, v := range []*storagebeat.View{&h.Agent, &h.Helper} {
				if v.Moving == haven.Yes {
					a.power.alive(h.Host, a.deviceKeys(h.Host), v.Beat.Boot, now.Add(-v.Age))
				}
			}
		}
	}
	if ack := a.ev.lastAck(); ack.boot != "" {
		a.power.alive(ack.from, a.deviceKeys(ack.from), ack.boot, ack.at)
	}
}

// detectorHost gathers what this agent itself knows of one host.
func (a *Agent) detectorHost(s *ledger.State, id haven.HostID, at time.Duration, m cluster.Member, snaps []storagebeat.Snapshot) detector.Host {
	conf, _ := a.cfg.Host(id)
	h := detector.Host{
		ID: id, Configured: true, Role: conf.Role,
		Storeless: len(a.cfg.Heartbeat.Stores) == 0 || conf.Role == haven.RoleWitness,
	}
	var trust ledger.PowerTrust
	if reg := s.Hosts[id]; reg != nil {
		h.Boot, h.Proved, trust = reg.Boot, reg.ProvedDead(), reg.Power
		h.Maintenance = reg.Maintenance != nil
	}
	h.Report, h.Probes = a.hostReport(id, at), a.ev.probesOf(id)
	h.Gossip = gossipOf(m, at)
	h.Beats = make([]detector.Beat, 0, 2*len(snaps))
	for i := range snaps {
		hv := snaps[i].Host(id)
		h.Beats = append(h.Beats,
			a.detectorBeat(&snaps[i], detector.WriterAgent, &hv.Agent, at),
			a.detectorBeat(&snaps[i], detector.WriterHelper, &hv.Helper, at))
	}
	since := a.origin.Add(at - 30*time.Second)
	a.power.booted(id, h.Boot, a.origin.Add(at))
	h.Power = a.power.detectorReadings(id, a.d.Host, since, trust, a.at)
	return h
}

// hostReport is the direct word of a host: its reports to this master, or what
// the master answered to this agent's own.
func (a *Agent) hostReport(id haven.HostID, at time.Duration) detector.Report {
	var out detector.Report
	if id == a.d.Host {
		return detector.Report{Heard: true, At: at, Boot: a.d.Boot}
	}
	if rep := a.ev.reportOf(id); rep != nil {
		out = detector.Report{Heard: true, At: a.at(rep.at), Boot: rep.Boot}
	}
	if ack, ok := a.ev.ackOf(id); ok && (!out.Heard || a.at(ack.at) > out.At) {
		out = detector.Report{Heard: true, At: a.at(ack.at), Boot: ack.boot}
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

// selfTest is how long a host may take from its power to its first beat: those with much
// memory test it for minutes.
const selfTest = 15 * time.Minute

// mayJudge says whether a beat that this reader never saw move, and that should have moved,
// counts as still. After a power cut of the whole room its host may be on its way up, which
// the reader's own boot tells.
func (a *Agent) mayJudge(still bool) bool { return still && a.d.Boottime() >= selfTest }

// standsStill reads what a reader tells of a beat that it may have never seen move: a host
// that hung while the readers of its beats began anew would never be failed otherwise (P7).
func standsStill(moving haven.Tri, still bool) haven.Tri {
	if moving == haven.Unknown && still {
		return haven.No
	}
	return moving
}

func (a *Agent) detectorBeat(s *storagebeat.Snapshot, w detector.Writer, v *storagebeat.View, at time.Duration) detector.Beat {
	b := detector.Beat{
		Store: s.Store, Writer: w, Reader: a.d.Host, Absent: v.Missing, Moving: standsStill(v.Moving, a.mayJudge(v.Still)),
		ReadAt: ago(at, s.Health.ReadAge), Changed: v.Moving != haven.Unknown, ChangedAt: ago(at, v.Age), Left: v.Left,
	}
	if v.Seen {
		b.Boot, b.Interval = v.Beat.Boot, v.Beat.Interval
		b.Isolated, b.SeesOthers = haven.TriOf(v.Beat.Isolated), haven.TriOf(v.Beat.Master != "")
	}
	return b
}

// addNeighbours adds what the reporting agents say of their own paths, and what
// they read of the beats of hosts that are not healthy.
func (a *Agent) addNeighbours(in *detector.Input, now time.Time) {
	index := map[haven.HostID]int{}
	for i, h := range in.Hosts {
		index[h.ID] = i
		in.Hosts[i].Disks = a.diskEvidence.view(h.ID)
	}
	for _, id := range a.ev.connected(now.Add(-a.cfg.Detection.Silence)) {
		rep := a.ev.reportOf(id)
		if id == a.d.Host || rep == nil {
			continue
		}
		in.Observers = append(in.Observers, a.observer(id, rep.Observer, a.at(rep.at)))
		a.addBeats(in, index, id, rep.Beats, rep.at)
	}
	for _, w := range a.ev.told(now.Add(-a.cfg.Detection.Silence)) {
		a.addBeats(in, index, w.observer, w.beats, w.at)
	}
}

// addBeats adds what a neighbour reads of the beats of hosts in trouble.
func (a *Agent) addBeats(in *detector.Input, index map[haven.HostID]int, reader haven.HostID, beats []client.BeatView, at time.Time) {
	last, arrived := a.judgement.Load(), a.at(at)
	for _, b := range beats {
		i, ok := index[b.Host]
		if !ok || b.Host == reader {
			continue
		}
		if j, judgedBefore := last.host(b.Host); judgedBefore && (j.Verdict != haven.VerdictHealthy || j.Suspected) {
			in.Hosts[i].Beats = append(in.Hosts[i].Beats, neighbourBeat(reader, b, arrived))
		}
	}
}

func neighbourBeat(reader haven.HostID, b client.BeatView, arrived time.Duration) detector.Beat {
	w := detector.WriterAgent
	if b.Helper {
		w = detector.WriterHelper
	}
	return detector.Beat{
		Store: b.Store, Writer: w, Reader: reader, Absent: b.Absent, Moving: standsStill(b.Moving, b.Still),
		ReadAt: ago(arrived, b.ReadAge.Duration()), Changed: b.Moving != haven.Unknown, ChangedAt: ago(arrived, b.ChangedAge.Duration()),
		Boot: b.Boot, Interval: b.Interval.Duration(), Isolated: b.Isolated, SeesOthers: b.SeesOthers, Left: b.Left,
	}
}
