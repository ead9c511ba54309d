package consensus

import (
	"crypto/sha256"
	"slices"
	"sync"
	"time"
)

const (
	// AwaitEntryTimeout is how long after the start of a commit the agent still watches for its log entry to be applied.
	AwaitEntryTimeout = time.Hour
	// maxAwaited bounds the awaited entries. The oldest is dropped first.
	maxAwaited = 1024
)

// awaitedEntries holds the log entries that this agent has proposed and wants to see applied.
// They are recognised by their content, because a commit that fails returns no index.
type awaitedEntries struct {
	mu      sync.Mutex
	entries []*awaitedEntry
}

type awaitedEntry struct {
	sum     [sha256.Size]byte
	since   time.Time
	applied func(results []error)
}

func (a *awaitedEntries) add(data []byte, applied func(results []error)) *awaitedEntry {
	e := &awaitedEntry{sum: sha256.Sum256(data), since: time.Now(), applied: applied}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.entries = append(a.entries[max(0, len(a.entries)-maxAwaited+1):], e)
	return e
}

func (a *awaitedEntries) remove(e *awaitedEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.entries = slices.DeleteFunc(a.entries, func(other *awaitedEntry) bool { return other == e })
}

// take removes and returns the entries with the given content, oldest first. For nil, it takes all.
func (a *awaitedEntries) take(data []byte) (found []*awaitedEntry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.entries = slices.DeleteFunc(a.entries, func(e *awaitedEntry) bool { return time.Since(e.since) > AwaitEntryTimeout })
	if len(a.entries) == 0 {
		return nil
	}
	sum := sha256.Sum256(data)
	a.entries = slices.DeleteFunc(a.entries, func(e *awaitedEntry) bool {
		matches := data == nil || e.sum == sum
		if matches {
			found = append(found, e)
		}
		return matches
	})
	return found
}
