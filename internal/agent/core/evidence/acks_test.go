package evidence

import (
	"testing"
	"time"
)

// The next master needs this time to date the outages of the old master's VMs. The last heartbeat may be much
// older than the failure.
func TestMastersAnswerIsASignOfLife(t *testing.T) {
	store, at := NewStore(), time.Unix(1e9, 0)
	store.AddAck(Ack{From: "a", Boot: "1", At: at})
	if end, _ := store.LastAlive.BootEndPeriod("a", "1"); !end.LastSeen.Equal(at) {
		t.Errorf("the master was last seen at %s, want %s", end.LastSeen, at)
	}
}
