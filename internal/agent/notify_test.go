package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/detect/isolation"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/notify/email"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/recovery"
)

// Every kind of notice that the recovery gives is in the catalogue, with a
// severity and what to do (row 19).
func TestEveryNoticeIsInTheCatalogue(t *testing.T) {
	paths, err := filepath.Glob("../recovery/*.go")
	if err != nil {
		t.Fatal(err)
	}
	known, given, found := notify.NewCatalogue(), map[string]bool{recovery.KindActionRequired: true}, 0
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`Kind:\s*"([a-z-]+)"(\s*\+)?`).FindAllStringSubmatch(string(text), -1) {
			kinds := []string{m[1]}
			if m[2] != "" { // "vm-" + the status of an order
				kinds = []string{m[1] + "started", m[1] + "refused", m[1] + "failed"}
			}
			for _, k := range kinds {
				found++
				given[k] = true
				if _, ok := known[k]; !ok {
					t.Errorf("%s gives notices of kind %q: add it to internal/notify/kinds.go", path, k)
				}
			}
		}
	}
	own := []string{
		notify.KindTest, notify.KindSummary, notify.KindOperator, notify.KindIsolated, notify.KindCutOff, notify.KindRejoined,
		notify.KindNoQuorum, notify.KindQuorum, notify.KindReleases, notify.KindReleased, notify.KindHoldAlarm, notify.KindDeviceBad, notify.KindDeviceGood,
		notify.KindReloadBad, notify.KindWatchdogTrouble, notify.KindWatchdogWorks, notify.KindCapacityLost, notify.KindCapacityBack,
		notify.KindCertificateEnds, notify.KindLedgerDiffers, notify.KindDataDir, notify.KindDataDirLow, notify.KindDataDirOK, notify.KindNotReady, notify.KindReady, notify.KindAutostartLost, notify.KindLockReleaseFailed,
	}
	for name := range known {
		if !given[name] && !slices.Contains(own, name) {
			t.Errorf("nobody gives notices of kind %q", name)
		}
	}
	if found < 20 {
		t.Errorf("only %d kinds were found", found)
	}
}

// What the configuration promises of templates is what mails have.
func TestMailFieldsAgree(t *testing.T) {
	have := slices.Sorted(maps.Keys(email.Fields(notify.Message{})))
	promised := slices.Sorted(slices.Values(config.MailFields()))
	if !slices.Equal(have, promised) {
		t.Errorf("mails have %v, the configuration promises %v", have, promised)
	}
}

// recorder remembers what people are told.
type noted struct{ events []notify.Event }

func (n *noted) Notify(e notify.Event) { n.events = append(n.events, e) }
func (n *noted) Test(context.Context, string, string) ([]notify.Outcome, error) {
	return nil, notify.ErrNoTarget
}
func (n *noted) Run(ctx context.Context) { <-ctx.Done() }

func (n *noted) take() (ids []string) {
	for _, e := range n.events {
		ids = append(ids, e.ID)
	}
	n.events = nil
	return ids
}

func telling() (*Agent, *noted) {
	n := &noted{}
	return unopened(Deps{Host: "kvm-01", Notifier: n}, func(part *Agent) {
		part.log = slog.New(slog.DiscardHandler)
		part.quiet = obs.NewThrottle()
	}, func(part *Agent) {
		part.notices.NoticeCount = notices.NewNoticeCounter(nil)
		part.notices.Kinds = notify.NewCatalogue()
		part.power.Readings = power.NewReadings(nil)
	}), n
}

// The same notice has the same id from whichever master; only what a new master
// finds held already is marked as a reminder.
func TestNoticesHaveStableIDs(t *testing.T) {
	fence := recovery.Notice{Kind: "fence-blocked", Alarm: true, Host: "kvm-03", Incident: "i1", Text: "the board does not answer"}
	hold := recovery.Notice{Kind: "hold-lasts", Alarm: true, Host: "kvm-03", Incident: "i1", About: "power-down-cap/20261122T0458Z", Text: "held for 1m"}
	var ids [2][]string
	for i, since := range []time.Duration{time.Hour, time.Second} {
		a, n := telling()
		a.consensus.Leadership.Store(&consensus.Leadership{Since: time.Now().Add(-since)})
		a.notices.Publish(fence)
		a.notices.Publish(hold)
		if n.events[0].Reminder || n.events[1].Reminder != (i == 1) || n.events[0].Severity != notify.Critical {
			t.Errorf("master for %s: %+v", since, n.events)
		}
		ids[i] = n.take()
	}
	want := []string{"fence-blocked/i1/kvm-03", "hold-lasts/i1/kvm-03/power-down-cap/20261122T0458Z"}
	if !slices.Equal(ids[0], want) || !slices.Equal(ids[1], want) {
		t.Errorf("%q", ids)
	}
	a, n := telling()
	a.notices.Publish(recovery.Notice{Kind: "brake-holds", About: "start-up-grace", Text: "a moment"})
	a.notices.Publish(recovery.Notice{Kind: "news-of-tomorrow", Alarm: true})
	a.notices.Publish(recovery.Notice{Kind: "held", Alarm: true, Incident: "i1", About: haven.HoldCap})
	a.notices.Publish(recovery.Notice{Kind: "held", Alarm: true, Incident: "i1", About: haven.HoldMigrating})
	for i, want := range []notify.Severity{notify.Info, notify.Warning, notify.Critical, notify.Warning} {
		if n.events[i].Severity != want {
			t.Errorf("%+v, want %s", n.events[i], want)
		}
	}
	if want := "Released by the window of fencing.limit; 'haven fence confirm' when the host is off. Look: haven explain i1"; n.events[2].Do != want {
		t.Errorf("%q, want %q", n.events[2].Do, want)
	}
}

// An agent without a master tells of its own host and side (row 19, P3), once what
// it found has lasted: at a cold start the others come a moment later.
func TestAgentTellsOfItself(t *testing.T) {
	a, n := telling()
	start := time.Date(2026, 11, 22, 5, 0, 0, 0, time.UTC)
	last := &detect.SelfView{}
	for i, tt := range []struct {
		name     string
		state    isolation.State
		since    time.Duration // before the look
		noQuorum bool
		want     []string
	}{
		{"nobody yet", isolation.Isolated, 2 * time.Second, false, nil},
		{"they came", isolation.Connected, 0, false, nil},
		{"a moment alone", isolation.Alone, 0, false, nil},
		{"isolated for a moment", isolation.Isolated, 9 * time.Second, false, nil},
		{"isolated", isolation.Isolated, 10 * time.Second, false, []string{notify.KindIsolated}},
		{"still", isolation.Isolated, time.Minute, false, nil},
		{"its network works again", isolation.Partitioned, time.Minute, false, []string{notify.KindCutOff}},
		{"still", isolation.Partitioned, time.Hour, false, nil},
		{"back", isolation.Connected, 0, false, []string{notify.KindRejoined}},
		{"still", isolation.Connected, time.Minute, false, nil},
		{"no quorum", isolation.Connected, time.Minute, true, []string{notify.KindNoQuorum}},
		{"still", isolation.Connected, time.Minute, true, nil},
		{"quorum again", isolation.Connected, time.Minute, false, []string{notify.KindQuorum}},
	} {
		now := start.Add(time.Duration(i) * time.Hour)
		v := &detect.SelfView{Output: isolation.Output{State: tt.state, Since: now.Add(-tt.since), Why: "no answer"}}
		if tt.noQuorum {
			v.NoQuorum, v.Votes = start, "1 of 3 voters"
		}
		a.detect.SelfCheck.NotifySelf(now, v, last)
		last = v
		var kinds []string
		for _, e := range n.events {
			kinds = append(kinds, e.Kind)
			if e.Host != "kvm-01" || e.Text == "" || e.ID == "" {
				t.Errorf("%s: %+v", tt.name, e)
			}
		}
		n.events = nil
		if !slices.Equal(kinds, tt.want) {
			t.Errorf("%d, %s: %v, want %v", i, tt.name, kinds, tt.want)
		}
	}
}

// The master tells of a board that fails and of one that works again; no other
// voter does.
func TestFenceDevicesAreTold(t *testing.T) {
	a, n := telling()
	bad := errors.New("wrong password")
	tested := func(host haven.HostID, key string, err error) {
		a.power.Tested(t.Context(), fencing.TestResult{Host: host, Key: key, Err: err})
	}
	tested("kvm-03", "10.1.0.13:623", bad)
	if len(n.events) != 0 {
		t.Errorf("a voter told: %+v", n.events)
	}
	a.consensus.Leadership.Store(&consensus.Leadership{})
	tested("kvm-02", "10.1.0.12:623", nil) // it always worked
	tested("kvm-03", "10.1.0.13:623", bad)
	tested("kvm-03", "10.1.0.13:623", bad)
	tested("kvm-03", "10.1.0.13:623", nil)
	if len(n.events) != 3 || n.events[0].ID != n.events[1].ID || n.events[0].Kind != notify.KindDeviceBad || n.events[2].Kind != notify.KindDeviceGood || !strings.Contains(n.events[0].Text, "wrong password") {
		t.Errorf("%+v", n.events)
	}
}
