package agent

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/operator"
)

// TestSignOfLife guards P1 and P7: what lives now stands against an operator's word. What is old, lags
// or says nothing of life does not, or the word about a host that hangs would need force.
func TestSignOfLife(t *testing.T) {
	const fresh = 4 * time.Second
	for kind, lively := range map[haven.EvidenceKind]bool{
		haven.EvidenceProbeAgent: true, haven.EvidenceProbeHelper: true, haven.EvidenceProbeTCP: true,
		haven.EvidenceAgentBeat: true, haven.EvidenceHelperBeat: true, haven.EvidenceDisk: true,
		haven.EvidenceReport: false, haven.EvidenceGossip: false, haven.EvidencePower: false,
		haven.EvidenceLeft: false, haven.EvidenceIsolated: false, haven.EvidenceObserver: false,
	} {
		others := []haven.Evidence{{Kind: kind, Value: haven.No}, {Kind: kind}, {Kind: kind, Value: haven.Yes, Age: fresh + 1}}
		if e, lives := operator.SignOfLife(others, fresh); lives {
			t.Errorf("%s is a sign of life", e)
		}
		if _, lives := operator.SignOfLife(append(others, haven.Evidence{Kind: kind, Value: haven.Yes, Age: fresh}), fresh); lives != lively {
			t.Errorf("a fresh yes of %s is a sign of life: %t", kind, lives)
		}
	}
}
