package agent

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// P2: an acknowledgement shows the watchdog that the ledger holds after the report is applied. An older report
// changes nothing. The master records each acknowledgement before it sends it.
func TestAckShowsTheWatchdogInTheLedger(t *testing.T) {
	a := run(t, newDepsWithHosts(t, 71, 1))
	awaitMaster(t, a)
	const base = uint64(1) << 40 // Above the numbers of the agent's own reports.
	armed := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	report := func(n uint64, w haven.Watchdog) (peer.Ack, error) {
		return a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: base + n, Watchdog: w})
	}
	recorded := func() (w haven.Watchdog) {
		a.ledger.View(func(s *ledger.State, _ ledger.Position) { w = s.Hosts[a.d.Host].Watchdog })
		return w
	}
	before := time.Now()
	ack, err := report(2, armed)
	if err != nil || !ack.Watchdog.Equal(armed) || !recorded().Equal(armed) {
		t.Fatalf("%+v, %v; the ledger has %+v", ack, err, recorded())
	}
	if ack.LeadershipCheckAge < 0 || ack.LeadershipCheckAge.Duration() > time.Minute {
		t.Errorf("verified %s ago", ack.LeadershipCheckAge.Duration())
	}
	if at := a.detect.Loop.Watchdogs.LastAnswer(a.d.Host, a.d.Boot); at.Before(before) {
		t.Errorf("the last answer was at %s", at)
	}
	if at := a.detect.Loop.Watchdogs.LastAnswer(a.d.Host, "another boot"); !at.IsZero() {
		t.Errorf("another boot was answered at %s", at)
	}
	if ack, err := report(1, haven.Watchdog{}); !errors.Is(err, master.ErrOutdated) || !recorded().Equal(armed) {
		t.Errorf("an older report: %+v, %v; the ledger has %+v", ack, err, recorded())
	}
	if ack, err := report(3, haven.Watchdog{}); err != nil || ack.Watchdog.Armed() || recorded().Armed() {
		t.Errorf("disarmed: %+v, %v; the ledger has %+v", ack, err, recorded())
	}
	var all sync.WaitGroup
	for i := range uint64(20) {
		all.Go(func() {
			w := haven.Watchdog{}
			if i%2 == 1 {
				w = armed
			}
			ack, err := report(4+i, w)
			if err != nil && !errors.Is(err, master.ErrOutdated) {
				t.Error(err)
			}
			if err == nil && !ack.Watchdog.Equal(w) && i == 19 {
				t.Errorf("the acknowledgement of the latest report shows %+v", ack.Watchdog)
			}
		})
	}
	all.Wait()
	if !recorded().Equal(armed) {
		t.Errorf("after reports in any order the ledger holds %+v, not what the latest one asked for", recorded())
	}
}

// countDeclarations counts the DeclareWatchdog commands in the log, accepted or not, whose report number is least
// or higher. That excludes the agent's own reports.
func countDeclarations(t *testing.T, d *Deps, least uint64) *atomic.Int64 {
	n := new(atomic.Int64)
	d.Applied = func(_ ledger.Position, entry []byte, _ []error) {
		cmds, err := ledger.Decode(entry)
		if err != nil {
			t.Error(err)
		}
		for _, c := range cmds {
			if c, ok := c.(ledger.DeclareWatchdog); ok && c.Number >= least {
				n.Add(1)
			}
		}
	}
	return n
}

// P2, P7: a report that declares a watchdog is delayed, and the host withdraws the declaration. A later master
// that receives the old report must not record a watchdog that was never armed.
func TestLateReportToNewMasterArmsNoWatchdog(t *testing.T) {
	const base = uint64(1) << 40 // Above the numbers of the agent's own reports.
	d := newDepsWithHosts(t, 73, 1)
	declared := countDeclarations(t, &d, base)
	a := run(t, d)
	awaitMaster(t, a)
	report := func(n, since uint64, w haven.Watchdog) (peer.Ack, error) {
		return a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: base + n, WatchdogSince: base + since, Watchdog: w})
	}
	if ack, err := report(3, 3, haven.Watchdog{}); err != nil || ack.Watchdog.Armed() {
		t.Fatalf("%+v, %v", ack, err)
	}
	a.ev.ForgetReports() // as in a change of master
	late, err := report(2, 2, haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}})
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if w := s.Hosts[a.d.Host].Watchdog; w.Armed() {
			t.Errorf("the ledger holds %+v; the late report was answered %+v, %v", w, late, err)
		}
	})
	// Repeating a declaration adds no log entries.
	before := declared.Load()
	for n := range uint64(5) {
		if _, err := report(4+n, 3, haven.Watchdog{}); err != nil {
			t.Fatal(err)
		}
	}
	if now := declared.Load(); now != before {
		t.Errorf("%d unnecessary log entries", now-before)
	}
}

// A watchdog declaration that the ledger rejects, such as one from a boot that is confirmed off, is not proposed
// again with every report.
func TestRejectedWatchdogDeclarationDoesNotFillTheLog(t *testing.T) {
	const base = uint64(1) << 40 // Above the numbers of the agent's own reports.
	d := newDepsWithHosts(t, 76, 1)
	declared := countDeclarations(t, &d, base)
	a := run(t, d)
	awaitMaster(t, a)
	must.Eventually(t, 30*time.Second, "the agent to be registered", a.report.Registered)
	for n := range uint64(10) {
		ack, err := a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: base + n, WatchdogSince: base, Watchdog: haven.Watchdog{Bound: time.Second}})
		if err != nil || ack.Watchdog.Armed() {
			t.Fatalf("%+v, %v", ack, err)
		}
	}
	if n := declared.Load(); n == 0 || n > 3 {
		t.Errorf("%d entries for 10 reports", n)
	}
	// A different declaration is proposed at once.
	w := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	if ack, err := a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: base + 20, WatchdogSince: base + 20, Watchdog: w}); err != nil || !ack.Watchdog.Equal(w) {
		t.Errorf("%+v, %v", ack, err)
	}
}

// Only the master exports which hosts have an armed watchdog in the ledger.
func TestMasterExportsArmedWatchdogs(t *testing.T) {
	d := newDepsWithHosts(t, 75, 1)
	a := run(t, d)
	page := func() string {
		w := httptest.NewRecorder()
		d.Metrics.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
		return w.Body.String()
	}
	shows := func(n int) func() bool {
		return func() bool {
			return strings.Contains(page(), fmt.Sprintf(`haven_host_watchdog_armed{host="kvm-01"} %d`, n))
		}
	}
	must.Eventually(t, 30*time.Second, "a host that is not armed", shows(0))
	const base = uint64(1) << 40 // Above the numbers of the agent's own reports.
	w := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	if _, err := a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: base, WatchdogSince: base, Watchdog: w}); err != nil {
		t.Fatal(err)
	}
	if !shows(1)() {
		t.Error("an armed host is not shown")
	}
	m := a.consensus.Leadership.Swap(nil)
	if strings.Contains(page(), "haven_host_watchdog_armed{") {
		t.Error("a host that is not the master exports the metric")
	}
	a.consensus.Leadership.Store(m)
}

// A host that the ledger rejects, such as one whose boot is confirmed off, keeps reporting twice a second.
func TestRejectedHostDoesNotFillTheLog(t *testing.T) {
	entries := 0
	var mu sync.Mutex
	d := newDepsWithHosts(t, 70, 1)
	d.Applied = func(_ ledger.Position, entry []byte, _ []error) {
		cmds, err := ledger.Decode(entry)
		if err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, c := range cmds {
			if r, ok := c.(ledger.RegisterHost); ok && r.State == "" {
				entries++
			}
		}
	}
	a := run(t, d)
	awaitMaster(t, a)
	start := time.Now()
	for range 20 {
		// Another boot would not reach the ledger once the agent itself has registered.
		ack, err := a.master.Server.ServeReport(t.Context(), "kvm-01", peer.Report{Host: "kvm-01", Boot: a.d.Boot})
		if err != nil {
			t.Fatal(err)
		}
		if ack.Rejected == "" || ack.Registered {
			t.Fatalf("a host without an agent state was accepted: %+v", ack)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if entries < 1 || entries > 1+int(time.Since(start)/evidence.RejectionTTL) {
		t.Errorf("20 reports of a rejected host made %d entries in the log", entries)
	}
}
