package agent

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

// memoryStore is a store in memory that can fail.
type memoryStore struct {
	id storagebeat.Identity

	mu         sync.Mutex
	heartbeats map[storagebeat.Writer]storagebeat.RawHeartbeat
	failing    bool
}

func newMemoryStore() *memoryStore {
	return &memoryStore{
		id:         storagebeat.Identity{ID: storagebeat.StoreID{1, 2, 3}, Cluster: "prod-a"},
		heartbeats: map[storagebeat.Writer]storagebeat.RawHeartbeat{},
	}
}

func (s *memoryStore) setFailing(failing bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing = failing
}

func (s *memoryStore) ReadAll(context.Context) (storagebeat.Contents, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failing {
		return storagebeat.Contents{}, errors.New("input/output error")
	}
	c := storagebeat.Contents{Identity: s.id}
	for _, b := range s.heartbeats {
		c.Heartbeats = append(c.Heartbeats, b)
	}
	return c, nil
}

func (s *memoryStore) Write(_ context.Context, b storagebeat.RawHeartbeat) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failing {
		return errors.New("input/output error")
	}
	s.heartbeats[b.Writer] = b
	return nil
}

// declaredBound returns the watchdog bound in the newest heartbeat.
func (s *memoryStore) declaredBound(t *testing.T) time.Duration {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	b, err := storagebeat.Decode(s.heartbeats[storagebeat.WriterAgent].Data)
	if err != nil {
		t.Fatal(err)
	}
	return b.Watchdog
}

// fakeWatchdog is a watchdog device that records the calls to it, and the agent's saved record.
type fakeWatchdog struct {
	driver  sync.Mutex // Holding it blocks Pet.
	mu      sync.Mutex
	calls   []string
	pets    int
	open    bool
	timeout time.Duration
	fail    error
	record  watchdog.Record
}

func (d *fakeWatchdog) recordCall(what string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fail != nil {
		return d.fail
	}
	d.calls = append(d.calls, what)
	return nil
}

func (d *fakeWatchdog) SetTimeout(t time.Duration) (time.Duration, error) {
	d.timeout = t
	return t, d.recordCall("timeout " + t.String())
}

func (d *fakeWatchdog) Timeout() (time.Duration, error) { return d.timeout, nil }

func (*fakeWatchdog) Left() (time.Duration, error) { return 0, errors.ErrUnsupported }

func (*fakeWatchdog) CountsTwice() bool { return false }

func (d *fakeWatchdog) Pet() error {
	d.driver.Lock()
	defer d.driver.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pets++
	return d.fail
}

func (d *fakeWatchdog) MagicClose() error { d.open = false; return d.recordCall("stop") }
func (d *fakeWatchdog) Close() error      { d.open = false; return d.recordCall("close") }

func (d *fakeWatchdog) failWith(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail = err
}

func (d *fakeWatchdog) snapshot() (calls []string, pets int, record watchdog.Record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.calls), d.pets, d.record
}

// attachWatchdog adds a watchdog and a store to d. previous is the record that an earlier process saved.
func attachWatchdog(d *Deps, device *fakeWatchdog, store *memoryStore, previous watchdog.Record, terms *watchdog.Terms) {
	d.Stores = []heartbeat.Store{{Name: "nfs1", Device: store}}
	d.Watchdog = &selffence.Watchdog{
		Terms: terms, Left: previous, Self: watchdog.Record{Boot: d.Boot, PID: previous.PID + 1},
		Gone: func(int, uint64) bool { return true }, Reset: func() error { return device.recordCall("reset") },
		Open: func(_ string, takeOver bool) (selffence.WatchdogDevice, error) {
			what := "open"
			if takeOver {
				what = "take over"
			}
			if err := device.recordCall(what); err != nil {
				return nil, err
			}
			device.open = true
			return device, nil
		},
		Save: func(r watchdog.Record) error {
			device.mu.Lock()
			defer device.mu.Unlock()
			device.record = r
			return nil
		},
	}
}

// watchdogInLedger returns the agent's watchdog as its ledger records it.
func watchdogInLedger(a *Agent) (w haven.Watchdog) {
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[a.d.Host]; h != nil {
			w = h.Watchdog
		}
	})
	return w
}

// startAgent runs an agent until end is called. With leave set, the agent leaves the cluster first.
func startAgent(t *testing.T, d Deps) (a *Agent, end func(leave bool)) {
	t.Helper()
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	var once sync.Once
	end = func(leave bool) {
		once.Do(func() {
			if leave {
				leaveCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
				if err := a.Leave(leaveCtx, haven.LeaveStopped); err != nil {
					t.Errorf("leave: %v", err)
				}
				cancel()
			}
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(func() { end(false) })
	return a, end
}

var fastTerms = watchdog.Terms{Device: "/dev/watchdog", Timeout: 2 * time.Second, Silence: 10 * time.Second}

// slowTerms leave a test time between the end of the silence and the reset.
var slowTerms = watchdog.Terms{Device: "/dev/watchdog", Timeout: time.Minute, Silence: 10 * time.Second}

// The only host of a cluster never opens its watchdog, and no metric calls that a fault.
func TestSingleHostKeepsWatchdogOnStandby(t *testing.T) {
	d := newDepsWithHosts(t, 61, 1)
	device := &fakeWatchdog{timeout: 30 * time.Second}
	attachWatchdog(&d, device, newMemoryStore(), watchdog.Record{}, &fastTerms)
	a, end := startAgent(t, d)
	must.Eventually(t, 20*time.Second, "the master answers", func() bool { v := a.selffence.ViewWatchdog(); return v.Agreed && v.Standby != "" })
	w := httptest.NewRecorder()
	d.Metrics.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
	if strings.Contains(w.Body.String(), "\nhaven_watchdog_armed ") {
		t.Error("haven_watchdog_armed has a value")
	}
	end(true)
	if calls, _, _ := device.snapshot(); len(calls) > 0 || watchdogInLedger(a).Armed() {
		t.Errorf("device calls %q, and the ledger has %+v", calls, watchdogInLedger(a))
	}
}

// An agent that ends without leaving hands its watchdog to the next one. A clean stop disarms it.
func TestWatchdogIsHandedOverOrDisarmedAtExit(t *testing.T) {
	d := newDeps(t, 61) // there is no master
	device, store := &fakeWatchdog{timeout: time.Minute}, newMemoryStore()
	want := haven.Watchdog{Bound: 190 * time.Second, Stores: []string{store.id.ID.String()}}
	attachWatchdog(&d, device, store, watchdog.Record{
		Boot: d.Boot, PID: 1, Armed: true, Checked: true, Device: "/dev/watchdog", Silence: 10 * time.Second, Timeout: time.Minute, RequestedTimeout: time.Minute,
		LastAlive: d.Boottime() - 15*time.Second, Declared: want, Guarantees: []haven.Watchdog{want},
	}, &slowTerms)
	a, end := startAgent(t, d)
	must.Eventually(t, 20*time.Second, "a heartbeat lets it take over", func() bool { return a.selffence.Watchdog.Out.Load().State == watchdog.Armed })
	must.Eventually(t, 20*time.Second, "heartbeats declare the bound", func() bool { return store.declaredBound(t) == want.Bound })
	_, pets, _ := device.snapshot()
	must.Eventually(t, 20*time.Second, "it is petted", func() bool { _, now, _ := device.snapshot(); return now > pets })
	if calls, _, r := device.snapshot(); !slices.Equal(calls, []string{"take over"}) || !r.Armed || !slices.ContainsFunc(r.Guarantees, want.Equal) {
		t.Errorf("device calls %q, record %+v", calls, r)
	}
	end(false)
	calls, _, previous := device.snapshot()
	if !slices.Equal(calls, []string{"take over", "close"}) || !previous.Armed || previous.LastAlive == 0 {
		t.Fatalf("after the end: %q, record %+v", calls, previous)
	}

	attachWatchdog(&d, device, store, previous, &slowTerms)
	d.Incarnation++
	d.Metrics = prom.NewMetrics()
	a, end = startAgent(t, d)
	must.Eventually(t, 20*time.Second, "it is taken over", func() bool { calls, _, _ := device.snapshot(); return calls[len(calls)-1] == "take over" })
	must.Eventually(t, 20*time.Second, "it is armed again", func() bool { return a.selffence.Watchdog.Out.Load().State == watchdog.Armed })
	if got := a.selffence.Watchdog.ReportDeclaration(); !got.Equal(want) {
		t.Errorf("it declares %+v", got)
	}
	end(true)
	if calls, _, r := device.snapshot(); calls[len(calls)-1] != "stop" || r.Armed {
		t.Errorf("after a leave: %q, record %+v", calls, r)
	}
	if got := store.declaredBound(t); got != 0 {
		t.Errorf("the last heartbeat declares the bound %s", got)
	}
}

// A watchdog that an earlier process left armed is disarmed if it is no longer configured.
func TestUnconfiguredWatchdogIsDisarmed(t *testing.T) {
	d := newDepsWithHosts(t, 62, 1)
	device, store := &fakeWatchdog{timeout: 2 * time.Second}, newMemoryStore()
	previous := watchdog.Record{
		Boot: d.Boot, PID: 1, Armed: true, Checked: true, Device: "/dev/watchdog", Silence: 10 * time.Second, Timeout: 2 * time.Second, RequestedTimeout: 2 * time.Second,
		LastAlive: d.Boottime(), Guarantees: []haven.Watchdog{{Bound: 16 * time.Second, Stores: []string{store.id.ID.String()}}},
	}
	attachWatchdog(&d, device, store, previous, nil)
	a, _ := startAgent(t, d)
	must.Eventually(t, 20*time.Second, "it is stopped", func() bool {
		calls, _, _ := device.snapshot()
		return slices.Equal(calls, []string{"take over", "stop"})
	})
	must.Eventually(t, 20*time.Second, "the status shows it as off", func() bool { return a.selffence.ViewWatchdog().State == string(watchdog.Off) })
}

// If a clean stop reaches neither a master nor a store, the watchdog stays armed and Leave returns an error.
func TestLeaveFailsIfWatchdogStaysArmed(t *testing.T) {
	d := newDeps(t, 63) // there is no master
	device, store := &fakeWatchdog{timeout: 2 * time.Second}, newMemoryStore()
	previous := watchdog.Record{
		Boot: d.Boot, PID: 1, Armed: true, Checked: true, Device: "/dev/watchdog", Silence: 10 * time.Second, Timeout: 2 * time.Second, RequestedTimeout: 2 * time.Second,
		LastAlive: d.Boottime(), Guarantees: []haven.Watchdog{{Bound: 16 * time.Second, Stores: []string{store.id.ID.String()}}},
	}
	store.setFailing(true)
	attachWatchdog(&d, device, store, previous, &fastTerms)
	a := run(t, d)
	must.Eventually(t, 20*time.Second, "it is taken over", func() bool { return a.selffence.Watchdog.Out.Load().State == watchdog.Armed })
	leaveCtx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	err := a.Leave(leaveCtx, haven.LeaveStopped)
	if err == nil || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("leave: %v", err)
	}
	if calls, _, _ := device.snapshot(); slices.Contains(calls, "stop") {
		t.Errorf("device calls %q", calls)
	}
}

// Storage heartbeats alone keep the watchdog petted, without a master. Device errors are reported.
func TestHeartbeatsAloneKeepWatchdogPetted(t *testing.T) {
	d := newDeps(t, 64)
	notifier := &searchableNotifier{}
	d.Notifier = notifier
	device, store := &fakeWatchdog{timeout: time.Minute}, newMemoryStore()
	previous := watchdog.Record{
		Boot: d.Boot, PID: 1, Armed: true, Checked: true, Device: "/dev/watchdog", Silence: 10 * time.Second, Timeout: time.Minute, RequestedTimeout: time.Minute,
		LastAlive:  d.Boottime() - 15*time.Second, // too old, so the agent waits for a new heartbeat
		Guarantees: []haven.Watchdog{{Bound: 190 * time.Second, Stores: []string{store.id.ID.String()}}},
	}
	store.setFailing(true)
	attachWatchdog(&d, device, store, previous, &slowTerms)
	a := run(t, d)
	must.Eventually(t, 20*time.Second, "the status shows the countdown", func() bool { return a.selffence.ViewWatchdog().State == string(watchdog.Orphan) })
	if calls, _, _ := device.snapshot(); len(calls) > 0 {
		t.Errorf("device calls without a heartbeat: %q", calls)
	}
	store.setFailing(false)
	must.Eventually(t, 20*time.Second, "a new heartbeat arms it again", func() bool { return a.selffence.Watchdog.Out.Load().State == watchdog.Armed })
	device.failWith(errors.New("device gone"))
	must.Eventually(t, 20*time.Second, "the problem is reported", func() bool { return notifier.has(notify.KindWatchdogTrouble, "device gone") })
	device.failWith(nil)
	must.Eventually(t, 20*time.Second, "the recovery is reported", func() bool { return notifier.has(notify.KindWatchdogWorks, "works again") })
}

// P8, P9: a device whose driver hangs is reported, and is not shown as petted. The agent keeps running, and can
// stop.
func TestHungWatchdogDeviceIsReported(t *testing.T) {
	d := newDeps(t, 65)
	notifier := &searchableNotifier{}
	d.Notifier = notifier
	device, store := &fakeWatchdog{timeout: 2 * time.Second}, newMemoryStore()
	previous := watchdog.Record{
		Boot: d.Boot, PID: 1, Armed: true, Checked: true, Device: "/dev/watchdog", Silence: 10 * time.Second, Timeout: 2 * time.Second, RequestedTimeout: 2 * time.Second,
		LastAlive: d.Boottime(), Guarantees: []haven.Watchdog{{Bound: 16 * time.Second, Stores: []string{store.id.ID.String()}}},
	}
	attachWatchdog(&d, device, store, previous, &fastTerms)
	a := run(t, d)
	armed := func() string {
		w := httptest.NewRecorder()
		d.Metrics.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
		_, rest, _ := strings.Cut(w.Body.String(), "\nhaven_watchdog_armed ")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	must.Eventually(t, 20*time.Second, "it is petted", func() bool { return a.selffence.Watchdog.Out.Load().State == watchdog.Armed && armed() == "1" })
	device.driver.Lock()
	release := sync.OnceFunc(device.driver.Unlock)
	defer release()
	must.Eventually(t, 20*time.Second, "the problem is reported", func() bool { return notifier.has(notify.KindWatchdogTrouble, "has been blocked") })
	if v := a.selffence.ViewWatchdog(); !strings.Contains(v.Why, "not being petted") || armed() != "0" {
		t.Errorf("%+v, measured as armed %s", v, armed())
	}
	release()
	must.Eventually(t, 20*time.Second, "the recovery is reported", func() bool { return notifier.has(notify.KindWatchdogWorks, "works again") })
	if v := a.selffence.ViewWatchdog(); v.Why != "" {
		t.Errorf("%+v afterwards", v)
	}
}

// searchableNotifier records events from several goroutines, and can search them.
type searchableNotifier struct {
	fakeNotifier
	mu sync.Mutex
}

func (p *searchableNotifier) Notify(e notify.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fakeNotifier.Notify(e)
}

func (p *searchableNotifier) has(kind, text string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.events, func(e notify.Event) bool { return e.Kind == kind && strings.Contains(e.Text, text) })
}
