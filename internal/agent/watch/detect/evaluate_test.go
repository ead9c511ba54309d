package detect

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// P2: a neighbour's reading is backdated only if the master has read the very same record. Any other record is a
// sign of life.
func TestOnlyAnIdenticalRecordIsBackdated(t *testing.T) {
	snaps := []storagebeat.Snapshot{{Store: "nfs", Hosts: []storagebeat.HostView{{Host: "a", Agent: storagebeat.View{
		Seen: true, Age: time.Second, Heartbeat: storagebeat.Heartbeat{Boot: "boot", State: "state", Incarnation: 2, Sequence: 7},
	}}}}}
	same := peer.HeartbeatView{Store: "nfs", Host: "a", Boot: "boot", State: "state", Incarnation: 2, Sequence: 7}
	if v, ok := localView(snaps, &same); !ok || v.Age != time.Second {
		t.Errorf("the same record: %+v, %t", v, ok)
	}
	for name, change := range map[string]func(*peer.HeartbeatView){
		"the next":                 func(b *peer.HeartbeatView) { b.Sequence++ },
		"of a new agent":           func(b *peer.HeartbeatView) { b.Incarnation++ },
		"of a new disk":            func(b *peer.HeartbeatView) { b.State = "other" },
		"of another boot":          func(b *peer.HeartbeatView) { b.Boot = "other" },
		"of the helper":            func(b *peer.HeartbeatView) { b.Helper = true },
		"of another host":          func(b *peer.HeartbeatView) { b.Host = "b" },
		"on another store":         func(b *peer.HeartbeatView) { b.Store = "san" },
		"reported by an old agent": func(b *peer.HeartbeatView) { b.State, b.Incarnation, b.Sequence = "", 0, 0 },
	} {
		other := same
		change(&other)
		if _, ok := localView(snaps, &other); ok {
			t.Errorf("%s: the record counts as the same", name)
		}
	}
}

// P2: a record was written before the first read of it ended, which need not be the read that began first.
func TestRecordIsDatedByTheFirstReadToEnd(t *testing.T) {
	const ms = time.Millisecond
	for name, tt := range map[string]struct{ began, took, wantBegan, wantEnded time.Duration }{
		"this agent read it first":   {4000 * ms, 5 * ms, 4000 * ms, 4005 * ms},
		"this agent read it later":   {6000 * ms, 5 * ms, 5000 * ms, 5010 * ms},
		"this agent's read was slow": {4000 * ms, 1500 * ms, 4000 * ms, 5010 * ms},
	} {
		b := detector.Heartbeat{ChangedAt: 5000 * ms, Took: 10 * ms}
		dateByEarlierRead(&b, tt.began, tt.took)
		if b.ChangedAt != tt.wantBegan || b.ChangedAt+b.Took != tt.wantEnded {
			t.Errorf("%s: read from %s for %s, want from %s until %s", name, b.ChangedAt, b.Took, tt.wantBegan, tt.wantEnded)
		}
	}
}
