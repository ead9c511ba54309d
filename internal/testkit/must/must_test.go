package must_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// recorder keeps the failure message, and does not end the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatal(args ...any)                 { r.failure = fmt.Sprint(args...) }
func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestOnlyAnErrorOrATimeoutEndsTheTest(t *testing.T) {
	errFull := errors.New("the disk is full")
	// failFor returns a function that fails until d has passed.
	failFor := func(d time.Duration) func() error {
		end := time.Now().Add(d)
		return func() error {
			if time.Now().Before(end) {
				return errFull
			}
			return nil
		}
	}
	eventually := func(d time.Duration) func(testing.TB) {
		return func(t testing.TB) {
			try := failFor(d)
			must.Eventually(t, time.Minute, "it runs", func() bool { return try() == nil })
		}
	}
	retry := func(d time.Duration) func(testing.TB) {
		return func(t testing.TB) { must.Retry(t, time.Minute, 2*time.Second, "it runs", failFor(d)) }
	}
	for _, tt := range []struct {
		name    string
		run     func(testing.TB)
		failure string
		took    time.Duration
	}{
		{"no error", func(t testing.TB) { must.NoError(t, nil, nil) }, "", 0},
		{"a later error", func(t testing.TB) { must.NoError(t, nil, errFull) }, "the disk is full", 0},
		{"a value", func(t testing.TB) {
			if got := must.Value(7, nil)(t); got != 7 {
				t.Fatalf("got %d, want 7", got)
			}
		}, "", 0},
		{"a value with an error", func(t testing.TB) { must.Value(7, errFull)(t) }, "the disk is full", 0},
		{"a condition that holds at once", eventually(0), "", 0},
		{"a condition that holds at the limit", eventually(time.Minute), "", time.Minute},
		{"a condition that holds too late", eventually(time.Hour), "timed out after 1m0s: it runs", time.Minute},
		{"an error that ends", retry(3 * time.Second), "", 4 * time.Second},
		{"an error that stays", retry(time.Hour), "timed out after 1m0s: it runs: the disk is full", time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, start := &recorder{TB: t}, time.Now()
				tt.run(r)
				if took := time.Since(start); r.failure != tt.failure || took != tt.took {
					t.Errorf("failure %q after %s, want %q after %s", r.failure, took, tt.failure, tt.took)
				}
			})
		})
	}
}
