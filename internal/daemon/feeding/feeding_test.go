package feeding

import (
	"context"
	"iter"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
)

const (
	lastEvent = time.Hour
	silence   = 3 * time.Second
	timeout   = 8 * time.Second
	overdue   = silence + timeout + timeout/2
)

func declared() *State {
	s := &State{}
	s.Init(lastEvent, watchdog.Output{LastAlive: lastEvent, Silence: silence, Overdue: overdue})
	return s
}

// host has two feeders that can stall or die on either side of a pet. Only its chip resets it.
type host struct {
	state      *State
	now, fires time.Duration
	gone       map[int]bool
	pids       [2]int
	resume     [2]func() (struct{}, bool)
	ends       []func()
}

// restart replaces a feeder's process. The old one never runs again.
func (h *host) restart(n int) {
	h.gone[h.pids[n]], h.pids[n] = true, len(h.ends)+1
	f := Feeder{
		State: h.state, Now: func() time.Duration { return h.now }, PID: h.pids[n],
		HasExited: func(pid int, _ uint64) bool { return h.gone[pid] },
		Kill:      func(int) {}, // A signal can take any time.
	}
	resume, end := iter.Pull(func(stall func(struct{}) bool) {
		for running := true; running; running = running && stall(struct{}{}) {
			f.Feed(timeout, func() {
				if running = stall(struct{}{}); running {
					h.fires = h.now + timeout
					running = stall(struct{}{})
				}
			})
		}
	})
	h.resume[n], h.ends = resume, append(h.ends, end)
}

// P2, for every sequence of eight moves that begins just before the silence ends.
func TestTwoFeedersKeepTheBound(t *testing.T) {
	const kinds, moves = 4, 8
	bound := watchdog.Bound(watchdog.Terms{Timeout: timeout, Silence: silence, KeepOpen: true})
	var latest time.Duration
	for sequence := range 1 << (2 * moves) {
		h := &host{state: declared(), now: lastEvent + silence - time.Millisecond, gone: map[int]bool{}}
		h.state.resetAfter.Store(int64(time.Hour))
		h.state.lastFeed.Store(int64(h.now))
		h.fires = h.now + timeout
		h.restart(0)
		h.restart(1)
		for rest, i := sequence, 0; i < moves; rest, i = rest/kinds, i+1 {
			switch move := rest % kinds; move {
			case 0, 1:
				h.resume[move]()
			case 2:
				h.restart(0)
			default:
				h.now = h.fires - time.Millisecond
			}
		}
		latest = max(latest, h.fires-lastEvent)
		for _, end := range h.ends {
			end()
		}
	}
	if latest > bound || latest < bound-time.Second {
		t.Errorf("the latest reset comes after %s, want just under %s", latest, bound)
	}
}

func TestNothingRevivesAnOverdueBoot(t *testing.T) {
	s, now := declared(), lastEvent+overdue
	if s.Expired(now - time.Millisecond) {
		t.Fatal("expired early")
	}
	s.RecordAlive(now, now)
	s.Update(now, watchdog.Output{LastAlive: now})
	if !s.Expired(now) || s.mayFeed(now) {
		t.Error("a new event and a disarm have revived the boot")
	}
}

func TestRecordAloneNeitherResetsNorFeeds(t *testing.T) {
	s, record := &State{}, watchdog.Output{LastAlive: lastEvent, Silence: silence, Overdue: overdue}
	if s.Init(lastEvent+silence, record); s.mayFeed(lastEvent + silence) {
		t.Error("it feeds although the last feed may have come after the silence")
	}
	if s.Init(2*lastEvent, record); s.Expired(2 * lastEvent) {
		t.Error("a stale record resets the host")
	}
}

func TestKillerEndsAStoppedProcess(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if _, err := syscall.Wait4(cmd.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil {
		t.Fatal(err)
	}
	Killer(slog.New(slog.DiscardHandler))(cmd.Process.Pid)
	if err := cmd.Wait(); err == nil || err.Error() != "signal: killed" {
		t.Errorf("it ended with %v", err)
	}
}

func TestFailedResetIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, begin := declared(), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), overdue+2*time.Second)
		defer cancel()
		var resets []time.Duration
		reset := func() error {
			resets = append(resets, time.Since(begin))
			return os.ErrPermission
		}
		ResetWhenOverdue(ctx, func() *State { return s }, func() time.Duration { return lastEvent + time.Since(begin) }, reset, slog.New(slog.DiscardHandler))
		if len(resets) < 2 || resets[0] != overdue+logWait {
			t.Errorf("resets after %v, want the first after %s", resets, overdue+logWait)
		}
	})
}

func TestDeadlineCountsFromItsDeclaration(t *testing.T) {
	s, now := declared(), lastEvent+time.Hour
	s.Update(lastEvent, watchdog.Output{LastAlive: lastEvent})
	s.Update(now, watchdog.Output{LastAlive: lastEvent, Silence: silence, Overdue: overdue})
	if s.Expired(now+overdue-time.Millisecond) || !s.Expired(now+overdue) {
		t.Error("the reset is not due at the new deadline")
	}
}

func TestHelperFeedsOnlyOnEventsThatTheMasterCounts(t *testing.T) {
	const run = time.Minute
	for name, tc := range map[string]struct {
		change  func(*watchdog.Record, *State)
		lastPet time.Duration
	}{
		"its heartbeats count": {func(*watchdog.Record, *State) {}, run},
		"an older master":      {func(r *watchdog.Record, _ *State) { r.HelperCounts = false }, silence},
		"an undeclared store":  {func(r *watchdog.Record, _ *State) { r.Guarantees[0].Stores = []string{"B"} }, silence},
		"an older agent":       {func(r *watchdog.Record, _ *State) { r.Shared = false }, 0},
		"a poison pill":        {func(_ *watchdog.Record, s *State) { s.Suspend(true) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s, now, lastPet := declared(), lastEvent, lastEvent
			r := watchdog.Record{Armed: true, Shared: true, Held: true, HelperCounts: true, Timeout: timeout, Guarantees: []haven.Watchdog{{Stores: []string{"A"}}}}
			tc.change(&r, s)
			b := BackupFeeder{
				Feeder: Feeder{Now: func() time.Duration { return now }, PID: 1},
				Record: func() watchdog.Record { return r }, State: func() *State { return s },
				FeedDevice: func(string) error { lastPet = now; return nil },
			}
			for now <= lastEvent+run {
				b.RecordWrite("A", now)
				now += b.step(nil)
			}
			if got := lastPet - lastEvent; got != tc.lastPet {
				t.Errorf("the last pet comes after %s, want %s", got, tc.lastPet)
			}
		})
	}
}

// A helper that kept a deleted file would see no more events, and reset a healthy host.
func TestHelperFollowsTheAgentsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "feeds")
	helper := Follow(path)
	for _, life := range []time.Duration{time.Hour, time.Minute} {
		if helper() != nil {
			t.Fatal("there is a state without a file")
		}
		agent, err := Create(path)
		if err != nil {
			t.Fatal(err)
		}
		seen := helper()
		if agent.RecordAlive(life, life); seen.LastAlive() != life {
			t.Errorf("the helper sees %s, want %s", seen.LastAlive(), life)
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}
