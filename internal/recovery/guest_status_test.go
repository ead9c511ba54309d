package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
)

// guestSite is the host a with three running VMs, of which the ledger has db.
type guestSite struct {
	s    *ledger.State
	db   *ledger.VM
	view HostView
	now  time.Time
}

func newGuestSite() *guestSite {
	g := &guestSite{s: ledger.New("c"), view: hostWithDiskFaults(), now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)}
	g.db = &ledger.VM{ID: "db", Name: "db", Owner: "a", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
	g.s.Level, g.s.Hosts["a"], g.s.VMs["db"] = ledger.Newest, &ledger.Host{ID: "a"}, g.db
	return g
}

func (g *guestSite) input() *Input {
	return &Input{Now: g.now, Hosts: map[haven.HostID]HostView{"a": g.view}}
}

// report replaces the host's reports with one for each of the VMs, which must be sorted.
func (g *guestSite) report(status gueststatus.Status, vms ...haven.VMID) {
	g.view.Guests = nil
	for _, id := range vms {
		g.view.Guests = append(g.view.Guests, gueststatus.Report{VM: id, Status: status})
	}
}

func (g *guestSite) override(p haven.Policy, at time.Time) {
	g.s.Overrides = map[haven.VMID]*ledger.Override{"db": {Policy: p, At: at}}
}

// panicRepeatedly leaves db down after three panics in the last 30 s.
func (g *guestSite) panicRepeatedly() {
	for _, ago := range []time.Duration{30 * time.Second, 20 * time.Second} {
		at := g.now.Add(-ago)
		g.db.Outages = append(g.db.Outages, ledger.Outage{Cause: ledger.FreedByGone, From: at, Until: at.Add(time.Second), To: "a"})
	}
	g.db.Phase, g.db.QueuedAt = ledger.PhaseFreed, g.now.Add(-10*time.Second)
	g.db.Outages = append(g.db.Outages, ledger.Outage{Cause: ledger.FreedByGone, From: g.db.QueuedAt})
	g.db.Attempts = []ledger.Attempt{{StoppedUnexpectedly: true, Detail: "stopped unexpectedly: " + crashCause(haven.VMInfo{Panicked: true})}}
	g.view.RawInventory.VMs[0].State = haven.VMShutOff
}

func TestGuestStatusHasOneReason(t *testing.T) {
	ignore := haven.Policy{NetworkLost: haven.NetworkLostIgnore}
	failDisk := func(g *guestSite) { g.view.DiskFaults = []haven.DiskFault{{VM: "db"}} }
	recordAsExempt := func(g *guestSite) {
		clear(g.s.VMs)
		g.db.Facts.Policy = ignore
		g.s.Recorded = map[haven.VMID]*ledger.VM{"db": g.db}
	}
	testStorage := func(met haven.Tri) func(*guestSite) {
		return func(g *guestSite) {
			g.db.Facts.Needs.Writes = []haven.WritableDisk{{Name: "/a"}}
			g.view.StorageFaults = StorageFaults{"/a": {Met: met, Problem: "the storage hangs"}}
		}
	}
	for name, tt := range map[string]struct {
		change func(*guestSite)
		want   string
	}{
		"the host's report":         {func(*guestSite) {}, "not-working resets"},
		"no report":                 {func(g *guestSite) { g.view.Guests = nil }, "unknown "},
		"an old report":             {func(g *guestSite) { failDisk(g); g.view.Connected = false }, "unknown "},
		"a stale copy":              {func(g *guestSite) { g.db.Owner = "b" }, "unknown "},
		"not in the ledger":         {func(g *guestSite) { clear(g.s.VMs) }, "not-working resets"},
		"exempt":                    {func(g *guestSite) { g.override(ignore, g.now) }, "unknown "},
		"unprotected and exempt":    {recordAsExempt, "unknown "},
		"exempt, with a bad disk":   {func(g *guestSite) { g.override(ignore, g.now); failDisk(g) }, "not-working storage-down"},
		"a failed storage test":     {testStorage(haven.No), "not-working storage-down"},
		"a storage test is overdue": {testStorage(haven.Unknown), "not-working resets"},
		"a failed health check":     {func(g *guestSite) { g.view.HungGuests = []haven.VMID{"db"} }, "not-working guest-hung"},
		"between two crashes":       {(*guestSite).panicRepeatedly, "not-working crashes"},
	} {
		g := newGuestSite()
		g.report(notWorking(gueststatus.Resets, "it keeps resetting"), "db")
		tt.change(g)
		status := GuestStatus(g.s, "db", "a", g.input(), &Config{})
		if got := status.State.Label() + " " + string(status.Reason); got != tt.want || status.Detail == "" {
			t.Errorf("%s: got %+v, want %s", name, status, tt.want)
		}
	}
}

func TestFailingGuestsAreThoseThatShouldWork(t *testing.T) {
	g := newGuestSite()
	g.panicRepeatedly()
	g.report(notWorking(gueststatus.QEMUHangs, "QEMU does not answer"), "db", "stale", "unlisted", "web")
	g.view.RawInventory.VMs[1].State = haven.VMPaused
	g.view.RawInventory.Complete = false
	var got []string
	for _, guest := range FailingGuests(g.s, g.input(), &Config{}) {
		got = append(got, guest.Name+": "+guest.Detail)
	}
	want := []string{"db: it starts, and then its guest panics", "unlisted: QEMU does not answer", "web: QEMU does not answer"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPriorityOffCountsOnlyAsAnAnswerToTrouble(t *testing.T) {
	for setAgo, want := range map[time.Duration]bool{time.Second: true, 15 * time.Second: true, time.Hour: false} {
		g := newGuestSite()
		g.panicRepeatedly()
		g.db.Hold = haven.Hold{Reason: haven.HoldActionNone}
		g.override(haven.Policy{Priority: haven.PriorityOff}, g.now.Add(-setAgo))
		quiet := len(Holds(g.s, nil)) == 0 && len(FailingGuests(g.s, g.input(), &Config{})) == 0
		if KeptOff(g.s, g.db) != want || quiet != want {
			t.Errorf("set %s ago: kept off is %t and quiet is %t", setAgo, KeptOff(g.s, g.db), quiet)
		}
	}
}

// guestNotices steps the alerter once a second, with a new master every 100 s, and returns its notices.
func (g *guestSite) guestNotices(t *testing.T, seconds int, at func(second int)) (got []string) {
	t.Helper()
	var m *Machine
	for second := range seconds {
		if second%100 == 0 && second < 1000 {
			m = New(Config{})
		}
		at(second)
		g.now = g.now.Add(time.Second)
		m.now, m.in, m.out = g.now, *g.input(), Output{}
		m.guestAlerts.step(g.s)
		for _, c := range m.out.Commands {
			if err := g.s.Apply(c, ledger.Position{}); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range m.out.Notices {
			text, _, _ := strings.Cut(n.Text, ".")
			got = append(got, fmt.Sprintf("%d %s urgent=%t: %s", second, n.Kind, n.Urgent, text))
		}
	}
	return got
}

func TestGuestsThatFailOnAndOffNotifyOnce(t *testing.T) {
	g := newGuestSite()
	hangs := notWorking(gueststatus.QEMUHangs, "QEMU does not answer")
	got := g.guestNotices(t, 1500, func(second int) {
		switch {
		case second < 5:
			g.report(hangs, "db")
		case second < 1020 && second%120 < 60:
			g.report(hangs, "db", "web")
		default:
			g.report(gueststatus.Status{State: gueststatus.Working}, "db", "web")
		}
	})
	want := []string{"10 vm-not-working urgent=true: 2 VMs on a do not work: db, web", "1320 vm-not-working-over urgent=false: db, web work again"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGuestAlertIsRepeatedOnlyWhenItBecomesUrgent(t *testing.T) {
	g := newGuestSite()
	g.view.HungGuests = []haven.VMID{"db"} // That has other notices.
	got := g.guestNotices(t, 600, func(second int) {
		g.report(notWorking(gueststatus.Resets, "it resets"), "web")
		if second >= 200 && second < 400 {
			g.report(notWorking(gueststatus.QEMUHangs, "it hangs"), "web")
		}
	})
	want := []string{
		"10 vm-not-working urgent=false: web on a does not work: it resets",
		"210 vm-not-working urgent=true: web on a does not work: it hangs",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
