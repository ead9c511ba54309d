package systemd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

func TestSlowSystemdIsAwaited(t *testing.T) {
	for name, tt := range map[string]struct {
		attempt, limit time.Duration
		failures       int
		want           bool
	}{
		"slow":            {attempt: 2 * time.Minute, limit: 2 * time.Minute, want: true},
		"calls time out":  {attempt: 25 * time.Second, failures: 8, limit: 4 * time.Minute, want: true},
		"one failed fork": {failures: 1, limit: time.Second, want: true},
		"broken":          {failures: 1000, limit: 2 * time.Second},
		"hung":            {attempt: time.Hour, limit: answerTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin, attempts := time.Now(), 0
			got, err := awaitAnswer(t.Context(), func(ctx context.Context) (bool, error) {
				if attempts++; !sleep.For(ctx, tt.attempt) || attempts <= tt.failures {
					return false, errors.New("no answer")
				}
				return true, nil
			})
			if took := time.Since(begin); got != tt.want || (err == nil) != tt.want || took > tt.limit {
				t.Errorf("%s: %t, %v after %v", name, got, err, took)
			}
		})
	}
}

func TestPowerOffIsNoReboot(t *testing.T) {
	for jobs, want := range map[string]Goal{
		"412 havend.service stop  running\n371 reboot.target  start waiting\n":   GoalReboot,
		"412 havend.service  stop  running\n371 poweroff.target start waiting\n": GoalPowerOff,
		"371 halt.target start waiting\n":                                        GoalPowerOff,
		"371 soft-reboot.target start waiting\n":                                 GoalUnknown,
		"No jobs running.\n":                                                     GoalUnknown,
	} {
		if got := goalOf(jobs); got != want {
			t.Errorf("%q: got %d, want %d", jobs, got, want)
		}
	}
}

func TestFailedQueryNamesTheCause(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\necho offline\necho 'Failed to connect to bus:\nHost is down' >&2\nexit 1\n"
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	out, err := query(t.Context(), "is-system-running")
	if want := "exit status 1: Failed to connect to bus: Host is down"; out != "offline" || err == nil || err.Error() != want {
		t.Errorf("got %q and the error %v, want \"offline\" and %s", out, err, want)
	}
}
