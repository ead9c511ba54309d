package obs

import (
	"log/slog"
	"sync"
	"time"
)

const (
	// quietWindow is how long repetitions of a message stay demoted after it
	// was logged at its own level.
	quietWindow = time.Minute
	// quietKeys bounds the number of different messages that are remembered.
	// Text from the network can be part of a key, so there must be a bound.
	quietKeys = 256
	// losslessKeys is the same bound for a program's own messages.
	losslessKeys = 1024
)

// repeatFilter demotes repeated messages to the debug level. It is safe for concurrent use.
type repeatFilter struct {
	keys int
	// passOverflow logs new keys when the table is full. Otherwise they count as repetitions of each other.
	passOverflow bool

	mu   sync.Mutex
	seen map[string]*repeat
}

type repeat struct {
	since time.Time // when it was last logged at its own level
	count int       // repetitions demoted since then
}

func newRepeatFilter() *repeatFilter {
	return &repeatFilter{keys: quietKeys, seen: make(map[string]*repeat)}
}

// newLosslessFilter returns a filter that never demotes the first occurrence of a message.
func newLosslessFilter() *repeatFilter {
	return &repeatFilter{keys: losslessKeys, passOverflow: true, seen: make(map[string]*repeat)}
}

// admit returns the level for a message with the given key, and how many
// repetitions were demoted since it was last shown at its own level.
func (q *repeatFilter) admit(now time.Time, level slog.Level, key string) (slog.Level, int) {
	if level <= slog.LevelDebug {
		return level, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.seen[key]
	if r == nil && len(q.seen) >= q.keys {
		q.forget(now)
		if len(q.seen) >= q.keys {
			if q.passOverflow {
				return level, 0
			}
			// All messages that do not fit into the table share one key.
			key = ""
			r = q.seen[key]
		}
	}
	if r == nil {
		q.seen[key] = &repeat{since: now}
		return level, 0
	}
	if now.Sub(r.since) < quietWindow {
		r.count++
		return slog.LevelDebug, 0
	}
	n := r.count
	r.since, r.count = now, 0
	return level, n
}

// forget drops the keys whose window is over.
func (q *repeatFilter) forget(now time.Time) {
	for k, r := range q.seen {
		if now.Sub(r.since) >= quietWindow {
			delete(q.seen, k)
		}
	}
}
