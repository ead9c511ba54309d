package sim_test

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/test/contract/wording"
)

// operatorsReason would be rewritten if it were taken for stored text.
const operatorsReason = "it is proved dead; 10m0s"

// reading collects what operators would read during a run.
type reading struct {
	inbox
	mu    sync.Mutex
	texts map[string]string // where each text was first seen
	vms   map[haven.VMID]bool
}

func newReading() *reading { return &reading{texts: map[string]string{}, vms: map[haven.VMID]bool{}} }

func (r *reading) add(where string, texts ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, text := range texts {
		if _, seen := r.texts[text]; !seen && text != "" {
			r.texts[text] = where
		}
	}
}

func (r *reading) wrap(h *sim.Host, d *agent.Deps) {
	r.inbox.wrap(h, d)
	d.Log = slog.New(slog.NewMultiHandler(d.Log.Handler(), logReader{r}))
}

// logReader collects log messages, and the attributes that carry sentences.
type logReader struct{ r *reading }

func (logReader) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (l logReader) WithAttrs([]slog.Attr) slog.Handler         { return l }
func (l logReader) WithGroup(string) slog.Handler              { return l }

func (l logReader) Handle(_ context.Context, rec slog.Record) error {
	l.r.add("log", rec.Message)
	if strings.HasPrefix(rec.Message, "memberlist") { // Its text is the library's.
		return nil
	}
	rec.Attrs(func(a slog.Attr) bool {
		switch lines, _ := a.Value.Any().([]string); a.Key {
		case "why", "detail", "text", "was":
			l.r.add("log "+rec.Message+", "+a.Key, a.Value.String())
		case "evidence":
			l.r.add("log "+rec.Message+", "+a.Key, lines...)
		}
		return true
	})
	return nil
}

// watch lets time pass, and renders the ledger's texts every second and reads the API every ten.
func (r *reading) watch(c *sim.Cluster, d time.Duration) {
	for second := range d / time.Second {
		c.Sleep(time.Second)
		c.Ledger(r.readLedger)
		if second%10 == 5 {
			r.readAnswers(c)
		}
	}
}

func (r *reading) readLedger(s *ledger.State) {
	render := func(where string, stored ...string) {
		for _, text := range stored {
			r.add(where, text)
		}
	}
	evidence := func(all []haven.Evidence) {
		for _, e := range all {
			r.add("evidence", plain.Observation(e, s.VMName))
		}
	}
	for _, in := range s.Incidents {
		r.add("hold", plain.Hold(in.Hold, s.VMName))
		render("incident", in.Outcome, in.TakeoverOutcome)
		for _, e := range in.Timeline {
			render("time line", e.What)
			evidence(e.Evidence)
		}
		for _, a := range in.Attempts {
			render("fence attempt", a.Detail)
		}
		if in.Proof != nil {
			r.add("proof", plain.Proof(*in.Proof))
		}
	}
	for _, d := range s.Decisions {
		render("decision", d.Why)
		evidence(d.Evidence)
	}
	for id, vm := range s.VMs {
		r.vms[id] = true
		r.add("VM hold", plain.Hold(vm.Hold, s.VMName))
		for _, a := range vm.Attempts {
			render("start", a.Detail)
		}
		if vm.Migration != nil {
			render("migration", vm.Migration.Detail)
		}
	}
}

// finish collects the events and the notifications.
func (r *reading) finish(c *sim.Cluster) {
	c.Until("a master", time.Minute, func() bool { return c.Master() != nil })
	events, err := c.Events(c.Master())
	if err != nil || len(events) == 0 {
		c.Broken("%d events: %v", len(events), err)
	}
	for _, e := range events {
		if r.add("event "+e.Kind, e.Message); e.Message == "" || e.VM != "" && e.VMName == "" {
			c.Broken("an event is not rendered: %+v", e)
		}
	}
	kinds := notify.NewCatalogue()
	r.inbox.mu.Lock()
	defer r.inbox.mu.Unlock()
	for _, e := range r.events {
		e = kinds.Lookup(e.Kind).Complete(e)
		r.add("notification "+e.Kind, e.Title, e.Text, e.Do)
		if !strings.Contains(e.Title, " ") || strings.Contains(e.Title+e.Do, "{") {
			c.Broken("a notification has no proper title or advice: %+v", e)
		}
	}
}

// check fails for every text that is not plain, and for each of want that is in no text.
func (r *reading) check(t *testing.T, want ...string) {
	t.Helper()
	texts := slices.Sorted(maps.Keys(r.texts))
	for _, text := range texts {
		where, own := r.texts[text], strings.ReplaceAll(text, operatorsReason, "")
		if *flagTrace {
			t.Logf("TEXT %s: %s", where, text)
		}
		if word := wording.Private(own); word != "" {
			t.Errorf("%s has %q: %s", where, word, text)
		}
		for id := range r.vms {
			if strings.Contains(text, string(id)) {
				t.Errorf("%s has a UUID: %s", where, text)
			}
		}
	}
	for _, w := range want {
		if !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, w) }) {
			t.Errorf("no text has %q", w)
		}
	}
}

// TestOperatorsReadPlainEnglish plays many kinds of incident, and checks every rendered text of the
// ledger, every API answer, event, notification and log line. With -trace it prints them.
func TestOperatorsReadPlainEnglish(t *testing.T) {
	type play func(c *sim.Cluster, h *sim.Host, watch func(time.Duration))
	simply := func(fail func(*sim.Cluster, *sim.Host)) play {
		return func(c *sim.Cluster, h *sim.Host, watch func(time.Duration)) {
			fail(c, h)
			watch(50 * time.Second)
		}
	}
	ask := func(c *sim.Cluster, path string, act client.Act) {
		act.By, act.Reason = "maria", operatorsReason
		if err := c.Operate(path, act); err != nil {
			c.Broken("%s: %v", path, err)
		}
	}
	freeze := simply(func(_ *sim.Cluster, h *sim.Host) { h.Freeze(true) })
	unplug := simply(func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(true) })
	for name, tt := range map[string]struct {
		s    sim.Scenario
		play play
		want []string
	}{
		"power cut":      {play: simply(func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(false) }), want: []string{"Confirmed off by its BMC", "has not rejoined", "1 VM restarted"}},
		"kernel hang":    {s: sim.Scenario{Config: fencingOf("action: reboot")}, play: freeze, want: []string{"Haven is fencing kvm-", `reports "off"`, "is powered on again"}},
		"action none":    {s: sim.Scenario{Config: fencingOf("action: none")}, play: freeze, want: []string{"Action required: 1 VM is down"}},
		"watchdog":       {s: sim.Scenario{Watchdogs: true}, play: func(c *sim.Cluster, h *sim.Host, watch func(time.Duration)) { unplug(c, h, watch); watch(time.Minute) }, want: []string{"Reset by its watchdog"}},
		"storage cut":    {s: sim.Scenario{Cuts: true}, play: unplug, want: []string{"1 VM is cut off from its disks"}},
		"isolation":      {play: simply(func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) }), want: []string{"is cut off from the network"}},
		"agent killed":   {play: simply(func(_ *sim.Cluster, h *sim.Host) { h.KillAgent() }), want: []string{"but the host is still running"}},
		"store lost":     {play: simply(func(c *sim.Cluster, h *sim.Host) { c.Store(h, sim.StoreFails) }), want: []string{"the storage heartbeat has stopped"}},
		"shutdown":       {play: simply(func(_ *sim.Cluster, h *sim.Host) { h.ShutDown() }), want: []string{"announced a shutdown"}},
		"VM crash":       {play: simply(func(c *sim.Cluster, h *sim.Host) { c.Crash(h.N()) }), want: []string{"stopped unexpectedly"}},
		"storage outage": {play: simply(func(c *sim.Cluster, _ *sim.Host) { c.AllStores(sim.StoreHangs) }), want: []string{"Failover paused: shared storage is down"}},
		"mains lost": {play: func(c *sim.Cluster, h *sim.Host, watch func(time.Duration)) {
			h.PowerOff(true)
			watch(3 * time.Minute)
			ask(c, "/v1/hosts/"+string(h.ID)+"/confirm-dead", client.Act{Force: true})
			watch(20 * time.Second)
		}, want: []string{"Fencing failed: the BMC does not answer", "is still on hold: fencing failed", "Confirmed off by maria", "(reason: " + operatorsReason + ")"}},
		"disarmed": {play: func(c *sim.Cluster, h *sim.Host, watch func(time.Duration)) {
			ask(c, "/v1/disarm", client.Act{})
			freeze(c, h, watch)
			ask(c, "/v1/arm", client.Act{})
			watch(20 * time.Second)
		}, want: []string{"disarmed recovery (" + operatorsReason + ")"}},
		"maintenance": {play: func(c *sim.Cluster, h *sim.Host, watch func(time.Duration)) {
			ask(c, "/v1/hosts/"+string(h.ID)+"/maintenance", client.Act{})
			freeze(c, h, watch)
		}, want: []string{"into maintenance (reason: " + operatorsReason + ")"}},
		"flapping": {play: func(c *sim.Cluster, h *sim.Host, watch func(time.Duration)) {
			for i := range 8 {
				c.Isolate(h, i%2 == 0)
				watch(20 * time.Second)
			}
		}, want: []string{"the last choice for VMs until stable for"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, s := newReading(), tt.s
			s.Seed, s.Hosts, s.VMs, s.Wrap = 1, 3, 3, r.wrap
			s.Script = func(c *sim.Cluster) {
				tt.play(c, c.Follower(), func(d time.Duration) { r.watch(c, d) })
				r.finish(c)
			}
			run(t, s)
			r.check(t, tt.want...)
		})
	}
}
