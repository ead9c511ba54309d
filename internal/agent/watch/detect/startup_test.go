package detect

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/ledger"
)

// P12: the grace ends early only when every host is known to be up. Gossip alone may be outdated.
func TestGraceEndsEarlyOnlyIfAllHostsAreUp(t *testing.T) {
	const began, recent = 30 * time.Second, time.Minute
	alive := detector.Gossip{State: detector.GossipAlive}
	writing := []detector.Heartbeat{{Moving: haven.Yes, ChangedAt: began}}
	for name, tt := range map[string]struct {
		host detector.Host
		want bool
	}{
		"a recent report":                 {detector.Host{Report: detector.Report{Heard: true, At: recent}}, true},
		"an old report":                   {detector.Host{Report: detector.Report{Heard: true, At: recent - time.Second}}, false},
		"gossip and heartbeats":           {detector.Host{Gossip: alive, Heartbeats: writing}, true},
		"gossip of a host without stores": {detector.Host{Gossip: alive, Storeless: true}, true},
		"gossip alone":                    {detector.Host{Gossip: alive, Heartbeats: []detector.Heartbeat{{Moving: haven.No, ChangedAt: began}}}, false},
		"gossip and an undated heartbeat": {detector.Host{Gossip: alive, Heartbeats: []detector.Heartbeat{{Moving: haven.Yes, ChangedAt: began, Undated: true}}}, false},
		"gossip and an earlier heartbeat": {detector.Host{Gossip: alive, Heartbeats: []detector.Heartbeat{{Moving: haven.Yes, ChangedAt: began - time.Second}}}, false},
		"heartbeats alone":                {detector.Host{Heartbeats: writing}, false},
	} {
		grace := startupGrace{seen: map[haven.HostID]bool{}}
		if got := grace.allBooted(&detector.Input{Hosts: []detector.Host{tt.host}}, ledger.New(""), began, recent); got != tt.want {
			t.Errorf("%s: allBooted() = %t, want %t", name, got, tt.want)
		}
	}
}

// P12: a host whose maintenance ends by itself is still given time to boot.
func TestOnlyAnOperatorsMaintenanceEndsTheGraceEarly(t *testing.T) {
	for work, want := range map[string]bool{"": true, "shutdown": false, "roll-1": false} {
		s := ledger.New("")
		s.Hosts["h1"] = &ledger.Host{ID: "h1", Boot: "b1", Maintenance: &ledger.Maintenance{PlannedWorkID: work}}
		in := detector.Input{Hosts: []detector.Host{{ID: "h1", Boot: "b1", Maintenance: true}}}
		in.Self.Master = true
		grace := startupGrace{seen: map[haven.HostID]bool{}}
		if got := grace.allBooted(&in, s, 0, 0); got != want {
			t.Errorf("planned work %q: allBooted() = %t, want %t", work, got, want)
		}
	}
}
