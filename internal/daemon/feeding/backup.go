package feeding

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// BackupFeeder runs in the helper and feeds the watchdog whenever the agent does not, so that a crashed agent does
// not cause a reset of the host. It never arms the device, and stops it only in Disarm.
type BackupFeeder struct {
	// Feeder does the feeding. The caller need not set its State.
	Feeder Feeder
	// Record returns the agent's record for this boot, and State the shared state or nil.
	Record func() watchdog.Record
	State  func() *State
	// FeedDevice gets the device from the service that holds it open, feeds it and closes it again.
	FeedDevice func(device string) error
	Reset      func() error
	Log        *slog.Logger

	armed atomic.Pointer[State] // nil unless an agent has armed the device and shares its state

	mu          sync.Mutex
	writeStarts map[string]time.Duration // by store, the start of the last write since the last step
}

// RecordWrite records a completed write of the helper's heartbeat.
func (b *BackupFeeder) RecordWrite(store string, began time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.writeStarts == nil {
		b.writeStarts = map[string]time.Duration{}
	}
	b.writeStarts[store] = began
}

// Start calls Run in the background. end ends it and waits for that, and may be called more than once.
func (b *BackupFeeder) Start(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.Run(ctx)
	}()
	return func() { cancel(); <-done }
}

// Run feeds the watchdog until ctx ends, and resets the host if the watchdog should have fired and has not.
func (b *BackupFeeder) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	results := make(chan error, 1)
	startTasks := sync.OnceFunc(func() {
		tasks.Go(func() { ResetWhenOverdue(ctx, b.armed.Load, b.Feeder.Now, b.Reset, b.Log) })
		tasks.Go(func() { b.logFeeds(ctx, results) })
	})
	for {
		pause := b.step(results)
		if b.armed.Load() != nil {
			startTasks()
		}
		if !sleep.For(ctx, pause) {
			return
		}
	}
}

// step feeds the device if that is due, and returns the time until the next step.
func (b *BackupFeeder) step(results chan<- error) time.Duration {
	b.mu.Lock()
	wrote := b.writeStarts
	b.writeStarts = nil
	b.mu.Unlock()
	r := b.Record() // Read second, so that it has every declaration that is older than those writes.
	var s *State
	if r.Armed && r.Shared {
		s = b.State()
	}
	if b.armed.Store(s); s == nil {
		return time.Second
	}
	now := b.Feeder.Now()
	for store, began := range wrote {
		if r.HelperCounts && r.Counts(store) {
			s.RecordAlive(now, began)
		}
	}
	pause := min(r.Timeout/4, time.Second) // The agent feeds at least twice as often.
	if !r.Held || s.suspended.Load() {
		return pause
	}
	if wait := time.Duration(s.lastFeed.Load()) + pause - now; wait > 0 {
		return wait
	}
	b.Feeder.State = s
	b.Feeder.Feed(r.Timeout, func() {
		select {
		case results <- b.FeedDevice(r.Device):
		default:
		}
	})
	return pause / 4
}

// logFeeds logs a feed's result once a minute. It has its own goroutine, because the log can block.
func (b *BackupFeeder) logFeeds(ctx context.Context, results <-chan error) {
	var logged time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case err := <-results:
			if time.Since(logged) < time.Minute {
				continue
			}
			if logged = time.Now(); err != nil {
				b.Log.Error("neither the agent nor the helper can feed the watchdog; this host will be RESET if that lasts", "error", err)
			} else {
				b.Log.Warn("feeding the watchdog, because the agent does not")
			}
		}
	}
}
