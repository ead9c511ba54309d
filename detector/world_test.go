package detector

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// tick is the interval at which the world advances and the Machine steps.
const tick = 100 * time.Millisecond

// world is a model of a cluster as one agent, self, sees it. Hosts have power, agents, helpers, VMs, a network and
// stores, all of which can fail. Collectors turn that into evidence, with the intervals and delays of the real ones.
type world struct {
	cfg         Config
	m           *Machine
	now         time.Duration
	self        haven.HostID
	master      bool
	since       time.Duration
	cold        bool
	leader      haven.HostID
	lag         bool
	hosts       []*worldHost
	stores      []*worldStore
	session     uint64
	out         Output
	trace       []stepInput // the Machine's inputs, for the reference
	noTrace     bool        // trace stays empty
	reference   *reference  // if set, it checks each step
	mismatch    string
	editInput   func(*Input)
	stalled     bool // self's process is stopped, so nothing is evaluated
	noSelfCheck bool // self reports no self-check
	probes      int
	reads       int
}

type worldHost struct {
	id            haven.HostID
	role          haven.Role
	storeless     bool
	maintenance   bool
	power         bool
	hung          bool
	agent         bool
	helper        bool
	writing       bool // its VMs write to their disks
	isolated      bool
	group         int // hosts reach each other within a group
	boot          int
	known         int // the newest boot that registered
	proved        bool
	bmc           string // "", dead, off, on
	distrust      bool
	guid          haven.Tri
	dropsReports  bool // answers probes, but reports do not arrive
	dropsIncoming bool // no packet reaches it
	dropsOutgoing bool // none of its packets arrives
	libvirtHung   bool // its helper runs but does not answer, because libvirtd hangs
	left          haven.LeaveReason

	report     Report
	gossip     Gossip
	probes     []Probe
	powers     []PowerReading
	due        []func() // answers that arrive later
	dueAt      []time.Duration
	active     time.Duration // when its disks last changed
	heartbeats map[string]*worldHeartbeat
	seen       map[string]Heartbeat // by reader, store and writer
}

type worldStore struct {
	name string
	hung map[haven.HostID]bool // "" for everybody
}

type worldHeartbeat struct {
	seq  int
	at   time.Duration
	left haven.LeaveReason
	boot int
}

func newWorld(cfg Config, self haven.HostID, ids ...haven.HostID) *world {
	w := &world{cfg: cfg, self: self, master: true, leader: self}
	for _, id := range ids {
		w.hosts = append(w.hosts, &worldHost{
			id: id, role: haven.RoleHypervisor, power: true, agent: true, helper: true, writing: true,
			boot: 1, known: 1, guid: haven.Yes, gossip: Gossip{State: GossipAlive}, heartbeats: map[string]*worldHeartbeat{}, seen: map[string]Heartbeat{},
		})
	}
	return w
}

// reaches reports whether two hosts can exchange packets.
func (h *worldHost) reaches(o *worldHost) bool {
	return h == o || h.group == o.group && !h.oneWay() && !o.oneWay()
}

func (w *world) host(id haven.HostID) *worldHost {
	for _, h := range w.hosts {
		if h.id == id {
			return h
		}
	}
	return nil
}

func (h *worldHost) runs() bool                 { return h.power && !h.hung }
func (h *worldHost) agentRuns() bool            { return h.runs() && h.agent }
func (h *worldHost) oneWay() bool               { return h.dropsIncoming || h.dropsOutgoing }
func (s *worldStore) works(h haven.HostID) bool { return !s.hung[""] && !s.hung[h] }
func bootID(n int) haven.BootID                 { return haven.BootID(fmt.Sprintf("boot-%d", n)) }

// step advances the world by one tick and runs the Machine.
func (w *world) step() {
	w.now += tick
	self := w.host(w.self)
	for i, h := range w.hosts {
		w.deliver(h)
		w.writeHeartbeats(i, h)
		if h.agentRuns() && h.left == "" && h.reaches(self) && !h.dropsReports && (w.now+time.Duration(i)*tick)%(500*time.Millisecond) == 0 {
			h.known, h.proved = h.boot, h.proved && h.known == h.boot
			if w.master || w.leader == h.id {
				h.report = Report{Heard: true, At: w.now, Boot: bootID(h.boot)}
			}
		}
		w.gossip(self, h)
		if h.runs() && h.writing && w.storageWorks(h.id) {
			h.active = w.now
		}
	}
	for _, r := range w.hosts {
		w.readHeartbeats(r)
	}
	if w.stalled {
		return
	}
	in := w.input()
	if w.editInput != nil {
		w.editInput(&in)
	}
	w.out = w.m.Step(w.now, in)
	switch {
	case w.reference != nil:
		if mismatch := w.reference.disagrees(stepInput{w.now, in}, &w.out); w.mismatch == "" {
			w.mismatch = mismatch
		}
	case !w.noTrace:
		w.trace = append(w.trace, stepInput{w.now, in})
	}
	for i := range w.out.Hosts {
		w.serve(self, w.hosts[i], &w.out.Hosts[i])
	}
}

func (w *world) storageWorks(h haven.HostID) bool {
	for _, s := range w.stores {
		if s.works(h) {
			return true
		}
	}
	return len(w.stores) == 0
}

func (w *world) deliver(h *worldHost) {
	for i := 0; i < len(h.due); {
		if h.dueAt[i] > w.now {
			i++
			continue
		}
		f := h.due[i]
		h.due, h.dueAt = slices.Delete(h.due, i, i+1), slices.Delete(h.dueAt, i, i+1)
		f()
	}
}

func (w *world) writeHeartbeats(i int, h *worldHost) {
	if (w.now+time.Duration(i)*tick)%w.cfg.HeartbeatInterval != 0 || h.storeless {
		return
	}
	for _, s := range w.stores {
		if !s.works(h.id) {
			continue
		}
		if h.agentRuns() && h.left == "" {
			w.heartbeat(h, s.name+"/agent", "")
		}
		if h.runs() && h.helper {
			w.heartbeat(h, s.name+"/helper", "")
		}
	}
}

func (w *world) heartbeat(h *worldHost, slot string, left haven.LeaveReason) {
	b := h.heartbeats[slot]
	if b == nil {
		b = &worldHeartbeat{}
		h.heartbeats[slot] = b
	}
	b.seq, b.at, b.left, b.boot = b.seq+1, w.now, left, h.boot
}

// gossip notices silence after six seconds, and a return at once.
func (w *world) gossip(self, h *worldHost) {
	if h == self || h.left != "" {
		return
	}
	state := GossipDead
	if h.agentRuns() && h.reaches(self) {
		state = GossipAlive
	}
	switch {
	case state == GossipAlive:
		if h.gossip.State != GossipAlive {
			h.gossip = Gossip{State: GossipAlive, Since: w.now}
		}
		h.gossip.Left = ""
		h.seenAlive(w.now)
	case h.gossip.State == GossipAlive && w.now-h.lastAlive() >= 6*time.Second:
		h.gossip = Gossip{State: GossipDead, Since: w.now}
	}
}

func (h *worldHost) seenAlive(t time.Duration) { h.seen["gossip"] = Heartbeat{ChangedAt: t} }
func (h *worldHost) lastAlive() time.Duration  { return h.seen["gossip"].ChangedAt }
func (h *worldHost) slot(st, wr string) string { return string(h.id) + "/" + st + "/" + wr }
func (w *world) readsStores(r *worldHost) bool { return r.agentRuns() && !r.storeless }

// readHeartbeats lets r read every slot of every store that works for it.
func (w *world) readHeartbeats(r *worldHost) {
	if !w.readsStores(r) {
		return
	}
	for _, s := range w.stores {
		if !s.works(r.id) {
			continue
		}
		for _, h := range w.hosts {
			for writer, name := range []string{"agent", "helper"} {
				key, written := r.slot(s.name, name), h.heartbeats[s.name+"/"+name]
				b, ok := h.seen[key]
				if !ok {
					b = Heartbeat{Store: s.name, Writer: Writer(writer), Reader: r.id, ChangedAt: w.now, Absent: true}
				}
				gap := w.now - b.ReadAt
				b.ReadAt = w.now
				if written != nil {
					if n := written.seq; b.Absent || haven.BootID(fmt.Sprint(n)) != b.seq() {
						b.Changed = ok
						b.Undated, b.Late = ok && gap > w.cfg.StaleAfter, 0
						if ok && gap > w.cfg.HeartbeatInterval*3/2 {
							b.Late = gap - w.cfg.HeartbeatInterval
						}
						b.ChangedAt, b.Absent = w.now, false
						b.Boot, b.Left = bootID(written.boot), written.left
						b.setSeq(n)
					}
					b.Isolated, b.SeesOthers = haven.TriOf(h.isolated), haven.TriOf(!h.isolated)
				}
				h.seen[key] = b
			}
		}
	}
}

// The last sequence number is kept apart from the Machine's input.
func (b *Heartbeat) seq() haven.BootID { return haven.BootID(fmt.Sprint(int64(b.Interval))) }
func (b *Heartbeat) setSeq(n int)      { b.Interval = time.Duration(n) }

func (w *world) input() Input {
	in := Input{Self: Self{Host: w.self, Master: w.master, MasterSince: w.since, ColdStart: w.cold}}
	self := w.host(w.self)
	reached, living := 0, 0
	for _, h := range w.hosts {
		if h.proved {
			continue // It does not count towards a majority.
		}
		living++
		if h.agentRuns() && h.left == "" && h.reaches(self) {
			reached++
		}
	}
	delegate := haven.HostID("")
	for _, h := range w.hosts {
		if h == self && w.noSelfCheck {
			continue
		}
		if h == self || h.agentRuns() && h.left == "" && h.reaches(self) && !h.dropsReports {
			in.Observers = append(in.Observers, w.observer(h, haven.TriOf(2*reached > living)))
			if h != self && !h.storeless && delegate == "" {
				delegate = h.id
			}
		}
	}
	for _, h := range w.hosts {
		e := Host{
			ID: h.id, Configured: true, Role: h.role, Storeless: h.storeless, Maintenance: h.maintenance,
			Boot: bootID(h.known), Proved: h.proved, Report: h.report, Gossip: h.gossip,
		}
		e.Report.Expected = w.leader == h.id
		for _, p := range h.probes {
			if w.now-p.Finished < 12*time.Second {
				e.Probes = append(e.Probes, p)
			}
		}
		for _, p := range h.powers {
			if w.now-p.Finished < 12*time.Second {
				p.Trusted = !h.distrust
				e.Power = append(e.Power, p)
			}
		}
		h.probes, h.powers = slices.Clone(e.Probes), slices.Clone(e.Power)
		for _, s := range w.stores {
			for _, reader := range []haven.HostID{w.self, delegate} {
				for _, name := range []string{"agent", "helper"} {
					if b, ok := h.seen[string(reader)+"/"+s.name+"/"+name]; ok {
						b.Interval = 0
						b.Moving = w.moving(&b)
						e.Heartbeats = append(e.Heartbeats, b)
					}
				}
			}
		}
		if delegate != "" && h != self && !h.agentAnswers(self) {
			e.Disks = append(e.Disks, w.disk(h, delegate))
		}
		in.Hosts = append(in.Hosts, e)
	}
	return in
}

func (h *worldHost) agentAnswers(self *worldHost) bool { return h.agentRuns() && h.reaches(self) }

func (w *world) moving(b *Heartbeat) haven.Tri {
	switch age := w.now - b.ChangedAt; {
	case b.Absent:
		return haven.Unknown
	case age > w.cfg.StaleAfter:
		return haven.No
	case b.Changed:
		return haven.Yes
	}
	return haven.Unknown
}

func (w *world) observer(r *worldHost, majority haven.Tri) Observer {
	o := Observer{Host: r.id, At: w.now, Majority: majority, LoopOK: haven.TriOf(!w.lag || r.id != w.self)}
	if r.storeless {
		return o
	}
	for _, s := range w.stores {
		v := StoreView{Store: s.name, Hung: !s.works(r.id)}
		for _, h := range w.hosts {
			b := h.seen[r.slot(s.name, "agent")]
			t := w.moving(&b)
			switch {
			case h == r:
				v.OwnBack = t
			case t == haven.Yes || v.Others == haven.Unknown:
				v.Others = t
			}
		}
		o.Stores = append(o.Stores, v)
	}
	return o
}

// disk returns what the neighbour by observes: active within 3 s of a change, and idle after 35 s.
func (w *world) disk(h *worldHost, by haven.HostID) Disk {
	d := Disk{Observer: by, At: w.now, Span: w.now - h.active}
	switch {
	case !w.storageWorks(by):
	case d.Span <= 3*time.Second && h.runs() && h.writing:
		d.Active = haven.Yes
	case d.Span >= 35*time.Second:
		d.Active = haven.No
	}
	return d
}

// serve carries out the Machine's requests: probes by live neighbours, and BMC readings.
func (w *world) serve(self, h *worldHost, j *HostResult) {
	later := func(d time.Duration, f func()) {
		h.due, h.dueAt = append(h.due, f), append(h.dueAt, w.now+d)
	}
	probeResult := 0
	for _, n := range w.hosts {
		if len(j.WantProbes) == 0 || probeResult == j.WantNeighbours || n == h || n == self || !n.agentRuns() || n.left != "" || !n.reaches(self) {
			continue
		}
		probeResult++
		for _, kind := range j.WantProbes {
			w.probes++
			p := Probe{Observer: n.id, Kind: kind, Started: w.now, Result: haven.No}
			delay := 800 * time.Millisecond
			if h.runs() && h.reaches(n) {
				delay = tick
				p.Result = haven.TriOf(kind == haven.EvidenceProbeTCP || kind == haven.EvidenceProbeAgent && h.agent && h.left == "" || kind == haven.EvidenceProbeHelper && h.helper && !h.libvirtHung)
			}
			later(delay, func() { p.Finished = w.now; h.probes = append(h.probes, p) })
		}
	}
	if j.WantPower {
		w.reads++
		w.session++
		r := PowerReading{Device: "bmc", Session: w.session, By: w.self, Started: w.now, State: haven.PowerOff, GUID: h.guid}
		if h.power {
			r.State = haven.PowerOn
		}
		delay := tick
		switch h.bmc {
		case "dead":
			r.State, delay = haven.PowerUnknown, time.Second
		case "off", "on":
			r.State = haven.PowerState(h.bmc)
		}
		later(delay, func() { r.Finished = w.now; h.powers = append(h.powers, r) })
	}
}
