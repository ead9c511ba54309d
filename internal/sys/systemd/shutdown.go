package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// answerTimeout bounds the wait for systemd on an overloaded host. A shutdown makes no progress
	// without systemd either, so waiting costs little.
	answerTimeout = 5 * time.Minute
	// An attempt that fails within quickFailure has not timed out. After maxQuickFailures of those,
	// systemctl counts as broken.
	quickFailure     = 5 * time.Second
	maxQuickFailures = 5
)

// Stopping reports whether systemd is shutting the host down. It can take minutes.
func Stopping(ctx context.Context) (bool, error) {
	if !isInit() {
		return false, nil
	}
	return awaitAnswer(ctx, func(ctx context.Context) (bool, error) {
		// The exit status is an error in every state but "running", so only the output counts.
		state, err := query(ctx, "is-system-running")
		if state == "" || state == "unknown" {
			return false, errors.Join(errors.New("systemctl did not report the system's state"), err)
		}
		return state == "stopping", nil
	})
}

// Goal is how a shutdown is to end.
type Goal int

// The goals. A halt counts as a power-off.
const (
	GoalUnknown Goal = iota
	GoalReboot
	GoalPowerOff
)

// ShutdownGoal returns the goal of the shutdown that is under way. It can take minutes.
func ShutdownGoal(ctx context.Context) (Goal, error) {
	if !isInit() {
		return GoalUnknown, nil
	}
	return awaitAnswer(ctx, func(ctx context.Context) (Goal, error) {
		jobs, err := query(ctx, "list-jobs", "--no-legend", "--full")
		return goalOf(jobs), err
	})
}

// isInit reports whether the host runs systemd.
func isInit() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

// query returns the standard output of systemctl, also with an error. The error includes systemctl's message.
func query(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "systemctl", args...)
	cmd.WaitDelay = commandTimeout
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) && len(exit.Stderr) > 0 {
		err = fmt.Errorf("%w: %s", err, strings.Join(strings.Fields(string(exit.Stderr)), " "))
	}
	return strings.TrimSpace(string(out)), err
}

// awaitAnswer repeats a question, because systemctl has a timeout of its own.
func awaitAnswer[T any](ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	for quickFailures := 0; ; {
		begin := time.Now()
		answer, err := ask(ctx)
		if err == nil {
			return answer, nil
		}
		if time.Since(begin) < quickFailure {
			quickFailures++
		}
		if quickFailures == maxQuickFailures || !sleep.For(ctx, 500*time.Millisecond) {
			var none T
			return none, fmt.Errorf("systemd does not answer: %w", err)
		}
	}
}

// goalOf reads a list of jobs with the columns job, unit, type and state.
func goalOf(jobs string) Goal {
	goal := GoalUnknown
	for line := range strings.Lines(jobs) {
		f := strings.Fields(line)
		if len(f) < 3 || f[2] != "start" {
			continue
		}
		switch f[1] {
		case "reboot.target", "kexec.target":
			return GoalReboot
		case "poweroff.target", "halt.target":
			goal = GoalPowerOff
		}
	}
	return goal
}
