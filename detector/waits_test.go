package detector

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// Recordings of earlier versions lack ProveInGrace, and must replay to the same verdicts.
func TestProofDuringGraceNeedsProveInGrace(t *testing.T) {
	for _, prove := range []bool{true, false} {
		w := testWorld(t, func(w *world) { w.cfg.StartupGrace, w.cfg.ProveInGrace = time.Hour, prove })
		w.host("c").power = false
		w.pass(3 * time.Second)
		if j := w.result("c"); j.Proved() != prove || (j.Hold.Reason == haven.HoldGrace) == prove {
			t.Errorf("ProveInGrace %t: %s, held by %q", prove, j.Verdict, j.Hold.Reason)
		}
		checkReference(t, w.cfg, w.trace)
	}
}

// A BMC that reports off for a host whose kernel answers is wrong, also after a shutdown (P2).
func TestOverdueHostThatAnswersIsNotOff(t *testing.T) {
	w := testWorld(t, nil)
	w.host("c").power = false
	w.editInput = func(in *Input) {
		h := &in.Hosts[2]
		h.ShutdownOverdue = true
		h.Probes = append(h.Probes, Probe{Observer: "b", Kind: haven.EvidenceProbeTCP, Result: haven.Yes, Started: w.now, Finished: w.now})
	}
	for range 150 {
		w.step()
		if j := w.result("c"); j.PowerOff {
			t.Fatalf("at %v: %s: %s", w.now, j.Verdict, j.Why)
		}
	}
}

// The BMC of a host that has had a fault for long is seldom read. That must not delay the proof that it is off.
func TestLongFaultDoesNotDelayTheProofOfAPowerCut(t *testing.T) {
	for name, fault := range map[string]func(*worldHost){
		"agent down": func(h *worldHost) { h.agent = false },
		"agent stopped": func(h *worldHost) {
			h.left, h.gossip = haven.LeaveStopped, Gossip{State: GossipLeft, Left: haven.LeaveStopped}
		},
		"agent and helper down":      func(h *worldHost) { h.agent, h.helper = false, false },
		"partitioned":                func(h *worldHost) { h.group = 7 },
		"partitioned without helper": func(h *worldHost) { h.group, h.helper = 7, false },
		"only its disks change":      func(h *worldHost) { h.group, h.agent, h.helper = 7, false, false },
	} {
		for _, prompt := range []bool{true, false} { // Recordings of earlier versions lack ReadAfterSilence.
			w := testWorld(t, func(w *world) { w.cfg.ReadAfterSilence = prompt })
			w.noTrace = true
			fault(w.host("c"))
			w.pass(6 * time.Minute)
			for reads := w.reads; w.reads == reads; {
				w.step()
			}
			w.pass(time.Second)
			w.host("c").power = false
			w.pass(w.cfg.StaleAfter + 2*time.Second)
			if j := w.result("c"); j.Proved() != prompt {
				t.Errorf("%s, ReadAfterSilence %t: %s: %s", name, prompt, j.Verdict, j.Why)
			}
		}
	}
}
