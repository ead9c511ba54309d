package detector

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// stepInput is one step of a raw history.
type stepInput struct {
	now time.Duration
	in  Input
}

// MarshalJSON writes a step for display.
func (r stepInput) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Now time.Duration `json:"now"`
		In  Input         `json:"in"`
	}{r.now, r.in})
}

// reference is a second, deliberately naive implementation of the verdict table. Each step searches the
// whole input history; it keeps only the counts that the rules name.
type reference struct {
	cfg    Config
	hist   []stepInput
	hosts  map[haven.HostID]*hostRecord
	trust  []bool // per step
	over   []bool // per step: the mass-failure limit was exceeded
	stores map[string][]bool
}

type hostRecord struct {
	first          int                      // the step it first appeared in
	last           map[string]time.Duration // its last sign of life by path, "" for any
	suspect        bool
	suspectAt      time.Duration
	dueAt          time.Duration
	due            bool
	roundAt        time.Duration
	countAt        time.Duration
	rounds         int
	left           haven.LeaveReason
	leftAt         time.Duration
	otherBootSteps []time.Duration // the steps at which its helper sent heartbeats from another boot
	aliveAt        time.Duration
	alive          bool
	verdict        haven.Verdict
	steps          []stepResult // since it first appeared
}

// stepResult is the result of one step for one host.
type stepResult struct {
	now         time.Duration
	raw         haven.Verdict // from this step's evidence alone
	reported    haven.Verdict // with the failed verdict latched
	newActivity bool
	mayLatch    bool // suspected by a trusted observer, configured, same boot, no proof in the ledger
	boot        haven.BootID
	idle        bool // its disks were found idle
	suspect     bool
	outage      bool // of the storage, for all hosts
	justAlive   bool // on the network
}

// hostResult is the reference's result for one host.
type hostResult struct {
	verdict  haven.Verdict
	fresh    bool // this step's evidence confirms it
	proof    bool
	fence    bool
	flapping bool
}

func newReference(cfg Config) *reference {
	return &reference{cfg: cfg, hosts: map[haven.HostID]*hostRecord{}, stores: map[string][]bool{}}
}

// step evaluates one more step.
func (d *reference) step(r stepInput) []hostResult {
	k := len(d.hist)
	d.hist = append(d.hist, r)
	for i := range r.in.Hosts {
		if d.hosts[r.in.Hosts[i].ID] == nil {
			d.hosts[r.in.Hosts[i].ID] = &hostRecord{first: k, last: map[string]time.Duration{}}
		}
	}
	due := d.writersDue(r) // before this step's leaves are known
	d.trust = append(d.trust, d.trusted(r, due))
	for _, o := range r.in.Observers {
		for _, v := range o.Stores {
			if d.stores[v.Store] == nil {
				d.stores[v.Store] = make([]bool, k)
			}
		}
	}
	for name := range d.stores {
		d.stores[name] = append(d.stores[name], d.storeWorks(r, name, due))
	}
	out := make([]hostResult, len(r.in.Hosts))
	for i := range r.in.Hosts {
		out[i] = d.evaluate(k, &r.in.Hosts[i], due)
	}
	d.fences(k, r, out)
	return out
}

func (d *reference) writersDue(r stepInput) map[haven.HostID]bool {
	due := map[haven.HostID]bool{}
	for _, h := range r.in.Hosts {
		if h.Configured && !h.Storeless && !h.Proved && !h.Maintenance && d.hosts[h.ID].left == "" {
			due[h.ID] = true
		}
	}
	return due
}

func countOthers(due map[haven.HostID]bool, ids ...haven.HostID) int {
	n := len(due)
	for i, id := range ids {
		if due[id] && (i == 0 || ids[0] != id) {
			n--
		}
	}
	return n
}

func (d *reference) reliable(r stepInput, o *Observer) bool {
	age := r.now - o.At
	return age >= 0 && age <= d.cfg.StaleAfter && o.Majority == haven.Yes && o.LoopOK == haven.Yes
}

func (d *reference) reliableObserver(r stepInput, id haven.HostID) *Observer {
	for i := range r.in.Observers {
		if o := &r.in.Observers[i]; o.Host == id && d.reliable(r, o) {
			return o
		}
	}
	return nil
}

func storeViewWorks(v StoreView, others int, limit int) bool {
	return v.OwnBack == haven.Yes && !v.Hung && (others <= limit || v.Others == haven.Yes)
}

func (d *reference) storeWorks(r stepInput, name string, due map[haven.HostID]bool) bool {
	for i := range r.in.Observers {
		o := &r.in.Observers[i]
		for _, v := range o.Stores {
			if v.Store == name && d.reliable(r, o) && storeViewWorks(v, countOthers(due, o.Host), 1) {
				return true
			}
		}
	}
	return false
}

// trusted is the observer rule; a storage outage is not the observer's fault.
func (d *reference) trusted(r stepInput, due map[haven.HostID]bool) bool {
	works, outage := d.storage(r, due)
	return works || outage
}

// storage reports whether a sane observer finds that the stores work, or that they are down for all.
func (d *reference) storage(r stepInput, due map[haven.HostID]bool) (usable, outage bool) {
	self := d.reliableObserver(r, r.in.Self.Host)
	if self == nil {
		return false, false
	}
	if d.cfg.Stores == 0 {
		return true, false
	}
	dead := 0
	for i := range r.in.Observers {
		o := &r.in.Observers[i]
		if !d.reliable(r, o) {
			continue
		}
		works, broken := false, 0
		for _, v := range o.Stores {
			works = works || storeViewWorks(v, countOthers(due, o.Host), 1)
			if v.OwnBack == haven.No || v.Others == haven.No || v.Hung {
				broken++
			}
		}
		if works {
			return true, false
		}
		if len(o.Stores) > 0 && broken == len(o.Stores) {
			dead++
		}
	}
	return false, dead >= 2 || dead == 1 && len(self.Stores) == 0
}

// activity is a sign of life, with its time and path.
type activity struct {
	at   time.Duration
	path string // net, helper or other
}

// activities lists every sign of life of a host in one step's evidence.
func activities(r stepInput, h *Host) []activity {
	var all []activity
	add := func(at time.Duration, path string) { all = append(all, activity{min(at, r.now), path}) }
	if h.ID == r.in.Self.Host {
		add(r.now, "net")
	} else if h.Report.Heard {
		add(h.Report.At, "net")
	}
	for _, p := range h.Probes {
		if p.Result == haven.Yes && p.Finished <= r.now {
			if p.Kind == haven.EvidenceProbeAgent {
				add(p.Finished, "net")
			} else {
				add(p.Finished, "helper")
			}
		}
	}
	for _, b := range h.Heartbeats {
		if b.Changed && !b.Absent && b.ChangedAt <= r.now {
			if b.Writer == WriterHelper {
				add(b.ChangedAt, "helper")
			} else {
				add(b.ChangedAt, "other")
			}
		}
	}
	for _, x := range h.Disks {
		if x.Active == haven.Yes && x.At <= r.now {
			add(x.At-max(x.Quiet, 0), "other")
		}
	}
	if h.Gossip.State == GossipAlive && h.Gossip.Since <= r.now {
		add(h.Gossip.Since, "net")
	}
	return all
}

// lastActivity is the last sign of life so far on a path ("" for any).
func (d *reference) lastActivity(id haven.HostID, path string) (time.Duration, bool) {
	last, ever := d.hosts[id].last[path]
	return last, ever
}

// record stores a sign of life.
func (st *hostRecord) record(l activity) {
	for _, path := range []string{l.path, ""} {
		if last, ever := st.last[path]; !ever || l.at > last {
			st.last[path] = l.at
		}
	}
}

// silence is how long a path has been silent while a trusted observer watched.
func (d *reference) silence(k int, id haven.HostID, path string) time.Duration {
	now := d.hist[k].now
	since := d.hist[d.hosts[id].first].now
	if at, ok := d.lastActivity(id, path); ok {
		since = max(since, at)
	}
	return now - max(since, d.trustedAt(k))
}

// trustedAt returns when the current period of trust began, or else the last one.
func (d *reference) trustedAt(k int) time.Duration {
	for k >= 0 && !d.trust[k] {
		k--
	}
	if k < 0 {
		return 0
	}
	for k > 0 && d.trust[k-1] {
		k--
	}
	return d.hist[k].now
}

func (d *reference) workingSince(k int, store string) (time.Duration, bool) {
	if !d.stores[store][k] {
		return 0, false
	}
	for k > 0 && d.stores[store][k-1] {
		k--
	}
	return d.hist[k].now, true
}

// probeResult combines the latest answers of neighbours.
func (d *reference) probeResult(k int, h *Host, kind haven.EvidenceKind, pick func(p Probe) bool) haven.Tri {
	r := d.hist[k]
	type answer struct {
		p     Probe
		index int
	}
	latest := map[haven.HostID]answer{}
	for i, p := range h.Probes {
		if p.Kind != kind || p.Finished > r.now {
			continue
		}
		if pick(p) && p.Result == haven.Yes {
			return haven.Yes
		}
		if a, ok := latest[p.Observer]; !ok || p.Finished >= a.p.Finished {
			latest[p.Observer] = answer{p, i}
		}
	}
	no, unknown := 0, 0
	for id, a := range latest {
		if !pick(a.p) || d.reliableObserver(r, id) == nil || id == h.ID {
			continue
		}
		switch {
		case a.p.Result == haven.Unknown:
			unknown++
		case a.p.Result == haven.No && id != r.in.Self.Host:
			no++
		}
	}
	if no > 0 && unknown == 0 {
		return haven.No
	}
	return haven.Unknown
}

// goodStores are those on which a stopped heartbeat of the host is evidence.
func (d *reference) goodStores(k int, h *Host, due map[haven.HostID]bool) []string {
	var names []string
	for name := range d.stores {
		for i := range d.hist[k].in.Observers {
			o := &d.hist[k].in.Observers[i]
			if d.readerGood(k, h, o.Host, name, due) && (o.Host != h.ID || len(due) > 2) {
				names = append(names, name)
				break
			}
		}
	}
	return names
}

func (d *reference) readerGood(k int, h *Host, reader haven.HostID, store string, due map[haven.HostID]bool) bool {
	o := d.reliableObserver(d.hist[k], reader)
	if o == nil {
		return false
	}
	for _, v := range o.Stores {
		if v.Store == store {
			return storeViewWorks(v, countOthers(due, h.ID, reader), 0)
		}
	}
	return false
}

func (d *reference) advancesWithDate(k int, h *Host, w Writer) bool {
	return slices.ContainsFunc(h.Heartbeats, func(b Heartbeat) bool {
		return b.Writer == w && b.Moving == haven.Yes && !b.Absent && b.Left == "" && d.fresh(k, b.ReadAt) && !b.Undated
	})
}

func (d *reference) fresh(k int, at time.Duration) bool {
	age := d.hist[k].now - at
	return age >= 0 && age <= d.cfg.StaleAfter
}

// stopped reports whether a reliable reader saw the heartbeat unchanged on the store.
func (d *reference) stopped(k int, h *Host, store string, w Writer, age time.Duration, stale bool, due map[haven.HostID]bool) bool {
	for _, b := range h.Heartbeats {
		if b.Store != store || b.Writer != w || b.Reader == h.ID || !d.fresh(k, b.ReadAt) || !d.readerGood(k, h, b.Reader, store, due) {
			continue
		}
		switch {
		case b.Absent && (w == WriterHelper || !stale):
			return true
		case !b.Absent && b.ChangedAt <= d.hist[k].now && d.hist[k].now-b.ChangedAt > age && (b.Moving == haven.No || !stale):
			return true
		}
	}
	return false
}

func (d *reference) heartbeat(k int, h *Host, w Writer, due map[haven.HostID]bool) haven.Tri {
	for _, b := range h.Heartbeats {
		if b.Writer == w && b.Moving == haven.Yes && !b.Absent && b.Left == "" && d.fresh(k, b.ReadAt) {
			return haven.Yes
		}
	}
	good := d.goodStores(k, h, due)
	stale, blank := 0, 0
	for _, store := range good {
		if since, ok := d.workingSince(k, store); !ok || d.hist[k].now-since <= d.cfg.StaleAfter {
			return haven.Unknown
		}
		readings := slices.DeleteFunc(slices.Clone(h.Heartbeats), func(b Heartbeat) bool {
			believed := b.Reader != h.ID && d.fresh(k, b.ReadAt) && d.readerGood(k, h, b.Reader, store, due)
			return b.Store != store || b.Writer != w || !believed
		})
		if d.stopped(k, h, store, w, d.cfg.StaleAfter, true, due) {
			stale++
		} else if len(readings) > 0 && !slices.ContainsFunc(readings, func(b Heartbeat) bool { return !b.Absent }) {
			blank++
		}
	}
	if stale == 0 || stale+blank < len(good) {
		return haven.Unknown
	}
	return haven.No
}

// stoppedSince reports whether no heartbeat changed after an instant, on any usable store.
func (d *reference) stoppedSince(k int, h *Host, at time.Duration, due map[haven.HostID]bool) bool {
	good := d.goodStores(k, h, due)
	for _, store := range good {
		if since, ok := d.workingSince(k, store); !ok || d.hist[k].now-since <= d.cfg.StaleAfter {
			return false
		}
		for _, w := range []Writer{WriterAgent, WriterHelper} {
			if !d.stopped(k, h, store, w, d.hist[k].now-at-1, false, due) {
				return false
			}
		}
	}
	return len(good) > 0
}

func (d *reference) disk(k int, h *Host) haven.Tri {
	r, t := d.hist[k], haven.Unknown
	for _, x := range h.Disks {
		if x.At > r.now || r.now-x.At >= d.cfg.Silence {
			continue
		}
		if x.Active == haven.Yes {
			return haven.Yes
		}
		if x.Active == haven.No && d.reliableObserver(r, x.Observer) != nil {
			t = haven.No
		}
	}
	return t
}

// leave applies the host's announcement of a planned stop.
func (d *reference) leave(k int, h *Host) {
	r, st := d.hist[k], d.hosts[h.ID]
	announced := func(reason haven.LeaveReason, at time.Duration) {
		if reason != "" && at <= r.now && (st.left == "" || at > st.leftAt) {
			st.left, st.leftAt = reason, at
		}
	}
	if h.Gossip.State == GossipLeft {
		announced(h.Gossip.Left, h.Gossip.Since)
	}
	for _, b := range h.Heartbeats {
		if b.Writer == WriterAgent && !b.Absent && d.fresh(k, b.ReadAt) && (b.Boot == "" || h.Boot == "" || b.Boot == h.Boot) {
			announced(b.Left, b.ChangedAt)
		}
	}
	back := func(at time.Duration) bool { return at > st.leftAt+d.cfg.SuspectAfter }
	returned := h.ID == r.in.Self.Host && back(r.now) || h.ID != r.in.Self.Host && h.Report.Heard && back(min(h.Report.At, r.now))
	for _, p := range h.Probes {
		returned = returned || p.Kind == haven.EvidenceProbeAgent && p.Result == haven.Yes && p.Finished <= r.now && back(p.Finished)
	}
	for _, b := range h.Heartbeats {
		returned = returned || b.Writer == WriterAgent && !b.Absent && b.Changed && b.Moving == haven.Yes && b.Left == "" && b.ChangedAt <= r.now && back(b.ChangedAt)
	}
	up := false
	for _, b := range h.Heartbeats {
		up = up || b.Writer == WriterHelper && !b.Absent && b.Moving == haven.Yes && d.fresh(k, b.ReadAt) && b.Boot != "" && h.Boot != "" && b.Boot != h.Boot
	}
	if up {
		st.otherBootSteps = append(st.otherBootSteps, r.now)
		returned = returned || r.now-st.otherBootSteps[0] >= time.Minute
	} else {
		st.otherBootSteps = nil
	}
	if returned || h.Gossip.State == GossipAlive && h.Gossip.Since > st.leftAt && h.Gossip.Since <= r.now {
		st.left = ""
	}
}

// netAlive reports whether the agent is up on the network at this step.
func (d *reference) netAlive(k int, h *Host, due bool) (alive, reported bool) {
	r, st := d.hist[k], d.hosts[h.ID]
	if h.ID == r.in.Self.Host {
		return true, true
	}
	reported = h.Report.Heard && r.now-min(h.Report.At, r.now) <= d.cfg.SuspectAfter
	alive = reported
	heard := d.hist[st.first].now
	if h.Report.Heard {
		heard = max(heard, min(h.Report.At, r.now))
	}
	for _, p := range h.Probes {
		if p.Kind == haven.EvidenceProbeAgent && p.Result == haven.Yes && p.Finished <= r.now {
			heard = max(heard, p.Finished)
			alive = alive || r.now-p.Finished <= d.cfg.ProbeFresh
		}
	}
	if h.Gossip.State == GossipAlive && h.Gossip.Since <= r.now {
		heard = max(heard, h.Gossip.Since)
		if st.suspect {
			heard = max(heard, st.suspectAt)
		}
		if r.now-heard >= d.cfg.GossipLag || !due && !st.suspect {
			alive = true
			st.record(activity{r.now, "net"})
		}
	}
	return alive, reported
}

func (d *reference) evaluate(k int, h *Host, due map[haven.HostID]bool) hostResult {
	r, st := d.hist[k], d.hosts[h.ID]
	c := d.cfg
	before, had := time.Duration(0), false
	if k > st.first {
		before, had = d.lastActivity(h.ID, "")
	}
	for _, l := range activities(r, h) {
		st.record(l)
	}
	expected := r.in.Self.Master || h.Report.Expected
	if expected && !st.due {
		st.dueAt = r.now
		if r.in.Self.Master {
			st.dueAt = min(r.now, r.in.Self.MasterSince)
		}
	}
	st.due = expected
	d.leave(k, h)
	alive, reported := d.netAlive(k, h, expected)
	after, has := d.lastActivity(h.ID, "")
	newActivity := has && (!had || after > before)
	if alive && !st.alive {
		st.aliveAt = r.now
	}
	st.alive = alive

	noStore := c.Stores == 0 || h.Storeless
	agent, helper := haven.Unknown, haven.Unknown
	if !noStore {
		agent, helper = d.heartbeat(k, h, WriterAgent, due), d.heartbeat(k, h, WriterHelper, due)
	}
	disk := d.disk(k, h)

	// Suspicion.
	heard := d.hist[st.first].now
	if h.Report.Heard {
		heard = min(h.Report.At, r.now)
	}
	silent := expected && r.now-max(heard, st.dueAt) > c.SuspectAfter
	gone := !reported && (h.Gossip.State == GossipDead || agent == haven.No)
	switch {
	case !h.Configured || h.ID == r.in.Self.Host || st.left != "":
		st.suspect = false
	case !st.suspect && (silent || gone):
		st.suspect, st.suspectAt, st.roundAt, st.countAt, st.rounds = true, r.now, r.now, r.now, 0
	case st.suspect && (reported || !expected && alive && !gone):
		st.suspect = false
	}

	// Rounds.
	wasWriting := st.suspect && disk != haven.No && st.wasWriting()
	pathsDead := disk != haven.Yes && !wasWriting && d.stoppedSince(k, h, st.roundAt, due)
	if noStore {
		pathsDead = disk == haven.No || disk == haven.Unknown && c.FenceWithoutStore && c.Stores == 0 && !wasWriting
	}
	inRound := func(p Probe) bool { return p.Finished > st.roundAt }
	allDead := !alive && pathsDead && d.probeResult(k, h, haven.EvidenceProbeAgent, inRound) == haven.No &&
		d.probeResult(k, h, haven.EvidenceProbeHelper, inRound) == haven.No && d.probeResult(k, h, haven.EvidenceProbeTCP, inRound) != haven.Yes
	switch {
	case !st.suspect:
		st.rounds = 0
	case newActivity && after > st.countAt || !d.trust[k]:
		st.rounds, st.roundAt, st.countAt = 0, r.now, r.now
	case r.now-st.roundAt >= c.Round && allDead:
		st.rounds, st.roundAt = st.rounds+1, r.now
	case r.now-st.roundAt >= 2*c.Round:
		st.rounds, st.roundAt, st.countAt = 0, r.now, r.now
	}

	grace := r.in.Self.Started + c.StartupGrace
	if r.in.Self.ColdStart {
		grace = max(grace, r.in.Self.ColdStarted+c.StartupGrace)
	}
	if r.in.Self.Running {
		grace = r.now
	}
	out := hostResult{}
	out.proof = d.trust[k] && (c.ProveInGrace || r.now >= grace) && !alive && h.Boot != "" && d.proof(k, h, noStore, after, has, due)
	out.verdict = d.verdict(k, h, hostEvidence{alive, expected, noStore, agent, helper, disk, out.proof, grace, pathsDead, wasWriting, due})
	out.fresh = true
	_, outage := d.storage(r, due)
	st.steps = append(st.steps, stepResult{
		now: r.now, raw: out.verdict, newActivity: newActivity, boot: h.Boot, idle: disk == haven.No, suspect: st.suspect, outage: outage,
		justAlive: alive && r.now-st.aliveAt < 2*c.StaleAfter,
		mayLatch:  st.suspect && d.trust[k] && h.Configured && !h.Proved && agent != haven.Yes && helper != haven.Yes && disk != haven.Yes,
	})
	if out.verdict != haven.VerdictFailed && st.staysFailed() {
		out.verdict, out.fresh = haven.VerdictFailed, false
	}
	st.steps[len(st.steps)-1].reported = out.verdict
	out.flapping = st.flaps(c)
	st.verdict = out.verdict
	return out
}

// wasWriting reports whether the host was unreachable during this suspicion, and its disks were not idle since.
func (st *hostRecord) wasWriting() bool {
	for _, m := range slices.Backward(st.steps) {
		switch {
		case m.reported == haven.VerdictUnreachable:
			return true
		case !m.suspect, m.idle:
			return false
		}
	}
	return false
}

// staysFailed reports whether an earlier step found the host failed, and all later steps only lacked
// evidence.
func (st *hostRecord) staysFailed() bool {
	boot := st.steps[len(st.steps)-1].boot
	for _, m := range slices.Backward(st.steps) {
		switch {
		case m.boot != boot:
			return false
		case m.raw == haven.VerdictFailed:
			return true
		case m.newActivity, !m.mayLatch, m.raw != haven.VerdictSuspect && m.raw != haven.VerdictUnknown:
			return false
		}
	}
	return false
}

// dropsOutAt reports whether a step ends a healthy time, or the loss of storage that followed one without an outage.
func (st *hostRecord) dropsOutAt(i int) bool {
	if st.steps[i].reported == haven.VerdictStorageLost {
		return false
	}
	for back, m := range slices.Backward(st.steps[:i]) {
		if m.reported != haven.VerdictStorageLost || m.outage {
			if back < i-1 {
				return m.reported == haven.VerdictHealthy && !st.steps[back+1].justAlive
			}
			return m.reported == haven.VerdictHealthy && isDropout(st.steps[i].reported)
		}
	}
	return false
}

// flaps reports whether the host once dropped out too often, and has not been healthy for long enough
// since.
func (st *hostRecord) flaps(c Config) bool {
	var dropouts []time.Duration
	flaps, healthy := false, 0 // healthy: the step since which it is
	for i, m := range st.steps {
		if st.dropsOutAt(i) {
			dropouts = append(dropouts, m.now)
			if n := len(dropouts) - c.FlapCount; n >= 0 && m.now-dropouts[n] < c.FlapWindow {
				flaps = true
			}
		}
		switch {
		case m.reported != haven.VerdictHealthy:
			healthy = i + 1
		case m.now-st.steps[healthy].now >= c.FlapCalm:
			flaps = false
		}
	}
	return flaps
}

type hostEvidence struct {
	alive, expected, noStore bool
	agent, helper, disk      haven.Tri
	proof                    bool
	grace                    time.Duration
	pathsDead                bool
	wasWriting               bool
	due                      map[haven.HostID]bool
}

// provedSince returns the time of the first of the consecutive steps that knew the proof.
func (d *reference) provedSince(k int, h *Host) time.Duration {
	since := d.hist[k].now
	for i := k - 1; i >= d.hosts[h.ID].first; i-- {
		var before *Host
		for n := range d.hist[i].in.Hosts {
			if e := &d.hist[i].in.Hosts[n]; e.ID == h.ID {
				before = e
			}
		}
		if before == nil || !before.Proved || before.Boot != h.Boot {
			break
		}
		since = d.hist[i].now
	}
	return since
}

// writtenAfter reports whether a punctual reader could not have seen the change by an instant.
func writtenAfter(b Heartbeat, at time.Duration) bool {
	if b.Late > 0 {
		return b.ChangedAt > at+b.Late
	}
	return b.ChangedAt > at && !b.Undated
}

// writtenBy returns the end of the read that found a heartbeat, less what any read of the store takes.
func (d *reference) writtenBy(k int, b Heartbeat) time.Duration {
	end := b.ChangedAt + b.Took - min(b.ReadTook, d.cfg.HeartbeatInterval)
	return max(b.ChangedAt, min(end, d.hist[k].now))
}

// mayContradict reports whether any step had a sign of life well after one of this step's "off" readings,
// apart from heartbeats that may be older. Without one, no BMC is wrong.
func (d *reference) mayContradict(k int, h *Host) bool {
	return slices.ContainsFunc(h.Power, func(p PowerReading) bool {
		after := p.Finished + time.Duration(d.cfg.OffHeartbeatAge*float64(d.cfg.HeartbeatInterval))
		return p.State == haven.PowerOff && slices.ContainsFunc(d.hist[:k+1], func(r stepInput) bool {
			return slices.ContainsFunc(r.in.Hosts, func(e Host) bool {
				if e.ID != h.ID {
					return false
				}
				heartbeats := e.Heartbeats
				e.Heartbeats = nil
				return e.Gossip.State == GossipAlive && r.now > after || // it may count as of this step
					slices.ContainsFunc(activities(r, &e), func(l activity) bool { return l.at > after }) ||
					slices.ContainsFunc(heartbeats, func(b Heartbeat) bool { return b.Changed && writtenAfter(b, after) })
			})
		})
	})
}

// mayOutlive reports whether a heartbeat was seen to change after a proof, however late it was read.
func (d *reference) mayOutlive(k int, h *Host) bool {
	for _, b := range h.Heartbeats {
		own := !b.Absent && b.Boot != "" && b.Boot == h.Boot
		if h.Proved && own && b.Moving == haven.Yes && d.fresh(k, b.ReadAt) && d.writtenBy(k, b)-d.provedSince(k, h) > 2*d.cfg.HeartbeatInterval {
			return true
		}
	}
	return false
}

// verdict applies the rows of the verdict table in order.
func (d *reference) verdict(k int, h *Host, s hostEvidence) haven.Verdict {
	r, st, c := d.hist[k], d.hosts[h.ID], d.cfg
	window := func(p Probe) bool { return p.Finished > r.now-c.Silence }
	if !h.Configured || !d.trust[k] {
		return haven.VerdictUnknown
	}
	if h.Proved {
		same := h.ID == r.in.Self.Host || h.Report.Heard && r.now-min(h.Report.At, r.now) <= c.SuspectAfter
		over := d.provedSince(k, h) + 2*c.HeartbeatInterval
		at := min(h.Report.At, r.now)
		if h.ID == r.in.Self.Host {
			at = r.now
		}
		same = same && h.Report.Heard && h.Report.Boot == h.Boot && at > over
		for _, b := range h.Heartbeats {
			same = same || !b.Absent && b.Moving == haven.Yes && d.fresh(k, b.ReadAt) && writtenAfter(b, over) && b.Boot != "" && b.Boot == h.Boot
		}
		if !same {
			return haven.VerdictDead
		}
	}
	switch {
	case st.left == haven.LeaveShutdown:
		return haven.VerdictShutdown
	case s.proof:
		return haven.VerdictDead
	case st.left != "":
		return haven.VerdictStopped
	case s.alive:
		return d.aliveVerdict(k, h, s)
	case !st.suspect && s.expected && (st.verdict == haven.VerdictHealthy || st.verdict == haven.VerdictStorageLost):
		return st.verdict
	case !st.suspect:
		return haven.VerdictUnknown
	case d.silence(k, h.ID, "net") < c.Silence, d.probeResult(k, h, haven.EvidenceProbeAgent, window) != haven.No:
		return haven.VerdictSuspect
	case s.agent == haven.Yes:
		if dated := d.advancesWithDate(k, h, WriterAgent); !dated && s.wasWriting {
			return haven.VerdictUnreachable
		} else if !dated {
			return haven.VerdictUnknown
		}
		newest, isolated := time.Duration(-1<<62), haven.Unknown
		for _, b := range h.Heartbeats {
			if b.Writer == WriterAgent && b.Moving == haven.Yes && !b.Absent && b.ChangedAt > newest {
				newest, isolated = b.ChangedAt, b.Isolated
			}
		}
		if isolated == haven.Yes {
			return haven.VerdictIsolated
		}
		return haven.VerdictPartitioned
	case !s.noStore && s.agent == haven.Unknown:
		return haven.VerdictUnknown
	}

	// The agent is down on every path. Check the rest of the host.
	helperAlive := s.helper == haven.Yes && d.advancesWithDate(k, h, WriterHelper)
	for i, p := range h.Probes {
		if p.Kind != haven.EvidenceProbeAgent && p.Result == haven.Yes && p.Finished <= r.now && r.now-p.Finished <= c.Silence/2 {
			later := false
			for n, q := range h.Probes {
				later = later || q.Kind == p.Kind && q.Observer == p.Observer && q.Finished <= r.now && (q.Finished > p.Finished || q.Finished == p.Finished && n > i)
			}
			helperAlive = helperAlive || !later
		}
	}
	last, ever := d.lastActivity(h.ID, "helper")
	recently := ever && r.now-last < c.Silence
	helperDead := !recently && d.probeResult(k, h, haven.EvidenceProbeHelper, window) == haven.No && (s.noStore || s.helper == haven.No)
	silence := d.silence(k, h.ID, "")
	if !s.noStore {
		for _, store := range d.goodStores(k, h, s.due) {
			since, _ := d.workingSince(k, store)
			silence = min(silence, r.now-since)
		}
	}
	switch {
	case helperAlive:
		return haven.VerdictAgentDown
	case s.helper == haven.Yes && !s.wasWriting:
		return haven.VerdictUnknown
	case s.disk == haven.Yes, s.wasWriting:
		return haven.VerdictUnreachable
	case !helperDead && recently:
		return haven.VerdictSuspect
	case !helperDead:
		return haven.VerdictUnknown
	case s.noStore && !s.pathsDead:
		return haven.VerdictUnknown
	case st.rounds < c.Rounds, silence < c.Silence, h.Boot == "", r.now < s.grace,
		c.WaitForGossip && h.Gossip.State == GossipAlive:
		return haven.VerdictSuspect
	}
	return haven.VerdictFailed
}

func (d *reference) aliveVerdict(k int, h *Host, s hostEvidence) haven.Verdict {
	r, st := d.hist[k], d.hosts[h.ID]
	switch {
	case s.noStore, s.agent == haven.Yes:
		return haven.VerdictHealthy
	case s.agent == haven.No:
		if r.now-st.aliveAt < d.cfg.StaleAfter && st.verdict != haven.VerdictStorageLost {
			return haven.VerdictHealthy
		}
		return haven.VerdictStorageLost
	}
	for _, o := range r.in.Observers {
		if o.Host != h.ID || !d.fresh(k, o.At) || len(o.Stores) == 0 {
			continue
		}
		lost := 0
		for _, v := range o.Stores {
			if v.OwnBack == haven.No || v.Hung {
				lost++
			}
		}
		if lost == len(o.Stores) {
			return haven.VerdictStorageLost
		}
		break
	}
	if st.verdict == haven.VerdictStorageLost {
		return haven.VerdictStorageLost
	}
	return haven.VerdictHealthy
}

// proof looks for enough "off" readings, each OffGap after the previous one.
func (d *reference) proof(k int, h *Host, noStore bool, lastActive time.Duration, wasActive bool, due map[haven.HostID]bool) bool {
	for _, b := range h.Heartbeats {
		if b.Changed && !b.Absent && b.ChangedAt <= d.hist[k].now {
			lastActive = max(lastActive, d.writtenBy(k, b))
		}
	}
	offBefore := slices.ContainsFunc(d.offChains(k, h, 0, false), func(c []PowerReading) bool { return c[len(c)-1].Finished < lastActive })
	if wasActive && (offBefore || !noStore && len(d.goodStores(k, h, due)) == 0) {
		lastActive += d.margin(h)
	}
	chains := d.offChains(k, h, lastActive, wasActive)
	for _, c := range chains {
		if d.chainProves(k, h, c, noStore, due) {
			return true
		}
	}
	return false
}

func (d *reference) chainProves(k int, h *Host, chain []PowerReading, noStore bool, due map[haven.HostID]bool) bool {
	r := d.hist[k]
	from := max(chain[0].Finished, d.trustedAt(k))
	after := func(p Probe) bool { return p.Started >= from }
	if d.probeResult(k, h, haven.EvidenceProbeAgent, after) != haven.No {
		return false
	}
	if d.hosts[h.ID].left != "" && d.probeResult(k, h, haven.EvidenceProbeHelper, after) != haven.No {
		return false
	}
	if noStore {
		return true
	}
	good := d.goodStores(k, h, due)
	if len(good) == 0 {
		for _, p := range chain {
			if p.GUID != haven.Yes {
				return false
			}
		}
		return true
	}
	margin := d.margin(h)
	for _, b := range h.Heartbeats {
		if b.Changed && !b.Absent && r.now-d.writtenBy(k, b) <= margin {
			return false
		}
	}
	timely := *h // without the readings that came too early to show the next heartbeat
	timely.Heartbeats = nil
	for _, b := range h.Heartbeats {
		b.ChangedAt = d.writtenBy(k, b)
		if b.Absent || b.Moving == haven.No || 10*(b.ReadAt-b.ChangedAt) >= 9*margin {
			timely.Heartbeats = append(timely.Heartbeats, b)
		}
	}
	for _, store := range good {
		if !d.stopped(k, &timely, store, WriterAgent, margin, false, due) || !d.stopped(k, &timely, store, WriterHelper, margin, false, due) {
			return false
		}
	}
	return true
}

// fences works out which failed hosts may be fenced.
func (d *reference) fences(k int, r stepInput, out []hostResult) {
	n, down := 0, 0
	for i, h := range r.in.Hosts {
		if !h.Configured || h.Role == haven.RoleWitness || h.Maintenance {
			continue
		}
		n++
		switch out[i].verdict {
		case haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictStopped, haven.VerdictShutdown, haven.VerdictAgentDown:
		case haven.VerdictUnknown:
			if d.hosts[h.ID].suspect || h.Proved {
				down++
			}
		default:
			down++
		}
	}
	allowed := max(1, int(d.cfg.MassFailureShare*float64(n)+1e-9))
	d.over = append(d.over, down > allowed)
	held := d.massHolds(k)
	for i, h := range r.in.Hosts {
		out[i].fence = out[i].verdict == haven.VerdictFailed && out[i].fresh && !held && r.in.Self.Master && h.Role != haven.RoleWitness && !h.Maintenance
	}
}

// massHolds reports whether the mass-failure limit was ever exceeded, and a trusted observer has not seen
// it kept for long enough since.
func (d *reference) massHolds(k int) bool {
	last := -1
	for i := range k + 1 {
		if d.over[i] {
			last = i
		}
	}
	if last < 0 {
		return false
	}
	from := last + 1
	for i := from; i <= k; i++ {
		switch {
		case !d.trust[i]:
			from = i + 1
		case d.hist[i].now-d.hist[from].now >= d.cfg.MassFailureCalm:
			return false
		}
	}
	return true
}

// fataler is the part that testing.T and rapid.T share.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

// disagrees takes one more step and compares all results, with no tolerance.
func (d *reference) disagrees(r stepInput, out *Output) string {
	k := len(d.hist)
	want := d.step(r)
	if out.Trusted != d.trust[k] {
		return fmt.Sprintf("step %d at %v: trusted %t, the reference says %t", k, r.now, out.Trusted, d.trust[k])
	}
	for i := range want {
		j := &out.Hosts[i]
		if j.Verdict != want[i].verdict {
			return fmt.Sprintf("step %d at %v: %s is %s (%s, missing %v), the reference says %s", k, r.now, j.Host, j.Verdict, j.Why, j.Missing, want[i].verdict)
		}
		if j.PowerOff && !want[i].proof {
			return fmt.Sprintf("step %d at %v: power off of %s proved, the reference disagrees", k, r.now, j.Host)
		}
		if h := &r.in.Hosts[i]; j.MayOutlive != d.mayOutlive(k, h) {
			return fmt.Sprintf("step %d at %v: %s may outlive its proof: %t, the reference disagrees", k, r.now, j.Host, j.MayOutlive)
		}
		if j.Distrust && !d.mayContradict(k, &r.in.Hosts[i]) {
			return fmt.Sprintf("step %d at %v: the BMC of %s is distrusted, the reference knows of no activity after an off reading", k, r.now, j.Host)
		}
		if j.Flapping != want[i].flapping {
			return fmt.Sprintf("step %d at %v: %s flapping: %t, the reference says %t", k, r.now, j.Host, j.Flapping, want[i].flapping)
		}
		// A contradiction may delay the Machine, but never make it act sooner.
		if j.MayFence() && !want[i].fence || want[i].fence && !j.MayFence() && j.Hold.Reason != haven.HoldContradiction {
			return fmt.Sprintf("step %d at %v: %s may be fenced: %t (%v, %s), the reference says %t", k, r.now, j.Host, j.MayFence(), j.Hold, j.NoFence, want[i].fence)
		}
	}
	return ""
}

// checkReference runs the history through both implementations and compares them.
func checkReference(t fataler, cfg Config, hist []stepInput) {
	t.Helper()
	m, err := New(cfg)
	if err != nil {
		t.Fatalf("config: %v", err)
	}
	d := newReference(cfg)
	for _, r := range hist {
		out := m.Step(r.now, r.in)
		if mismatch := d.disagrees(r, &out); mismatch != "" {
			t.Fatalf("%s", mismatch)
		}
	}
}

var _ fataler = (*testing.T)(nil)
