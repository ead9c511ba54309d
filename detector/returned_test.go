package detector

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// The readings of a host's heartbeat come and go with its verdict, because neighbours send them only on request.
func TestReturnedHostThatReportsLostStorageDoesNotFlap(t *testing.T) {
	w := testWorld(t, func(*world) {})
	w.host("c").group = 1
	w.pass(10 * time.Second)
	w.host("c").group = 0
	lost, recovered := false, false
	w.editInput = func(in *Input) {
		verdict := w.result("c").Verdict
		recovered = recovered || (lost && verdict == haven.VerdictHealthy)
		lost = lost || verdict == haven.VerdictStorageLost
		for i := range in.Observers {
			if o := &in.Observers[i]; o.Host == "c" {
				o.Stores[0].OwnBack = haven.No
			}
		}
		for i := range in.Hosts[2].Heartbeats {
			in.Hosts[2].Heartbeats[i].Moving, in.Hosts[2].Heartbeats[i].ChangedAt = haven.No, time.Second
			if verdict != haven.VerdictStorageLost {
				in.Hosts[2].Heartbeats[i].Moving = haven.Unknown
			}
		}
	}
	w.pass(10 * time.Second)
	if !lost || recovered {
		t.Errorf("it lost its storage: %t, and was healthy again: %t; want only the first", lost, recovered)
	}
}

// Each return counts as one dropout, although the host's store appears only after its agent has started.
func TestLateStoreAfterAReturnIsNoSecondDropout(t *testing.T) {
	w := testWorld(t, func(*world) {})
	storeIsLate, lost := false, 0
	w.editInput = func(in *Input) {
		for i := range in.Hosts[2].Heartbeats {
			if storeIsLate {
				in.Hosts[2].Heartbeats[i].Moving, in.Hosts[2].Heartbeats[i].ChangedAt = haven.No, time.Second
			}
		}
	}
	for range 2 {
		w.host("c").group = 1
		w.pass(10 * time.Second)
		w.host("c").group, storeIsLate = 0, true
		if w.pass(10 * time.Second); w.result("c").Verdict == haven.VerdictStorageLost {
			lost++
		}
		storeIsLate = false
		w.pass(10 * time.Second)
	}
	if j := w.result("c"); lost != 2 || j.Verdict != haven.VerdictHealthy || j.Flapping {
		t.Errorf("it lacked its storage %d times, and is now %s, flapping: %t", lost, j.Verdict, j.Flapping)
	}
}
