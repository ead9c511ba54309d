package election

import (
	"runtime"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// slowStable runs a hook during each write.
type slowStable struct {
	raft.StableStore
	meanwhile func()
}

func (s slowStable) Set(_, _ []byte) error { s.meanwhile(); return nil }

// While a history is being saved, other connections neither wait for the disk (P8) nor are
// admitted (P7).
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

// If the goroutine exits during the write, by a panic or a simulated crash, the program must
// not die from unlocking a mutex that is not held.
func TestHistorySurvivesWriterExit(t *testing.T) {
	h := &history{hasLog: func() bool { return false }, stable: slowStable{meanwhile: runtime.Goexit}}
	var writer sync.WaitGroup
	writer.Go(func() { _ = h.admit("new") })
	writer.Wait()
	if h.get() != "" {
		t.Error("a history counts that was not written")
	}
}
