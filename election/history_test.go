package election

import (
	"runtime"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// slowStable does something in the middle of each write.
type slowStable struct {
	raft.StableStore
	meanwhile func()
}

func (s slowStable) Set(_, _ []byte) error { s.meanwhile(); return nil }

// TestHistoryOnHungDisk: while a history is written, nobody waits for that (P8), and nobody
// is admitted (P7).
func TestHistoryOnHungDisk(t *testing.T) {
	h := &history{hasLog: func() bool { return false }}
	h.stable = slowStable{meanwhile: func() {
		if !h.mu.TryLock() {
			t.Fatal("others wait for the disk")
		}
		h.mu.Unlock()
		if h.admit("new") == nil || h.admit("") == nil || h.get() != "" {
			t.Error("a history counts that may not be the one on the disk")
		}
	}}
	if err := h.admit("new"); err != nil || h.admit("new") != nil {
		t.Errorf("it was not taken over: %v", err)
	}
}

// TestHistoryWriterEnds: a write that does not come back, as by a panic or in a process that the
// simulator has killed, does not take the whole program down with a lock that is not held.
func TestHistoryWriterEnds(t *testing.T) {
	h := &history{hasLog: func() bool { return false }, stable: slowStable{meanwhile: runtime.Goexit}}
	var writer sync.WaitGroup
	writer.Go(func() { _ = h.admit("new") })
	writer.Wait()
	if h.get() != "" {
		t.Error("a history counts that was not written")
	}
}
