package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// AwaitsLease reports whether a host has failed, and its storage lease can be expected to give the proof. The safety
// limits are not considered.
func AwaitsLease(s *ledger.State, input Input, cfg Config, h *ledger.Host) bool {
	in, view := s.Incidents[h.Incident], input.Hosts[h.ID]
	if !needsProof(in) || view.Boot != h.Boot || !hasFailed(s, in, view) {
		return false
	}
	sc := newStepContext(cfg)
	sc.in, sc.now = input, input.Now
	return sc.leaseSuffices(s, h, in, view)
}

// HoldAfterProof returns the hold to show for a host, given the detector's. The detector takes any activity after
// a proof for a contradiction, but a storage lease has never proved that its host is off.
func HoldAfterProof(h *ledger.Host, hold haven.Hold) haven.Hold {
	if hold.Reason != haven.HoldContradiction || !h.HasProof() || h.Proof.Kind != haven.ProofLease {
		return hold
	}
	return haven.Hold{Reason: haven.HoldLeaseRevoked, Since: hold.Since, Detail: fmt.Sprintf("%s is back with a revoked storage lease, and resets itself", h.ID)}
}

// overdueResetIntervention returns the intervention for a VM that waits for a host to reset itself, and whether that
// host has had its time.
func overdueResetIntervention(host haven.HostID, waited time.Duration) (Intervention, bool) {
	return Intervention{
		Host: host, Why: fmt.Sprintf("%s has not reset itself, although its storage lease is revoked.", host), Advice: holds.ResetByHand().For(host, ""),
	}, waited >= haven.MaxSelfResetDuration
}
