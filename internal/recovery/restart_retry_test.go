package recovery

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// When and where a VM is started again follows from the ledger alone.
func TestNextStartFollowsFromTheAttempts(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	fail := func(ago time.Duration) ledger.Attempt {
		return ledger.Attempt{Epoch: 5, Host: "b", Status: haven.OrderFailed, At: now.Add(-ago), Since: now.Add(-ago), Detail: "no"}
	}
	ended := func(ago time.Duration) ledger.Attempt { a := fail(ago); a.StoppedUnexpectedly = true; return a }
	lock := func(lasted time.Duration) ledger.Attempt {
		a := fail(0)
		a.DisksLocked, a.Since = true, now.Add(-lasted)
		return a
	}
	refusal := ledger.Attempt{Epoch: 5, Host: "b", Status: haven.OrderRefused, At: now}
	times := func(n int, a ledger.Attempt) (all []ledger.Attempt) {
		for range n {
			all = append(all, a)
		}
		return all
	}
	with := func(all []ledger.Attempt, more ...ledger.Attempt) []ledger.Attempt { return append(all, more...) }
	for _, tt := range []struct {
		name       string
		by         ledger.FreedBy
		attempts   []ledger.Attempt
		resetEpoch haven.Epoch
		want       nextTry
		wantGiveUp bool
	}{
		{name: "its host died", by: ledger.FreedByProof, attempts: times(6, fail(time.Minute))},
		{name: "first failure", by: ledger.FreedByFailure, attempts: times(1, fail(0))},
		{name: "second", by: ledger.FreedByFailure, attempts: times(2, fail(0)), want: nextTry{pause: 15 * time.Second}},
		{name: "sixth", by: ledger.FreedByFailure, attempts: times(6, fail(0)), want: nextTry{pause: 15 * time.Minute}},
		{name: "seventh", by: ledger.FreedByFailure, attempts: times(7, fail(0)), wantGiveUp: true},
		{name: "however long they took", by: ledger.FreedByFailure, attempts: times(7, fail(5*time.Hour)), wantGiveUp: true},
		{name: "attempts were reset", by: ledger.FreedByFailure, attempts: times(7, fail(0)), resetEpoch: 5},
		{name: "a refusal", by: ledger.FreedByRefusal, attempts: with(times(6, fail(0)), refusal), want: nextTry{pause: time.Second}},
		{name: "many refusals", by: ledger.FreedByRefusal, attempts: times(90, refusal), want: nextTry{pause: maxRefusalPause}},
		{name: "a lock", by: ledger.FreedByFailure, attempts: with(times(5, fail(0)), lock(time.Minute)), want: nextTry{pause: LockRetry}},
		{name: "a lock that lasts", by: ledger.FreedByFailure, attempts: with(times(1, fail(0)), lock(3*time.Minute)), want: nextTry{pause: 15 * time.Second}},
		{name: "it ended", by: ledger.FreedByGone, attempts: times(1, ended(0)), want: nextTry{inPlace: true}},
		{name: "for the third time", by: ledger.FreedByGone, attempts: times(3, ended(0)), want: nextTry{inPlace: true}},
		{name: "for the fourth time", by: ledger.FreedByGone, attempts: times(4, ended(0))},
		{name: "for the fifth time", by: ledger.FreedByGone, attempts: times(5, ended(0)), want: nextTry{pause: 15 * time.Second}},
		{name: "too often", by: ledger.FreedByGone, attempts: times(10, ended(0)), wantGiveUp: true},
		{name: "and cannot be started there", by: ledger.FreedByFailure, attempts: []ledger.Attempt{ended(0), fail(0)}},
		{name: "long ago", by: ledger.FreedByGone, attempts: with(times(9, ended(2*time.Hour)), ended(0)), want: nextTry{inPlace: true}},
	} {
		vm := &ledger.VM{Attempts: tt.attempts, AttemptsResetEpoch: tt.resetEpoch, Freed: &ledger.Freed{By: tt.by, At: now}, QueuedAt: now.Add(-6 * time.Hour)}
		if tt.by == ledger.FreedByGone {
			vm.QueuedAt = now
		}
		got := nextTryOf(vm, haven.DefaultRestartsInPlace, now)
		if givesUp := got.giveUpReason != ""; givesUp != tt.wantGiveUp || got.pause != tt.want.pause || got.inPlace != tt.want.inPlace {
			t.Errorf("%s: %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

func TestDocumentedRetryScheduleMatchesTheCode(t *testing.T) {
	data, err := os.ReadFile("../../docs/reference/placement.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(data), "<!-- begin retries -->\n")
	got, _, ok := strings.Cut(rest, "<!-- end retries -->")
	short := func(d time.Duration) string {
		if d >= time.Minute {
			return strings.TrimSuffix(d.String(), "0s")
		}
		return d.String()
	}
	var delays []string
	for _, d := range RetryDelays() {
		delays = append(delays, short(d))
	}
	want := fmt.Sprintf(`| What happened | Next start | Counts as an attempt |
|---|---|---|
| Its host was confirmed off, rebooted, or stopped it as configured. | At once | No |
| It crashed, up to %d times in an hour (`+"`restarts_in_place`"+`). | At once, on the same host | No |
| It crashed again, or a start failed. | After %s, on other hosts first; then it needs an operator | Yes |
| Its disks are locked. | Every %s on the same host for %s; then as a failed start | After that |
| The host refused the order. | After 1s, growing to %s, on other hosts first, without limit | No |
| No host has room or may run it. | As soon as one does, without limit | No |
`, haven.DefaultRestartsInPlace, strings.Join(delays, ", "), LockRetry, short(ledger.LockGracePeriod), maxRefusalPause)
	if !ok || got != want {
		t.Errorf("docs/reference/placement.md has\n%s\nwant\n%s", got, want)
	}
}
