package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
)

// ProveOff records that a host is off after it announced its shutdown. This is not a failure: its VMs
// wait for its next boot. Starts of other VMs no longer need its confirmation.
type ProveOff struct {
	Proof haven.Proof `json:"proof"`
	// Unregistered is set if the proof is for a boot that never registered, on a host whose registered
	// boot has ended. An operator's confirmation is enough in that case.
	Unregistered bool `json:"unregistered,omitempty" level:"2"`
}

func (ProveOff) kind() string { return "prove-off" }

// ConfirmedOff reports whether the host's registered boot is confirmed off, after a failure or a clean shutdown.
func (h *Host) ConfirmedOff() bool {
	return h.HasProof() || (h.ShutdownProof != nil && h.ShutdownProof.Boot == h.Boot)
}

func (c ProveOff) apply(s *State, _ Position) error {
	p := c.Proof
	h := s.Hosts[p.Host]
	switch {
	case h == nil:
		return notRegistered(p.Host)
	case c.Unregistered && s.Level >= offBootsLevel:
		return h.endUnregistered(p)
	case h.Boot != p.Boot:
		return reject("host %s is registered with boot %s, not %s", p.Host, h.Boot, p.Boot)
	case p.Kind != haven.ProofPowerOff || p.By == "":
		return reject("that host %s is off is proved by %q in the name of %q", p.Host, p.Kind, p.By)
	case h.ConfirmedOff():
		return nil
	}
	p.Evidence = p.Evidence[:min(len(p.Evidence), MaxEvidence)]
	h.ShutdownProof = &p
	return nil
}

// Unregistered reports whether boot is neither the host's registered boot nor one of its past boots.
func (h *Host) Unregistered(boot haven.BootID) bool {
	return boot != "" && boot != h.Boot && !slices.Contains(h.PastBoots, boot)
}

func (h *Host) endUnregistered(p haven.Proof) error {
	switch {
	case !h.ConfirmedOff() || !h.Unregistered(p.Boot):
		return reject("host %s has registered, with boot %s", p.Host, h.Boot)
	case (p.Kind != haven.ProofPowerOff && p.Kind != haven.ProofOperator) || p.By == "":
		return reject("that host %s is off is proved by %q in the name of %q", p.Host, p.Kind, p.By)
	case !slices.Contains(h.OffBoots, p.Boot):
		h.OffBoots = keepLast(append(h.OffBoots, p.Boot), MaxPastBoots)
	}
	return nil
}
