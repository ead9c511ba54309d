//go:build lab

package scenarios

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// The size of the chaos: what two cores can carry.
const (
	chaosHosts  = 5
	chaosGuests = 30
	chaosAtOnce = 2 // faults on two hosts at once at most, one of them deadly
	chaosEnd    = 15 * time.Minute
)

// fault is something that can be wrong with one host.
type fault struct {
	name string
	// deadly says that the host does not live on, and that fencing it is right.
	deadly bool
	// least and most are how long it lasts.
	least, most time.Duration
	strike      func(context.Context, *lab.Host) error
	heal        func(context.Context, *lab.Host) error
}

const mainsCut = "mains cut, BMC and all"

func faults() []fault {
	const s = time.Second
	program := func(name string, f func(*lab.Host, context.Context, string) error) func(context.Context, *lab.Host) error {
		return func(ctx context.Context, h *lab.Host) error { return f(h, ctx, name) }
	}
	storage := func(m lab.StorageMode) func(context.Context, *lab.Host) error {
		return func(ctx context.Context, h *lab.Host) error { return h.Storage(ctx, m) }
	}
	second := func(m lab.StorageMode) func(context.Context, *lab.Host) error {
		return func(ctx context.Context, h *lab.Host) error { return h.SecondStorage(ctx, m) }
	}
	nothing := func(context.Context, *lab.Host) error { return nil }
	return []fault{
		{"power cut", true, 30 * s, 60 * s, func(ctx context.Context, h *lab.Host) error { return h.CutPower(ctx) }, powerBack},
		{"kernel hang", true, 40 * s, 70 * s, func(ctx context.Context, h *lab.Host) error { return h.Hang(ctx) }, powerBack},
		{mainsCut, true, 30 * s, 60 * s, func(ctx context.Context, h *lab.Host) error { return h.CutMains(ctx) }, func(ctx context.Context, h *lab.Host) error { return h.RestoreMains(ctx) }},
		{"management network unplugged", false, 10 * s, 60 * s, func(_ context.Context, h *lab.Host) error { return h.CutMgmt() }, func(ctx context.Context, h *lab.Host) error { return h.HealMgmt(ctx) }},
		{"hears nothing", false, 10 * s, 40 * s, func(ctx context.Context, h *lab.Host) error { return h.Deafen(ctx) }, func(ctx context.Context, h *lab.Host) error { return h.Undeafen(ctx) }},
		{"is not heard", false, 10 * s, 40 * s, func(ctx context.Context, h *lab.Host) error { return h.Mute(ctx) }, func(ctx context.Context, h *lab.Host) error { return h.Unmute(ctx) }},
		{"loses 30 % of all packets", false, 20 * s, 60 * s, func(ctx context.Context, h *lab.Host) error { return h.Lose(ctx, 30) }, func(ctx context.Context, h *lab.Host) error { return h.Lose(ctx, 0) }},
		{"storage hangs", false, 10 * s, 40 * s, storage(lab.StorageHang), storage(lab.StorageOK)},
		{"storage fails", false, 10 * s, 40 * s, storage(lab.StorageEIO), storage(lab.StorageOK)},
		{"storage is slow", false, 10 * s, 40 * s, storage(lab.StorageSlow(500 * time.Millisecond)), storage(lab.StorageOK)},
		{"second store fails", false, 10 * s, 60 * s, second(lab.StorageEIO), second(lab.StorageOK)},
		{"second store hangs", false, 10 * s, 60 * s, second(lab.StorageHang), second(lab.StorageOK)},
		{"BMC dead", false, 20 * s, 60 * s, func(ctx context.Context, h *lab.Host) error { return h.KillBMC(ctx) }, func(ctx context.Context, h *lab.Host) error { return h.HealBMC(ctx) }},
		{"BMC answers after 2 s", false, 20 * s, 60 * s, func(_ context.Context, h *lab.Host) error { return h.SlowBMC(2 * s) }, func(ctx context.Context, h *lab.Host) error { return h.HealBMC(ctx) }},
		{"agent killed", false, 5 * s, 10 * s, program("havend", (*lab.Host).Kill), nothing},
		{"agent stopped in its tracks", false, 5 * s, 40 * s, program("havend", (*lab.Host).Pause), program("havend", (*lab.Host).Resume)},
		{"helper stopped in its tracks", false, 5 * s, 40 * s, program("haven-helper", (*lab.Host).Pause), program("haven-helper", (*lab.Host).Resume)},
		{"libvirtd killed", false, 5 * s, 10 * s, program("libvirtd", (*lab.Host).Kill), nothing},
	}
}

// powerBack ends whatever became of a host that was cut off or hung: by now it was
// fenced, as a rule.
func powerBack(ctx context.Context, h *lab.Host) error {
	on, err := h.PowerIsOn()
	if err != nil {
		return err
	}
	if on {
		return h.Unhang(ctx)
	}
	return h.PowerOn(ctx)
}

// blow is a fault that is planned.
type blow struct {
	fault
	host     int // index
	from, to time.Duration
}

// plan draws the blows of a chaos. The same seed plans the same.
func plan(seed uint64, length time.Duration) (all []blow) {
	rng := rand.New(rand.NewPCG(seed, 0))
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(rng.Int64N(int64(most-least)))
	}
	list := faults()
	for at := 5 * time.Second; at < length; at += between(4*time.Second, 15*time.Second) {
		b := blow{fault: list[rng.IntN(len(list))], host: rng.IntN(chaosHosts), from: at}
		b.to = at + between(b.least, b.most)
		if b.to < length && fits(b, all) {
			all = append(all, b)
		}
	}
	return all
}

// rest is what a host is given after one fault before it gets another one, and the
// cluster after a host was lost.
const rest = 20 * time.Second

func fits(b blow, all []blow) bool {
	atOnce := 0
	for _, other := range all {
		if b.from >= other.to+rest || other.from >= b.to+rest {
			continue
		}
		atOnce++
		if b.host == other.host || b.deadly && other.deadly {
			return false
		}
	}
	return atOnce < chaosAtOnce
}

// TestChaosPlan checks that a seed plans the same each time, every fault comes, and
// no host is struck twice at once.
func TestChaosPlan(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(50) {
		all := plan(seed, 20*time.Minute)
		again := plan(seed, 20*time.Minute)
		if len(all) < 20 || len(all) != len(again) {
			t.Fatalf("seed %d plans %d and then %d faults", seed, len(all), len(again))
		}
		for i, b := range all {
			if c := again[i]; b.name != c.name || b.host != c.host || b.from != c.from || b.to != c.to {
				t.Fatalf("seed %d plans %s and then %s", seed, b.name, c.name)
			}
			if !fits(b, all[:i]) {
				t.Errorf("seed %d: %s does not fit", seed, b.name)
			}
			seen[b.name] = true
		}
	}
	for _, f := range faults() {
		if !seen[f.name] {
			t.Errorf("%s is never planned", f.name)
		}
	}
}

// chaos is what happened so far.
type chaos struct {
	*site
	guests []*lab.Guest
	struck []struckBlow

	mu     sync.Mutex
	twice  []string // moments at which a guest had two processes
	judged []judged
}

// judged is a verdict other than healthy that the master had of a host at some moment.
type judged struct {
	at      time.Time
	host    haven.HostID
	verdict haven.Verdict
}

// chaosGuest is paused when its disk fails, and resumed by Haven: it sees no failed write,
// so what its journal says of other writers stays true.
func chaosGuest(i int) lab.GuestConfig {
	return lab.GuestConfig{Name: fmt.Sprintf("vm-%02d", i), Slow: true, Thick: true, StopOnError: true, Metadata: policy(`io-error="resume"`)}
}

// TestGuestOutlivesEIO: a guest of the chaos goes on in the same boot after its storage failed.
func TestGuestOutlivesEIO(t *testing.T) {
	t.Parallel()
	c := &chaos{site: newSite(t, options{})} // With one store there is a verdict to report.
	h := c.slave()
	g := c.guest(h, chaosGuest(0))
	c.guests = append(c.guests, g)
	c.protected(h, g)
	defer c.observe(0)()
	all := faults()
	fails := all[slices.IndexFunc(all, func(f fault) bool { return f.name == "storage fails" })]
	c.rage([]blow{{fault: fails, host: slices.Index(c.lab.Hosts(), h), to: fails.most}})
	c.vm(time.Minute, g, "resumed", func(v client.VM) bool { return !isDown(v) && len(v.Remediations) > 0 })
	before, err := g.Header()
	c.ok(err)
	c.eventually(30*time.Second, "its next write", func() bool {
		now, err := g.Header()
		return err == nil && !reflect.DeepEqual(now, before)
	})
	c.once(1, g)
	c.mu.Lock()
	defer c.mu.Unlock()
	if seen := c.verdicts(c.struck[0]); !strings.Contains(seen, string(haven.VerdictStorageLost)) {
		t.Errorf("verdicts seen: %s", seen)
	}
}

type struckBlow struct {
	blow
	at, healed time.Time
}

// TestChaos strikes a cluster with random faults for HAVEN_CHAOS minutes. Then no
// guest may have run twice, no live host may have been fenced, and every guest runs
// (P1, P2, P4). HAVEN_CHAOS_SEED repeats the plan of another run.
func TestChaos(t *testing.T) {
	minutes, err := strconv.Atoi(cmp.Or(os.Getenv("HAVEN_CHAOS"), "0"))
	if err != nil || minutes <= 0 {
		t.Skip("it takes as long as it is told: make chaos MINUTES=20")
	}
	seed := uint64(time.Now().Unix())
	if v := os.Getenv("HAVEN_CHAOS_SEED"); v != "" {
		if seed, err = strconv.ParseUint(v, 10, 64); err != nil {
			t.Fatalf("HAVEN_CHAOS_SEED: %v", err)
		}
	}
	t.Logf("again: make chaos MINUTES=%d SEED=%d", minutes, seed)
	// The cap on power-downs would stop it after three, as it should.
	c := &chaos{site: newSite(t, options{hosts: chaosHosts, twoStores: true, fencing: "limit: {count: 100, window: 1h}"})}
	c.whole()
	for i := range chaosGuests {
		c.guests = append(c.guests, c.guest(c.lab.Host(1+i%chaosHosts), chaosGuest(i)))
	}
	c.settled(time.Minute)
	defer c.observe(seed)()
	c.rage(plan(seed, time.Duration(minutes)*time.Minute))
	calm := time.Now()
	ask(c.site, chaosEnd, "/v1/vms", "all guests running", func(vms []client.VM) bool { return !slices.ContainsFunc(vms, isDown) })
	c.settled(chaosEnd - time.Since(calm))
	c.whole()
	t.Logf("all guests ran %s after the last fault was over", time.Since(calm).Round(time.Second))
}

func isDown(v client.VM) bool { return v.Phase != "owned" || v.State != haven.VMRunning }

// observe watches guests and verdicts until report is called. Deferred, that also tells of a
// test that gave up.
func (c *chaos) observe(seed uint64) (report func()) {
	ctx, stop := context.WithCancel(c.t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { c.count(ctx) })
	for _, h := range c.lab.Hosts() { // each by itself: one that hangs delays no other
		watching.Go(func() { every(ctx, 500*time.Millisecond, func() { c.sample(ctx, haven.HostID(h.Name)) }) })
	}
	return func() {
		stop()
		watching.Wait()
		c.report(seed)
	}
}

// sample notes the verdicts of a host that is the master.
func (c *chaos) sample(ctx context.Context, from haven.HostID) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var st client.Status
	var hosts []client.Host
	if c.api.Get(ctx, from, "/v1/status", &st) != nil || st.Stale || st.Master != from || c.api.Get(ctx, from, "/v1/hosts", &hosts) != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range hosts {
		if h.Verdict != haven.VerdictHealthy && h.Verdict != "" {
			c.judged = append(c.judged, judged{time.Now(), h.Host, h.Verdict})
		}
	}
}

// verdicts are those seen of a struck host until it has rested, each once, in their order.
func (c *chaos) verdicts(b struckBlow) string {
	var seen []string
	for _, j := range c.judged {
		during := j.at.After(b.at) && (b.healed.IsZero() || j.at.Before(b.healed.Add(rest)))
		if during && string(j.host) == c.lab.Host(1+b.host).Name && !slices.Contains(seen, string(j.verdict)) {
			seen = append(seen, string(j.verdict))
		}
	}
	return cmp.Or(strings.Join(seen, " → "), "none but healthy")
}

// tally prints how often each fault struck, and to which verdicts that led.
func (c *chaos) tally(r *strings.Builder) {
	for _, f := range faults() {
		n, led := 0, map[string]int{}
		for _, b := range c.struck {
			if b.name == f.name {
				n++
				led[c.verdicts(b)]++
			}
		}
		fmt.Fprintf(r, "%4d × %s\n", n, f.name)
		for _, v := range slices.Sorted(maps.Keys(led)) {
			fmt.Fprintf(r, "%11d × verdicts seen: %s\n", led[v], v)
		}
	}
}

// rage carries out the plan.
func (c *chaos) rage(blows []blow) {
	c.t.Helper()
	begun := time.Now()
	type event struct {
		at    time.Duration
		blow  int
		heals bool
	}
	var events []event
	for i, b := range blows {
		events = append(events, event{b.from, i, false}, event{b.to, i, true})
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	c.struck = make([]struckBlow, len(blows))
	for _, e := range events {
		select {
		case <-time.After(time.Until(begun.Add(e.at))):
		case <-c.t.Context().Done():
			c.t.Fatal("out of time")
		}
		b, h := blows[e.blow], c.lab.Host(1+blows[e.blow].host)
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		if e.heals {
			c.lab.Mark(h.Name + " heals: " + b.name)
			c.ok(b.heal(ctx, h))
			if b.name == mainsCut { // On before the proof, it would be a failed host that boots, and rightly fenced.
				c.verdict(3*time.Minute, h, haven.VerdictDead)
				c.ok(h.PowerOn(c.t.Context()))
			}
			c.struck[e.blow].healed = time.Now()
		} else {
			c.lab.Mark(h.Name + " struck: " + b.name)
			c.struck[e.blow] = struckBlow{blow: b, at: time.Now()}
			c.ok(b.strike(ctx, h))
		}
		cancel()
	}
}

// count looks for guests with two processes. A host that hangs keeps its own.
func (c *chaos) count(ctx context.Context) {
	every(ctx, 500*time.Millisecond, func() {
		n := map[string]int{}
		files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
		for _, file := range files {
			line, err := os.ReadFile(file)
			if _, rest, ok := bytes.Cut(line, []byte("\x00-uuid\x00")); err == nil && ok {
				uuid, _, _ := bytes.Cut(rest, []byte{0})
				n[string(uuid)]++
			}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, g := range c.guests {
			if n[g.UUID] > 1 {
				c.twice = append(c.twice, fmt.Sprintf("%s at %s", g.Name, time.Now().Format(time.TimeOnly)))
			}
		}
	})
}

// report checks what must be 0, and prints all.
func (c *chaos) report(seed uint64) {
	c.t.Helper()
	var r strings.Builder
	defer func() { c.t.Log(r.String()) }() // as far as it got, if no host answers
	fmt.Fprintf(&r, "CHAOS REPORT, seed %d, %d hosts, %d guests\n\n", seed, len(c.lab.Hosts()), len(c.guests))
	c.tally(&r)
	writers := 0
	for _, g := range c.guests {
		j, err := g.Journal()
		c.ok(err)
		if n := j.SecondWriters(); n > 0 {
			writers += n
			c.t.Errorf("P1: %s noticed %d times that another copy writes its disk", g.Name, n)
		}
	}
	for _, what := range c.twice {
		c.t.Errorf("P1: two processes of %s", what)
	}
	right, wrong := c.fences()
	down := 0
	for _, v := range ask(c.site, 10*time.Second, "/v1/vms", "the VMs", func([]client.VM) bool { return true }) {
		if isDown(v) {
			down++
			c.t.Errorf("%s does not run: %s, %+v", v.Name, v.Phase, v.Hold)
		}
	}
	fmt.Fprintf(&r, "\nsecond writers %d, guests seen twice %d, fences of dead hosts %d, of live hosts %d, guests down at the end %d\n\n",
		writers, len(c.twice), right, wrong, down)
	c.recoveries(&r)
}

// fences counts the power commands to hosts that were dead, and to others.
func (c *chaos) fences() (right, wrong int) {
	c.t.Helper()
	for h, cmds := range c.powerCommands() {
		for _, cmd := range cmds {
			ok := slices.ContainsFunc(c.struck, func(b struckBlow) bool {
				return b.deadly && c.lab.Host(1+b.host) == h && cmd.At.After(b.at) && (b.healed.IsZero() || cmd.At.Before(b.healed))
			})
			if ok {
				right++
				continue
			}
			wrong++
			c.t.Errorf("P4: the BMC of %s got %s at %s, and the host lived", h.Name, cmd.Command, cmd.At.Format(time.TimeOnly))
		}
	}
	return right, wrong
}

// recoveries prints when each lost host's guests ran again.
func (c *chaos) recoveries(r *strings.Builder) {
	c.t.Helper()
	all := ask(c.site, 10*time.Second, "/v1/incidents", "the incidents", func([]client.Incident) bool { return true })
	for _, b := range c.struck {
		if !b.deadly {
			continue
		}
		host := c.lab.Host(1 + b.host).Name
		i := slices.IndexFunc(all, func(in client.Incident) bool {
			return string(in.Host) == host && in.Proof != nil && in.SuspectedAt.After(b.at.Add(-time.Second)) && in.SuspectedAt.Before(b.healed)
		})
		if i < 0 {
			fmt.Fprintf(r, "%s of %s: no incident with a proof\n", b.name, host)
			continue
		}
		in := ask(c.site, 10*time.Second, "/v1/incidents/"+string(all[i].ID), "an incident", func(client.Incident) bool { return true })
		var last time.Time
		for _, vm := range in.VMs {
			if vm.ReportedAt.After(last) {
				last = vm.ReportedAt
			}
		}
		since := func(at time.Time) string {
			if at.IsZero() {
				return "–"
			}
			return at.Sub(b.at).Round(100 * time.Millisecond).String()
		}
		fmt.Fprintf(r, "%s of %s: suspected after %s, proved (%s) %s, all %d guests running %s\n",
			b.name, host, since(in.SuspectedAt), in.Proof.Kind, since(in.Proof.At), len(in.VMs), since(last))
	}
}
