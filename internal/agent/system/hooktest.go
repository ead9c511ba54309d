package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

const (
	// How long the result of a passed or failed hook test is cached. Each test leaves an error in libvirt's
	// log, so it is seldom repeated.
	retestPassed = 24 * time.Hour
	retestFailed = time.Minute
	// A slow test that has failed is repeated only after slowTestPause times its duration. libvirt cannot list its
	// VMs while a hook runs, so tests in a row would keep a busy host from reporting.
	slowTestPause = 5
	// hookTestLimit bounds one test, which may outlast many of its callers.
	hookTestLimit = 5 * time.Minute
)

// hookTest checks that libvirt calls the hook.
type hookTest struct {
	// startTestVM reports whether a start reaches the agent. It must return once libvirt's client is closed.
	startTestVM func(context.Context) (bool, error)
	listenErr   error // why the agent has no socket for the hook

	mu       sync.Mutex
	watch    *hookWatch
	running  chan hookAnswer // of the test whose answer has not been taken, or nil
	outdated bool            // the hook's surroundings have changed since the latest test began
	modified time.Time       // of the hook when the latest test began
	result   error
	until    time.Time
}

type hookAnswer struct {
	reached bool
	err     error
	took    time.Duration
}

// run returns why the hook does not work. If ctx ends during a test, that test goes on, and a later call takes its answer.
func (t *hookTest) run(ctx context.Context, fresh bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.watch.surroundingsChanged() {
		t.outdated = true
	}
	file, err := os.Stat(t.watch.script)
	switch {
	case t.listenErr != nil:
		return t.listenErr
	case err != nil || file.Mode()&0o100 == 0:
		t.outdated = true
		return fmt.Errorf("%s is missing or not executable", t.watch.script)
	case t.running != nil:
	case fresh || !t.isCurrent(file):
		t.begin(ctx, file)
	default:
		if t.result == nil && t.watch.beganToFail(ctx, time.Now()) {
			t.outdated = true // The next call tests it, because this one may have used up its time.
		}
		return t.result
	}
	select {
	case answer := <-t.running:
		t.finish(answer)
		return t.result
	case <-ctx.Done():
		return fmt.Errorf("%w: libvirt has not finished the test of its hook", haven.ErrUnavailable)
	}
}

func (t *hookTest) isCurrent(hook os.FileInfo) bool {
	return !t.outdated && hook.ModTime().Equal(t.modified) && time.Now().Before(t.until)
}

func (t *hookTest) begin(ctx context.Context, hook os.FileInfo) {
	answers := make(chan hookAnswer, 1)
	t.running = answers
	t.modified = hook.ModTime()
	t.outdated = false
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), hookTestLimit)
		defer cancel()
		begun := time.Now()
		reached, err := t.startTestVM(ctx)
		answers <- hookAnswer{reached, err, time.Since(begun)}
	}()
}

func (t *hookTest) finish(a hookAnswer) {
	t.running = nil
	t.result = a.err
	if a.reached {
		t.until = time.Now().Add(retestPassed)
		return
	}
	t.watch.runFailed = false // The fault is real, so it is news again if it returns after a repair.
	t.until = time.Now().Add(max(retestFailed, slowTestPause*a.took))
	switch {
	case a.err == nil:
		t.result = errors.New("libvirt does not call the hook, or the hook does not reach the agent")
	case errors.Is(a.err, haven.ErrUnavailable):
		t.outdated = true
	}
}
