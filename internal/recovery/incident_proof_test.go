package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// P2: a host that hangs in its shutdown is failed while its kernel answers, but its watchdog has not fired.
func TestOverdueHostThatAnswersHasNoWatchdogProof(t *testing.T) {
	for _, answer := range []haven.Tri{haven.Yes, haven.No} {
		view := HostView{Verdict: haven.VerdictFailed, ShutdownOverdue: true, Evidence: []haven.Evidence{{Kind: haven.EvidenceGossip, Observer: "b"}}}
		for _, by := range []haven.HostID{"b", "c"} {
			view.Evidence = append(view.Evidence,
				haven.Evidence{Kind: haven.EvidenceProbeAgent, Observer: by, Value: haven.No}, haven.Evidence{Kind: haven.EvidenceProbeTCP, Observer: by, Value: answer})
		}
		m := New(Config{})
		m.now, m.in.Hosts = time.Unix(1e9, 0), map[haven.HostID]HostView{"a": view}
		if silent := m.incidents.silentEverywhere(&ledger.Host{ID: "a"}); silent != (answer == haven.No) {
			t.Errorf("with the TCP answer %v, silent is %t", answer, silent)
		}
	}
}
