package detect

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

func TestNeighboursReadingsDoNotMakeAVerdictFlap(t *testing.T) {
	const (
		healthy, lost = haven.VerdictHealthy, haven.VerdictStorageLost
		yes, no       = haven.Yes, haven.No
	)
	for name, tt := range map[string]struct {
		verdict   haven.Verdict
		suspected bool
		// Whether the master and the neighbour see the heartbeat advance, and whether the host reads it back.
		master, neighbour, ownBack haven.Tri
		watched, counts            bool
	}{
		"all is well":                            {verdict: healthy, master: yes, neighbour: yes, ownBack: yes},
		"the master cannot read":                 {verdict: healthy, neighbour: yes, ownBack: yes},
		"healthy only thanks to the neighbour":   {verdict: healthy, master: no, neighbour: yes, ownBack: yes, watched: true, counts: true},
		"the host has just lost its stores":      {verdict: lost, neighbour: yes, ownBack: no, watched: true},
		"the neighbour confirms the loss":        {verdict: lost, neighbour: no, ownBack: no, watched: true, counts: true},
		"the host has its stores back":           {verdict: lost, neighbour: yes, ownBack: yes, watched: true, counts: true},
		"the host's report may be outdated":      {verdict: lost, suspected: true, neighbour: yes, ownBack: no, watched: true, counts: true},
		"the host has stopped, and still writes": {verdict: haven.VerdictStopped, neighbour: yes, ownBack: no, watched: true, counts: true},
	} {
		in := detector.Input{
			Self:      detector.Self{Host: "a"},
			Observers: []detector.Observer{{Host: "c", Stores: []detector.StoreView{{Store: "nfs", OwnBack: tt.ownBack}}}},
			Hosts:     []detector.Host{{ID: "c", Heartbeats: []detector.Heartbeat{{Reader: "a", Moving: tt.master}}}},
		}
		out := detector.Output{Hosts: []detector.HostResult{{Host: "c", Verdict: tt.verdict, Suspected: tt.suspected}}}
		reading := detector.Heartbeat{Reader: "b", Moving: tt.neighbour}
		if counts := readingCounts(&in, &in.Hosts[0], &out.Hosts[0], &reading); counts != tt.counts {
			t.Errorf("%s: the reading counts: %t, want %t", name, counts, tt.counts)
		}
		in.Hosts[0].Heartbeats = append(in.Hosts[0].Heartbeats, reading)
		if watched := len(hostsToWatch(&in, &out)) > 0; watched != tt.watched {
			t.Errorf("%s: watched: %t, want %t", name, watched, tt.watched)
		}
	}
}
