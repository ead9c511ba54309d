package detector

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// Recordings of earlier versions lack ProveInGrace, and must replay to the same verdicts.
func TestProofDuringGrace(t *testing.T) {
	for _, prove := range []bool{true, false} {
		w := testWorld(t, func(w *world) { w.cfg.StartupGrace, w.cfg.ProveInGrace = time.Hour, prove })
		w.host("c").power = false
		w.pass(3 * time.Second)
		if j := w.judgement("c"); j.Proved() != prove || (j.Hold.Reason == haven.HoldGrace) == prove {
			t.Errorf("ProveInGrace %t: %s, held by %q", prove, j.Verdict, j.Hold.Reason)
		}
		checkReference(t, w.cfg, w.trace)
	}
}

// A BMC that reports off for a host whose kernel answers is wrong, also after a shutdown (P2).
func TestOverdueHostThatAnswersIsNotOff(t *testing.T) {
	w := testWorld(t, nil)
	w.host("c").power = false
	w.tamper = func(in *Input) {
		h := &in.Hosts[2]
		h.ShutdownOverdue = true
		h.Probes = append(h.Probes, Probe{Observer: "b", Kind: haven.EvidenceProbeTCP, Result: haven.Yes, Started: w.now, Finished: w.now})
	}
	for range 150 {
		w.step()
		if j := w.judgement("c"); j.PowerOff {
			t.Fatalf("at %v: %s: %s", w.now, j.Verdict, j.Why)
		}
	}
}
