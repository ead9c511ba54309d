package detector

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// stallHelperRead replaces the readings of c's helper: a read that began took ago has just returned a new
// heartbeat, and the helper then stops. Later reads take readTook each.
func stallHelperRead(w *world, took, readTook time.Duration) (returned time.Duration) {
	returned = w.now
	w.editInput = func(in *Input) {
		for i := range in.Hosts[2].Heartbeats {
			if b := &in.Hosts[2].Heartbeats[i]; b.Writer == WriterHelper {
				b.Moving, b.Changed, b.ChangedAt, b.Took = haven.Yes, true, returned-took, took
				b.Undated, b.Late = true, time.Minute
				b.ReadAt, b.ReadTook = max(b.ChangedAt, w.now-readTook), readTook
			}
		}
	}
	return returned
}

// timeToProof runs the world until c is confirmed off, and returns the time since begun.
func timeToProof(t *testing.T, w *world, begun time.Duration) time.Duration {
	t.Helper()
	for !w.result("c").PowerOff {
		if w.step(); w.now-begun > 10*time.Second {
			t.Fatalf("no proof; missing: %q", w.result("c").Missing)
		}
	}
	checkReference(t, w.cfg, w.trace)
	return w.now - begun
}

// hungHost returns a world in which c has hung for a while, and its BMC does not answer.
func hungHost(t *testing.T) *world {
	t.Helper()
	w := testWorld(t, nil)
	w.host("c").hung, w.host("c").bmc = true, "dead"
	w.pass(6 * time.Second)
	return w
}

// reportOff makes c's BMC give a full series of "off" readings, of which the first begins at the given time.
// The probes that follow fail at once.
func reportOff(w *world, at time.Duration) {
	c := w.host("c")
	c.powers = nil
	for n := range 2 {
		began := at + time.Duration(n)*w.cfg.OffGap
		c.powers = append(c.powers, PowerReading{
			Device: "bmc", Session: uint64(1000 + n), State: haven.PowerOff, GUID: haven.Yes, Started: began, Finished: began,
		})
	}
	others := w.editInput
	w.editInput = func(in *Input) {
		others(in)
		h := &in.Hosts[2]
		h.Probes = []Probe{{Observer: "b", Kind: haven.EvidenceProbeAgent, Result: haven.No, Started: w.now, Finished: w.now}}
	}
}

// P2: a heartbeat that a stalled read returns may be new. Only a read after the next one was due shows that
// the helper has stopped.
func TestProofWaitsForAReadAfterAStalledOne(t *testing.T) {
	w := hungHost(t)
	returned := stallHelperRead(w, 2*time.Second, 0)
	reportOff(w, returned+tick)
	if took := timeToProof(t, w, returned); took != 1300*time.Millisecond {
		t.Errorf("proved %s after the stalled read returned, want the first step after 1.25 intervals", took)
	}
}

// P2: the host may have written that heartbeat after its BMC reported off.
func TestOffDuringAStalledReadProvesNothing(t *testing.T) {
	w := hungHost(t)
	returned := stallHelperRead(w, 2*time.Second, 0)
	reportOff(w, returned-time.Second)
	w.pass(3 * time.Second)
	if j := w.result("c"); j.PowerOff || j.Distrust {
		t.Errorf("proved: %t; BMC distrusted: %t; want neither", j.PowerOff, j.Distrust)
	}
	checkReference(t, w.cfg, w.trace)
}

func TestEvenlySlowReadsDoNotDelayAProof(t *testing.T) {
	const each = 700 * time.Millisecond
	w := hungHost(t)
	began := stallHelperRead(w, each, each) - each
	reportOff(w, began+tick)
	if took := timeToProof(t, w, began); took != 1200*time.Millisecond+each {
		t.Errorf("proved after %s, want the end of the first read that begins after 1.125 intervals", took)
	}
}

// Without a usable store no later read can come. A BMC with the host's GUID must report off after the next
// heartbeat was due.
func TestHostIsProvableWithoutStoresAfterAStalledRead(t *testing.T) {
	for offAfter, want := range map[time.Duration]bool{200 * time.Millisecond: false, 1300 * time.Millisecond: true} {
		w := hungHost(t)
		w.stores[0].hung[""] = true
		returned := stallHelperRead(w, 2*time.Second, 0)
		reportOff(w, returned+offAfter)
		w.pass(3 * time.Second)
		if j := w.result("c"); j.PowerOff != want {
			t.Errorf("off %s after the read returned: proved is %t, want %t (%q)", offAfter, j.PowerOff, want, j.Missing)
		}
		checkReference(t, w.cfg, w.trace)
	}
}

// P1: a read that began before a proof and ended long after it may show that the host outlived the proof.
func TestRestartsWaitForAHeartbeatFromAStalledRead(t *testing.T) {
	w := hungHost(t)
	w.host("c").proved = true
	w.pass(3 * time.Second)
	stallHelperRead(w, 3500*time.Millisecond, 0)
	w.step()
	if j := w.result("c"); !j.MayOutlive || j.Verdict != haven.VerdictDead {
		t.Errorf("%s, restarts wait: %t; want dead, and that they wait", j.Verdict, j.MayOutlive)
	}
	checkReference(t, w.cfg, w.trace)
}

// The proof by a crash dump compares the ages in the evidence with that of its message.
func TestEvidenceDatesAHeartbeatFromTheEndOfAStalledRead(t *testing.T) {
	w := hungHost(t)
	stallHelperRead(w, 2*time.Second, 0)
	w.step()
	youngest := time.Hour
	for _, e := range w.result("c").Evidence {
		if e.Kind == haven.EvidenceHelperHeartbeat {
			youngest = min(youngest, e.Age)
		}
	}
	if youngest != tick {
		t.Errorf("the helper's heartbeat is %s old, want %s", youngest, tick)
	}
}
