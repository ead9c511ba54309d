package obs

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Throttle logs a repeated warning once a minute for each key, with the number of repeats.
type Throttle struct {
	mu   sync.Mutex
	last map[string]warned
}

// warned is when a key was last logged, and how often it has recurred since.
type warned struct {
	at    time.Time
	again int
}

// maxThrottled bounds the keys that are remembered.
const maxThrottled = 4096

// NewThrottle returns a Throttle that has seen nothing.
func NewThrottle() *Throttle { return &Throttle{last: map[string]warned{}} }

// level returns Debug within a minute of the last warning. After that it returns Warn, and the
// number of repeats in between.
func (t *Throttle) level(key string) (level slog.Level, repeated int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	last, known := t.last[key]
	if known && now.Sub(last.at) < time.Minute {
		t.last[key] = warned{last.at, last.again + 1}
		return slog.LevelDebug, 0
	}
	if len(t.last) >= maxThrottled {
		clear(t.last)
	}
	t.last[key] = warned{at: now}
	return slog.LevelWarn, last.again
}

// Warn logs a warning about the thing that key names.
func (t *Throttle) Warn(ctx context.Context, log *slog.Logger, key, msg string, args ...any) {
	level, repeated := t.level(key)
	if repeated > 0 {
		args = append(args, "repeated", repeated)
	}
	log.Log(ctx, level, msg, args...) //nolint:sloglint // Constant at each caller.
}
