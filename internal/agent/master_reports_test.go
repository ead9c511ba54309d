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
)

// TestAnswersAboutWatchdogs (P2): an answer shows what the ledger holds, after what
// the report asks for is in it; an older report changes nothing any more; and the
// master knows of each answer before it leaves.
func TestAnswersAboutWatchdogs(t *testing.T) {
	a := run(t, partsWith(t, 71, 1))
	awaitReign(t, a)
	const many = uint64(1) << 40 // above what the agent's own reports count
	armed := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	tell := func(n uint64, w haven.Watchdog) (peer.Ack, error) {
		return a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: many + n, Watchdog: w})
	}
	held := func() (w haven.Watchdog) {
		a.ledger.View(func(s *ledger.State, _ ledger.Position) { w = s.Hosts[a.d.Host].Watchdog })
		return w
	}
	before := time.Now()
	ack, err := tell(2, armed)
	if err != nil || !ack.Watchdog.Equal(armed) || !held().Equal(armed) {
		t.Fatalf("%+v, %v; the ledger has %+v", ack, err, held())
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
	if ack, err := tell(1, haven.Watchdog{}); !errors.Is(err, master.ErrOutdated) || !held().Equal(armed) {
		t.Errorf("an older report: %+v, %v; the ledger has %+v", ack, err, held())
	}
	if ack, err := tell(3, haven.Watchdog{}); err != nil || ack.Watchdog.Armed() || held().Armed() {
		t.Errorf("disarmed: %+v, %v; the ledger has %+v", ack, err, held())
	}
	var all sync.WaitGroup
	for i := range uint64(20) {
		all.Go(func() {
			w := haven.Watchdog{}
			if i%2 == 1 {
				w = armed
			}
			ack, err := tell(4+i, w)
			if err != nil && !errors.Is(err, master.ErrOutdated) {
				t.Error(err)
			}
			if err == nil && !ack.Watchdog.Equal(w) && i == 19 {
				t.Errorf("the latest report was told that the ledger holds %+v", ack.Watchdog)
			}
		})
	}
	all.Wait()
	if !held().Equal(armed) {
		t.Errorf("after reports in any order the ledger holds %+v, not what the latest one asked for", held())
	}
}

// countDeclarations counts the declarations of a watchdog in the log, taken or not, that come of
// reports with at least a number. The agent makes entries of its own meanwhile.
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

// TestReportThatComesAfterAChangeOfMaster (P2, P7): a report that asks to arm is held up
// on its way, the host takes that back, and goes. Whoever is master when the old one
// arrives must not hold armed what never was.
func TestReportThatComesAfterAChangeOfMaster(t *testing.T) {
	const many = uint64(1) << 40 // above what the agent's own reports count
	d := partsWith(t, 73, 1)
	declared := countDeclarations(t, &d, many)
	a := run(t, d)
	awaitReign(t, a)
	tell := func(n, since uint64, w haven.Watchdog) (peer.Ack, error) {
		return a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: many + n, WatchdogSince: many + since, Watchdog: w})
	}
	if ack, err := tell(3, 3, haven.Watchdog{}); err != nil || ack.Watchdog.Armed() {
		t.Fatalf("%+v, %v", ack, err)
	}
	a.ev.ForgetReports() // as in a change of master
	late, err := tell(2, 2, haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}})
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if w := s.Hosts[a.d.Host].Watchdog; w.Armed() {
			t.Errorf("the ledger holds %+v; the late report was answered %+v, %v", w, late, err)
		}
	})
	// What is asked for again and again costs no entries.
	before := declared.Load()
	for n := range uint64(5) {
		if _, err := tell(4+n, 3, haven.Watchdog{}); err != nil {
			t.Fatal(err)
		}
	}
	if now := declared.Load(); now != before {
		t.Errorf("%d entries for nothing", now-before)
	}
}

// TestRefusedPromiseIsNotAskedAgain: a promise that the ledger does not take, such as
// that of a boot which is proved dead and reports, fills the log with no entries.
func TestRefusedPromiseIsNotAskedAgain(t *testing.T) {
	const many = uint64(1) << 40 // above what the agent's own reports count
	d := partsWith(t, 76, 1)
	declared := countDeclarations(t, &d, many)
	a := run(t, d)
	awaitReign(t, a)
	eventually(t, "the agent to be registered", a.report.Registered)
	for n := range uint64(10) {
		ack, err := a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: many + n, WatchdogSince: many, Watchdog: haven.Watchdog{Bound: time.Second}})
		if err != nil || ack.Watchdog.Armed() {
			t.Fatalf("%+v, %v", ack, err)
		}
	}
	if n := declared.Load(); n == 0 || n > 3 {
		t.Errorf("%d entries for 10 reports", n)
	}
	// Something else is asked at once.
	w := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	if ack, err := a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: many + 20, WatchdogSince: many + 20, Watchdog: w}); err != nil || !ack.Watchdog.Equal(w) {
		t.Errorf("%+v, %v", ack, err)
	}
}

// TestArmedWatchdogsAreMeasured: the master tells whose watchdog the ledger holds.
func TestArmedWatchdogsAreMeasured(t *testing.T) {
	d := partsWith(t, 75, 1)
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
	eventually(t, "a host that is not armed", shows(0))
	const many = uint64(1) << 40 // above what the agent's own reports count
	w := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	if _, err := a.master.Server.ServeReport(t.Context(), a.d.Host, peer.Report{Identity: a.report.Identity(), Number: many, WatchdogSince: many, Watchdog: w}); err != nil {
		t.Fatal(err)
	}
	if !shows(1)() {
		t.Error("an armed host is not shown")
	}
	m := a.consensus.Leadership.Swap(nil)
	if strings.Contains(page(), "haven_host_watchdog_armed{") {
		t.Error("told by one that is not the master")
	}
	a.consensus.Leadership.Store(m)
}

// TestRejectedHostDoesNotFillTheLog: a host that the ledger does not take, such as
// one whose boot is proved dead, reports twice a second for as long as it lives.
func TestRejectedHostDoesNotFillTheLog(t *testing.T) {
	entries := 0
	var mu sync.Mutex
	d := partsWith(t, 70, 1)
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
	awaitReign(t, a)
	begun := time.Now()
	for range 20 {
		// Another boot would not reach the ledger once the agent itself has registered.
		ack, err := a.master.Server.ServeReport(t.Context(), "kvm-01", peer.Report{Identity: peer.Identity{Host: "kvm-01", Boot: a.d.Boot}})
		if err != nil {
			t.Fatal(err)
		}
		if ack.Rejected == "" || ack.Registered {
			t.Fatalf("a host without an agent state was taken: %+v", ack)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if entries < 1 || entries > 1+int(time.Since(begun)/evidence.RejectionTTL) {
		t.Errorf("20 reports of a rejected host made %d entries in the log", entries)
	}
}
