package detect

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// P5: only a store that works shows that a host's heartbeats stopped.
func TestHeartbeatsCountAsStoppedOnlyOnAWorkingStore(t *testing.T) {
	const stale = 4 * time.Second
	cfg := config.Default(config.ProfileNormal)
	cfg.Heartbeat.StaleAfter = stale
	works := storagebeat.Health{Readable: haven.Yes, OwnReadBack: haven.Yes, WatchedFor: time.Hour}
	justFound := storagebeat.Health{Readable: haven.Yes, OwnReadBack: haven.Yes, WatchedFor: time.Second}
	store := func(health storagebeat.Health, agent storagebeat.View) storagebeat.Snapshot {
		agent.Seen = true
		return storagebeat.Snapshot{Health: health, Hosts: []storagebeat.HostView{{Host: "d", Agent: agent, Helper: storagebeat.View{Missing: true}}}}
	}
	stopped := storagebeat.View{Whole: true, Lively: true, Moving: haven.No, Age: stale}
	unreadable := store(storagebeat.Health{Readable: haven.No}, storagebeat.View{Age: time.Hour})
	type stores = []storagebeat.Snapshot
	for name, tc := range map[string]struct {
		stores stores
		want   bool
	}{
		"stopped":                     {stores{store(works, stopped)}, true},
		"never seen to move":          {stores{store(works, storagebeat.View{Whole: true, Lively: true, Still: true})}, true},
		"only just read":              {stores{store(works, storagebeat.View{Whole: true, Lively: true})}, false},
		"no other writer":             {stores{store(works, storagebeat.View{Whole: true, Age: stale})}, false},
		"no other writer for long":    {stores{store(works, storagebeat.View{Whole: true, Age: 3 * stale})}, true},
		"no record":                   {stores{store(works, storagebeat.View{Missing: true})}, true},
		"no record on a new store":    {stores{store(justFound, storagebeat.View{Missing: true})}, false},
		"torn":                        {stores{store(works, storagebeat.View{Age: time.Hour})}, false},
		"own heartbeat not read back": {stores{store(storagebeat.Health{Readable: haven.Yes, WatchedFor: time.Hour}, stopped)}, false},
		"unreadable":                  {stores{unreadable}, false},
		"one of two unreadable":       {stores{unreadable, store(works, stopped)}, true},
		"moves on another store":      {stores{store(works, stopped), store(works, storagebeat.View{Whole: true, Moving: haven.Yes})}, false},
	} {
		if got := heartbeatsStopped(tc.stores, "d", cfg); got != tc.want {
			t.Errorf("%s: stopped is %t, want %t", name, got, tc.want)
		}
		if got := newHeartbeatLists(0).Update(time.Now(), tc.stores)["d"]; len(got) != len(tc.stores) {
			t.Errorf("%s: got %+v, want a heartbeat for each store", name, got)
		}
	}
	full := storagebeat.View{Heartbeat: storagebeat.Heartbeat{VMs: make([]haven.VMID, storagebeat.MaxVMs)}}
	if got := newHeartbeatLists(0).Update(time.Now(), stores{store(works, full)})["d"]; !got[0].Truncated {
		t.Error("a full, incomplete list is not marked as truncated")
	}
}
