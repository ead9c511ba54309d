package detector

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
)

// shortTimings returns a configuration with which short histories reach every verdict.
func shortTimings() Config {
	c := Normal()
	c.SuspectAfter, c.Silence, c.Round = 200*time.Millisecond, 1600*time.Millisecond, 300*time.Millisecond
	c.HeartbeatInterval, c.StaleAfter = 200*time.Millisecond, 600*time.Millisecond
	c.PowerEvery, c.ProbeFresh = 400*time.Millisecond, 300*time.Millisecond
	c.GossipLag, c.OffFresh = 2500*time.Millisecond, 2*time.Second
	c.StartupGrace, c.MassFailureCalm, c.FlapCount, c.FlapCalm = 0, time.Second, 2, 1500*time.Millisecond
	return c
}

// history draws a random history of evidence. Most hosts die at some moment. Every value may be wrong, missing, late or
// from the future, with a probability that is drawn once, so that some histories are nearly accurate and some are noise.
type history struct {
	src      *rand.PCG
	r        *rand.Rand
	slab     slabs
	cfg      Config
	noise    float64
	now      time.Duration
	dies     map[haven.HostID]time.Duration
	survivor map[haven.HostID]string // what keeps running after the host's failure
	off      map[haven.HostID]bool
	flap     map[haven.HostID]time.Duration // how long each of its up and down periods lasts
	boots    map[haven.HostID]bool          // it boots when it comes back
	guid     haven.Tri                      // of the BMCs
	// The periods of a storage outage and of a lagging master.
	outage, lag [2]time.Duration
	power       map[haven.HostID][]PowerReading
	probe       map[haven.HostID][]Probe
}

// slabs holds the memory of one history, for reuse by the next.
type slabs struct {
	hosts      slab[Host]
	observers  slab[Observer]
	stores     slab[StoreView]
	heartbeats slab[Heartbeat]
	probes     slab[Probe]
	disks      slab[Disk]
	powers     slab[PowerReading]
}

// slab allocates small slices from one large slice.
type slab[T any] struct {
	all  []T
	used int
}

// take returns an empty slice with room for n.
func (s *slab[T]) take(n int) []T {
	if s.used+n > len(s.all) {
		s.all, s.used = make([]T, max(2*len(s.all), n, 64)), 0
	}
	s.used += n
	return s.all[s.used-n : s.used-n : s.used]
}

func (s *slab[T]) copyOf(v []T) []T { return append(s.take(len(v)), v...) }

func newHistory(seed uint64) *history {
	src := rand.NewPCG(0, 1)
	h := &history{
		src: src, r: rand.New(src), dies: map[haven.HostID]time.Duration{}, survivor: map[haven.HostID]string{},
		off: map[haven.HostID]bool{}, flap: map[haven.HostID]time.Duration{}, boots: map[haven.HostID]bool{}, power: map[haven.HostID][]PowerReading{}, probe: map[haven.HostID][]Probe{},
	}
	h.begin(seed)
	return h
}

// begin draws another history. It overwrites the memory of the previous one.
func (h *history) begin(seed uint64) {
	h.src.Seed(seed, 1)
	h.cfg, h.now = shortTimings(), 0
	clear(h.dies)
	clear(h.survivor)
	clear(h.off)
	clear(h.flap)
	clear(h.boots)
	h.guid = [...]haven.Tri{haven.Yes, haven.Yes, haven.Unknown}[h.r.IntN(3)]
	h.outage, h.lag = h.randomPeriod(), h.randomPeriod()
	for id := range h.power {
		h.power[id] = h.power[id][:0]
	}
	for id := range h.probe {
		h.probe[id] = h.probe[id][:0]
	}
	s := &h.slab
	s.hosts.used, s.observers.used, s.stores.used, s.heartbeats.used, s.probes.used, s.disks.used, s.powers.used = 0, 0, 0, 0, 0, 0, 0
	h.noise = []float64{0, 0, 0.002, 0.01, 0.05, 0.5}[h.r.IntN(6)]
	h.cfg.Stores = h.r.IntN(3)
	h.cfg.FenceWithoutStore = h.r.IntN(3) == 0
	h.cfg.WaitForGossip = h.r.IntN(2) == 0
	h.cfg.MassFailureCalm = [...]time.Duration{500 * time.Millisecond, time.Second, 2500 * time.Millisecond}[h.r.IntN(3)]
	h.cfg.MassFailureShare = [...]float64{0.5, 0.5, 0.3}[h.r.IntN(3)]
	if h.r.IntN(5) == 0 {
		h.cfg.StartupGrace = time.Duration(h.r.IntN(4)) * time.Second
		h.cfg.ProveInGrace = h.cfg.StartupGrace != 2*time.Second
	}
	for _, id := range []haven.HostID{"b", "c", "d"} {
		h.dies[id] = time.Hour
		if id == "d" || h.r.IntN(8) == 0 {
			h.dies[id] = time.Duration(h.r.IntN(1500)) * time.Millisecond
		}
		h.survivor[id] = survivors[h.r.IntN(len(survivors))]
		h.off[id] = h.r.IntN(2) == 0
		if h.r.IntN(6) == 0 {
			h.dies[id], h.flap[id] = time.Duration(h.r.IntN(1500))*time.Millisecond, time.Duration(300+h.r.IntN(2000))*time.Millisecond
			h.boots[id] = h.r.IntN(2) == 0
		}
	}
}

// survivors lists what may keep running on a failed host.
var survivors = [...]string{"", "", "", "", "agent-heartbeat", "helper", "disk", "disk-pause", "stopped", "shutdown", "report"}

// randomPeriod draws a period of time in one of four histories.
func (h *history) randomPeriod() [2]time.Duration {
	if h.r.IntN(4) > 0 {
		return [2]time.Duration{}
	}
	from := time.Duration(h.r.IntN(5000)) * time.Millisecond
	return [2]time.Duration{from, from + time.Duration(h.r.IntN(3000))*time.Millisecond}
}

func (h *history) during(t [2]time.Duration) bool { return t[0] <= h.now && h.now < t[1] }

// liveness returns whether the host is up at this step, since when, and how often it came back.
func (h *history) liveness(id haven.HostID) (alive bool, since time.Duration, returns int) {
	dies, fails := h.dies[id]
	switch {
	case !fails || h.now < dies:
		return true, 0, 0
	case h.flap[id] == 0:
		return false, dies, 0
	}
	turns := int((h.now - dies) / h.flap[id])
	return turns%2 == 1, dies + time.Duration(turns)*h.flap[id], (turns + 1) / 2
}

func (h *history) noisy() bool { return h.noise > 0 && h.r.Float64() < h.noise }

func (h *history) tri(t haven.Tri) haven.Tri {
	if h.noisy() {
		return haven.Tri(h.r.IntN(3))
	}
	return t
}

func (h *history) at(t time.Duration) time.Duration {
	if h.noisy() {
		return h.now + time.Duration(h.r.IntN(4000)-3500)*time.Millisecond
	}
	return t
}

func (h *history) next() stepInput {
	h.now += time.Duration(1+h.r.IntN(4)) * 100 * time.Millisecond
	in := Input{Self: Self{Host: "a", Master: !h.noisy(), MasterSince: h.at(0), ColdStart: h.noisy()}}
	in.Hosts, in.Observers = h.slab.hosts.take(4), h.slab.observers.take(4)
	for _, id := range [...]haven.HostID{"a", "b", "c", "d"} {
		in.Hosts = append(in.Hosts, h.host(id))
		if alive, _, _ := h.liveness(id); alive || h.noisy() {
			in.Observers = append(in.Observers, h.observer(id))
		}
	}
	return stepInput{h.now, in}
}

var storeNames = [...]string{"s0", "s1"}

func (h *history) stores() []string { return storeNames[:h.cfg.Stores] }

func (h *history) observer(id haven.HostID) Observer {
	o := Observer{Host: id, At: h.at(h.now), Majority: h.tri(haven.Yes), LoopOK: h.tri(haven.TriOf(id != "a" || !h.during(h.lag)))}
	o.Stores = h.slab.stores.take(len(h.stores()))
	for _, s := range h.stores() {
		if !h.noisy() {
			o.Stores = append(o.Stores, StoreView{Store: s, OwnBack: h.tri(haven.Yes), Others: h.tri(haven.Yes), Hung: h.noisy() != h.during(h.outage)})
		}
	}
	return o
}

func (h *history) host(id haven.HostID) Host {
	alive, since, returns := h.liveness(id)
	survivor := ""
	seen := h.now
	if !alive {
		survivor, seen = h.survivor[id], since
	}
	boot := haven.BootID("x")
	if h.boots[id] {
		boot += haven.BootID([...]string{"", "1", "2", "3"}[returns%4])
	}
	e := Host{ID: id, Configured: !h.noisy(), Role: haven.RoleHypervisor, Boot: boot, Storeless: h.noisy(), Maintenance: h.noisy()}
	if h.noisy() {
		e.Proved = h.noisy()
	}
	if h.noisy() {
		e.Role, e.Boot = haven.RoleWitness, ""
	}
	e.Report = Report{Heard: !h.noisy(), At: h.at(seen), Boot: boot, Expected: h.noisy()}
	if survivor == "report" {
		e.Report.At = h.now
	}
	e.Gossip = Gossip{State: GossipAlive}
	if alive {
		e.Gossip.Since = since
	}
	switch {
	case survivor == "stopped":
		e.Gossip = Gossip{State: GossipLeft, Since: seen, Left: haven.LeaveStopped}
	case survivor == "shutdown":
		e.Gossip = Gossip{State: GossipLeft, Since: seen, Left: haven.LeaveShutdown}
	case !alive && h.now-seen > time.Second:
		e.Gossip = Gossip{State: GossipDead, Since: seen + time.Second}
	}
	if h.noisy() {
		e.Gossip = Gossip{State: GossipState(h.r.IntN(4)), Since: h.at(seen), Left: haven.LeaveStopped}
	}
	e.Heartbeats = h.slab.heartbeats.take(4 * len(h.stores()))
	for _, s := range h.stores() {
		for _, reader := range [...]haven.HostID{"a", "b"} {
			e.Heartbeats = append(e.Heartbeats, h.heartbeat(s, reader, boot, WriterAgent, seen, alive || survivor == "agent-heartbeat"),
				h.heartbeat(s, reader, boot, WriterHelper, seen, alive || survivor == "helper" || survivor == "stopped"))
		}
	}
	d := Disk{Observer: "b", At: h.at(h.now), Active: haven.Unknown}
	switch {
	case alive || survivor == "disk", survivor == "disk-pause" && h.now-seen < 2200*time.Millisecond:
		d.Active = haven.Yes
	case survivor == "disk-pause" && h.now-seen < 3500*time.Millisecond:
	case h.now-seen > time.Second:
		d.Active = haven.No
	}
	d.Active = h.tri(d.Active)
	if h.r.IntN(4) == 0 {
		d.Quiet = time.Duration(h.r.IntN(12000)-1000) * time.Millisecond
	}
	e.Disks = append(h.slab.disks.take(1), d)
	if !alive || h.noisy() {
		h.addAnswers(id, survivor)
	}
	e.Probes, e.Power = h.slab.probes.copyOf(h.probe[id]), h.slab.powers.copyOf(h.power[id])
	return e
}

func (h *history) heartbeat(store string, reader haven.HostID, boot haven.BootID, w Writer, seen time.Duration, moves bool) Heartbeat {
	b := Heartbeat{
		Store: store, Reader: reader, Writer: w, ReadAt: h.at(h.now), Changed: !h.noisy(), ChangedAt: h.at(h.now), Boot: boot,
		Absent: h.noisy(), Moving: haven.Yes, Isolated: haven.TriOf(h.r.IntN(2) == 0), SeesOthers: haven.Yes,
	}
	if !moves {
		b.ChangedAt = h.at(seen)
		if h.now-seen > h.cfg.StaleAfter {
			b.Moving = haven.No
		}
	}
	b.Moving = h.tri(b.Moving)
	if h.noisy() {
		b.Left, b.Boot = haven.LeaveShutdown, "y"
	}
	if h.noisy() { // It was read late; an older agent does not report by how much.
		b.Late = time.Duration(h.r.IntN(8)) * h.cfg.HeartbeatInterval
		b.Undated = b.Late == 0 || b.Late >= h.cfg.StaleAfter
	}
	if h.noisy() { // The read that found it was slow, and the latest one may be too.
		b.Took = time.Duration(h.r.IntN(8)) * h.cfg.HeartbeatInterval / 2
		b.ReadTook = time.Duration(h.r.IntN(4)) * h.cfg.HeartbeatInterval / 2
	}
	return b
}

// addAnswers adds what neighbours and the BMC answered since the last step.
func (h *history) addAnswers(id haven.HostID, survivor string) {
	for _, kind := range [...]haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP} {
		for _, by := range [...]haven.HostID{"a", "b", "c"} {
			if h.r.IntN(3) > 0 {
				answer := haven.TriOf(survivor == "helper" && kind != haven.EvidenceProbeAgent)
				h.probe[id] = append(h.probe[id], Probe{
					Observer: by, Kind: kind, Result: h.tri(answer),
					Started: h.at(h.now - 100*time.Millisecond), Finished: h.at(h.now),
				})
			}
		}
	}
	state := haven.PowerOn
	if h.off[id] {
		state = haven.PowerOff
	}
	if h.noisy() {
		state = []haven.PowerState{haven.PowerOn, haven.PowerOff, haven.PowerUnknown}[h.r.IntN(3)]
	}
	if h.r.IntN(3) == 0 {
		h.power[id] = append(h.power[id], PowerReading{
			Device: "bmc", Session: uint64(len(h.power[id])), By: "a", State: state,
			Started: h.at(h.now - 50*time.Millisecond), Finished: h.at(h.now), Trusted: !h.noisy(), GUID: h.tri(h.guid),
		})
	}
	h.probe[id] = keepLast(h.probe[id], 24)
	h.power[id] = keepLast(h.power[id], 6)
}

// keepLast moves the last n elements to the front, and drops the others.
func keepLast[T any](all []T, n int) []T {
	if len(all) <= n {
		return all
	}
	copy(all, all[len(all)-n:])
	return all[:n]
}

// How many histories TestMachineAgreesWithReference compares.
const (
	historyCount      = 100_000
	shortHistoryCount = 2_000 // with -short
)

var histories = flag.Int("histories", 0, "compare the two implementations on so many random histories")

// TestMachineAgreesWithReference compares the Machine with the reference on 100 000 random histories (P2, P4, P5,
// P6). It also counts the cases reached, so that the comparison cannot become vacuous.
func TestMachineAgreesWithReference(t *testing.T) {
	n := cmp.Or(*histories, historyCount)
	if testing.Short() {
		n = cmp.Or(*histories, shortHistoryCount)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // Allocations last for one history only.
	workers := runtime.GOMAXPROCS(0)
	coverages := make([]coverage, workers)
	begun := time.Now()
	t.Run("workers", func(t *testing.T) {
		for w := range workers {
			t.Run(fmt.Sprint(w), func(t *testing.T) {
				t.Parallel()
				h := newHistory(0)
				coverages[w].verdicts = map[haven.Verdict]int{}
				for seed := w; seed < n && !t.Failed(); seed += workers {
					compareOne(t, h, uint64(seed), &coverages[w])
				}
			})
		}
	})
	total := coverage{verdicts: map[haven.Verdict]int{}}
	for _, c := range coverages {
		total.add(c)
	}
	total.check(t, n)
	t.Logf("%d histories, %d steps, %d results compared in %s: %+v", total.histories, total.steps, total.results, time.Since(begun).Round(time.Millisecond), total)
}

// coverage counts the cases that the histories reached.
type coverage struct {
	histories, steps, results      int
	fences, proofs, latched, flaps int // host results
	massHeld, ended, contradictory int
	verdicts                       map[haven.Verdict]int
}

func (a *coverage) add(b coverage) {
	a.histories, a.steps, a.results = a.histories+b.histories, a.steps+b.steps, a.results+b.results
	a.fences, a.proofs, a.latched, a.flaps = a.fences+b.fences, a.proofs+b.proofs, a.latched+b.latched, a.flaps+b.flaps
	a.massHeld, a.ended, a.contradictory = a.massHeld+b.massHeld, a.ended+b.ended, a.contradictory+b.contradictory
	for v, n := range b.verdicts {
		a.verdicts[v] += n
	}
}

func (a *coverage) count(out *Output) {
	a.steps++
	a.ended += len(out.Ended)
	for i := range out.Hosts {
		j := &out.Hosts[i]
		a.results++
		a.verdicts[j.Verdict]++
		for _, c := range [...]struct {
			is bool
			n  *int
		}{
			{j.MayFence(), &a.fences},
			{j.PowerOff, &a.proofs},
			{j.Verdict == haven.VerdictFailed && len(j.Missing) > 0, &a.latched},
			{j.Flapping, &a.flaps},
			{j.Hold.Reason == haven.HoldMassFailure, &a.massHeld},
			{j.Hold.Reason == haven.HoldContradiction, &a.contradictory},
		} {
			if c.is {
				*c.n++
			}
		}
	}
}

// check reports the cases that were reached too rarely for n histories.
func (a *coverage) check(t *testing.T, n int) {
	t.Helper()
	for _, v := range []haven.Verdict{
		haven.VerdictUnknown, haven.VerdictHealthy, haven.VerdictSuspect, haven.VerdictStorageLost, haven.VerdictStopped,
		haven.VerdictShutdown, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictUnreachable, haven.VerdictFailed, haven.VerdictDead,
	} {
		if a.verdicts[v] < n/10 {
			t.Errorf("verdict %s was reached only %d times", v, a.verdicts[v])
		}
	}
	for what, k := range map[string]int{
		"permissions to fence": a.fences, "proofs": a.proofs, "latched failed verdicts": a.latched, "quarantines": a.flaps,
		"hosts held by the mass-failure limit": a.massHeld, "holds that ended": a.ended, "contradictions": a.contradictory,
	} {
		if k < n/20 {
			t.Errorf("only %d %s", k, what)
		}
	}
}

// compareOne compares the Machine with the reference on the history of one seed.
func compareOne(t *testing.T, h *history, seed uint64, c *coverage) {
	t.Helper()
	h.begin(seed)
	m, err := New(h.cfg)
	if err != nil {
		t.Fatal(err)
	}
	d := newReference(h.cfg)
	c.histories++
	var hist []stepInput
	for range 20 + h.r.IntN(11) {
		r := h.next()
		hist = append(hist, r)
		out := m.Step(r.now, r.in)
		c.count(&out)
		if mismatch := d.disagrees(r, &out); mismatch != "" {
			short := shrink(h.cfg, hist)
			record, _ := json.MarshalIndent(short, "", " ")
			t.Fatalf("seed %d: %s\nconfiguration %+v\nthe shortest history that still fails, %d of %d steps:\n%s", seed, mismatch, h.cfg, len(short), len(hist), record)
		}
	}
}

// shrink removes as much as it can from a history on which the Machine and the reference disagree.
func shrink(cfg Config, hist []stepInput) []stepInput {
	fails := func(hist []stepInput) bool {
		m, _ := New(cfg)
		d := newReference(cfg)
		for _, r := range hist {
			out := m.Step(r.now, r.in)
			if d.disagrees(r, &out) != "" {
				return true
			}
		}
		return false
	}
	for smaller := true; smaller; {
		smaller = false
		for k := range slices.Backward(hist) {
			if try := slices.Delete(slices.Clone(hist), k, k+1); fails(try) {
				hist, smaller = try, true
			}
		}
	}
	for k := range hist {
		for what := range 6 {
			for i := range slices.Backward(hist[k].in.Hosts) {
				for at := 0; ; {
					try := slices.Clone(hist)
					try[k].in = cloneInput(try[k].in)
					if !leaveOut(&try[k].in, i, what, at) {
						break
					}
					if fails(try) {
						hist = try
					} else {
						at++
					}
				}
			}
		}
	}
	return hist
}

// leaveOut removes one element from an input, and reports whether there was one at that position.
func leaveOut(in *Input, host, what, at int) bool {
	if host >= len(in.Hosts) {
		return false
	}
	h := &in.Hosts[host]
	switch {
	case what == 0 && at == 0 && h.ID != in.Self.Host:
		in.Hosts = slices.Delete(in.Hosts, host, host+1)
	case what == 1 && at < len(h.Probes):
		h.Probes = slices.Delete(h.Probes, at, at+1)
	case what == 2 && at < len(h.Heartbeats):
		h.Heartbeats = slices.Delete(h.Heartbeats, at, at+1)
	case what == 3 && at < len(h.Power):
		h.Power = slices.Delete(h.Power, at, at+1)
	case what == 4 && at < len(h.Disks):
		h.Disks = slices.Delete(h.Disks, at, at+1)
	case what == 5 && host == 0 && at < len(in.Observers):
		in.Observers = slices.Delete(in.Observers, at, at+1)
	default:
		return false
	}
	return true
}

// weaken weakens the evidence about the host at index i in one step. It adds a sign of life, or turns a value that
// supports an action into unknown.
func weaken(r *rand.Rand, now time.Duration, in *Input, i int) string {
	h := &in.Hosts[i]
	switch r.IntN(14) {
	case 0:
		h.Report = Report{Heard: true, At: now, Boot: h.Boot, Expected: h.Report.Expected}
		return "a report"
	case 1, 2, 3:
		kind := []haven.EvidenceKind{haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP}[r.IntN(3)]
		h.Probes = append(h.Probes, Probe{Observer: "c", Kind: kind, Result: haven.Yes, Started: now, Finished: now})
		return "an answer to " + string(kind)
	case 4:
		h.Heartbeats = append(h.Heartbeats, Heartbeat{Store: "s0", Reader: "c", Writer: Writer(r.IntN(2)), ReadAt: now, Changed: true, ChangedAt: now, Moving: haven.Yes, Boot: h.Boot})
		return "an advancing heartbeat"
	case 5:
		h.Disks = append(h.Disks, Disk{Observer: "c", At: now, Active: haven.Yes})
		return "an active disk"
	case 6:
		h.Gossip = Gossip{State: GossipAlive, Since: now}
		return "a return in gossip"
	case 7:
		for k := range in.Observers {
			in.Observers[k].Majority = haven.Unknown
		}
		return "no known majority"
	case 8:
		for k := range in.Observers {
			in.Observers[k].LoopOK = haven.Unknown
		}
		return "loops of unknown lag"
	case 9:
		for k := range h.Probes {
			if h.Probes[k].Result == haven.No && r.IntN(2) == 0 {
				h.Probes[k].Result = haven.Unknown
			}
		}
		return "failed probes unknown"
	case 10:
		for k := range h.Heartbeats {
			if h.Heartbeats[k].Moving == haven.No && r.IntN(2) == 0 {
				h.Heartbeats[k].Moving = haven.Unknown
			}
		}
		return "stale heartbeats unknown"
	case 11:
		for k := range h.Disks {
			if h.Disks[k].Active == haven.No {
				h.Disks[k].Active = haven.Unknown
			}
		}
		return "idle disks unknown"
	case 12:
		for k := range h.Power {
			if h.Power[k].State == haven.PowerOff && r.IntN(2) == 0 {
				h.Power[k].State = haven.PowerUnknown
			}
		}
		return "off readings unknown"
	}
	for k := range h.Power {
		h.Power[k].Trusted = false
	}
	return "a BMC that is not trusted"
}

// actionable ranks results by the action that may follow.
func actionable(j *HostResult) int {
	n := 0
	if j.Verdict == haven.VerdictFailed {
		n = 1
	}
	if j.MayFence() {
		n = 2
	}
	if j.Proved() || j.PowerOff {
		n = 3
	}
	return n
}

// TestWeakerEvidenceNeverLeadsToEarlierAction weakens the evidence about one host in a random step of a random history.
// That host's result must not come closer to an action (P5), and a sign of life must keep it from being failed for the
// whole window after it (P4). A host that its BMC confirmed off may fall back to failed, so ranks above 0 are compared
// only with 0.
func TestWeakerEvidenceNeverLeadsToEarlierAction(t *testing.T) {
	n := 20_000
	if testing.Short() {
		n = 300
	}
	actionableCount := 0
	for seed := range uint64(n) {
		h := newHistory(seed + 1<<40)
		hist := make([]stepInput, 18+h.r.IntN(8))
		for k := range hist {
			hist[k] = h.next()
		}
		cut := 8 + h.r.IntN(len(hist)-8)
		whole, _ := New(h.cfg)
		weak, _ := New(h.cfg)
		var a, b Output
		what := ""
		for k := range cut + 1 {
			a = whole.Step(hist[k].now, hist[k].in)
			in := hist[k].in
			if k == cut {
				in = cloneInput(in)
				what = weaken(h.r, hist[k].now, &in, 3)
			}
			b = weak.Step(hist[k].now, in)
		}
		before, after := actionable(&a.Hosts[3]), actionable(&b.Hosts[3])
		if before > 0 {
			actionableCount++
		}
		if hist[cut].in.Hosts[3].Proved {
			continue // The ledger's proof is not the evidence weakened here.
		}
		if before == 0 && after > 0 || before < 3 && after > before {
			t.Fatalf("seed %d step %d: %s made %s (%d) into %s (%d): %s", seed, cut, what, a.Hosts[3].Verdict, before, b.Hosts[3].Verdict, after, b.Hosts[3].Why)
		}
	}
	if actionableCount < n/50 {
		t.Errorf("only %d of %d histories were actionable when they were weakened", actionableCount, n)
	}
}

func cloneInput(in Input) Input {
	in.Observers, in.Hosts = slices.Clone(in.Observers), slices.Clone(in.Hosts)
	for i := range in.Hosts {
		h := &in.Hosts[i]
		h.Probes, h.Heartbeats, h.Disks, h.Power = slices.Clone(h.Probes), slices.Clone(h.Heartbeats), slices.Clone(h.Disks), slices.Clone(h.Power)
	}
	return in
}

// TestLiveHostIsNeverFenced injects all kinds of faults into a cluster with correct BMCs. Only a host
// without power may get a proof, and only one that could give no sign of life may be fenced (P2, P4, P6).
func TestLiveHostIsNeverFenced(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Normal()
		cfg.StartupGrace = 0
		w := newWorld(cfg, "a", "a", "b", "c", "d", "e")
		w.stores = []*worldStore{{name: "nfs1", hung: map[haven.HostID]bool{}}}
		w.m, _ = New(cfg)
		w.run(t, 15*time.Second, nil)
		observableSince := map[haven.HostID]time.Duration{}
		for range rapid.IntRange(1, 10).Draw(t, "faults") {
			injectFault(t, w)
			w.run(t, time.Duration(rapid.IntRange(1, 150).Draw(t, "ticks"))*tick, observableSince)
		}
		checkReference(t, cfg, w.trace)
	})
}

// injectFault breaks or repairs a part of one host, or the store.
func injectFault(t *rapid.T, w *world) {
	h := w.hosts[rapid.IntRange(1, 4).Draw(t, "host")]
	s := w.stores[0]
	switch rapid.SampledFrom([]string{
		"power-off", "hang", "resume", "kill-agent", "kill-helper", "cut", "heal", "mute", "unmute",
		"start", "hang-store", "free-store", "hang-store-host", "bmc-dead", "bmc-back", "boot", "idle",
	}).Draw(t, "fault") {
	case "power-off":
		h.power, h.agent, h.helper = false, false, false
	case "boot":
		if !h.power {
			h.power, h.boot, h.agent, h.helper = true, h.boot+1, true, true
		}
	case "hang":
		h.hung = true
	case "resume":
		h.hung = false
	case "kill-agent":
		h.agent = false
	case "kill-helper":
		h.helper = false
	case "start":
		h.agent, h.helper = h.power, h.power
	case "cut":
		h.group = int(h.id[0])
	case "heal":
		h.group = 0
	case "mute":
		h.dropsReports = true
	case "unmute":
		h.dropsReports = false
	case "hang-store":
		s.hung[""] = true
	case "free-store":
		clear(s.hung)
	case "hang-store-host":
		s.hung[h.id] = true
	case "bmc-dead":
		h.bmc = "dead"
	case "bmc-back":
		h.bmc = ""
	case "idle":
		h.writing = false
	}
}

// run advances the world and checks each result. observableSince records since when each host has continuously been able
// to give a sign of life.
func (w *world) run(t *rapid.T, d time.Duration, observableSince map[haven.HostID]time.Duration) {
	for end := w.now + d; w.now < end; {
		w.step()
		for i, h := range w.hosts {
			j := &w.out.Hosts[i]
			if j.PowerOff && h.power && h.boot == h.known {
				t.Fatalf("%v: %s is confirmed off, but it is on", w.now, h.id)
			}
			able := h.runs() && (h.agent || h.helper) && (h.group == 0 || w.stores[0].works(h.id))
			if !able {
				delete(observableSince, h.id)
			} else if _, ok := observableSince[h.id]; !ok && observableSince != nil {
				observableSince[h.id] = w.now
			}
			// Seeing it takes up to one heartbeat, or one round of probes.
			if since, ok := observableSince[h.id]; ok && j.MayFence() && w.now-since > 2500*time.Millisecond {
				t.Fatalf("%v: %s may be fenced, but has been observable since %v: %s", w.now, h.id, since, j.Why)
			}
		}
	}
}
