package detect

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// TestReadHere guards P2: only the very record that the master has read is dated back. Any other
// one that a neighbour reads is a sign of life.
func TestReadHere(t *testing.T) {
	snaps := []storagebeat.Snapshot{{Store: "nfs", Hosts: []storagebeat.HostView{{Host: "a", Agent: storagebeat.View{
		Seen: true, Age: time.Second, Beat: storagebeat.Beat{Boot: "boot", State: "state", Incarnation: 2, Sequence: 7},
	}}}}}
	same := peer.HeartbeatView{Store: "nfs", Host: "a", Boot: "boot", State: "state", Incarnation: 2, Sequence: 7}
	if age, ok := localReadAge(snaps, &same); !ok || age != time.Second {
		t.Errorf("the same record: %s, %t", age, ok)
	}
	for name, change := range map[string]func(*peer.HeartbeatView){
		"the next":             func(b *peer.HeartbeatView) { b.Sequence++ },
		"of a new agent":       func(b *peer.HeartbeatView) { b.Incarnation++ },
		"of a new disk":        func(b *peer.HeartbeatView) { b.State = "other" },
		"of another boot":      func(b *peer.HeartbeatView) { b.Boot = "other" },
		"of the helper":        func(b *peer.HeartbeatView) { b.Helper = true },
		"of another host":      func(b *peer.HeartbeatView) { b.Host = "b" },
		"on another store":     func(b *peer.HeartbeatView) { b.Store = "san" },
		"told by an old agent": func(b *peer.HeartbeatView) { b.State, b.Incarnation, b.Sequence = "", 0, 0 },
	} {
		other := same
		change(&other)
		if _, ok := localReadAge(snaps, &other); ok {
			t.Errorf("%s is taken for the same", name)
		}
	}
}
