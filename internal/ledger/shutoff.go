package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
)

// ProveOff records that a host which had said that it shuts down is off. That is no
// trouble: its VMs stay with it, and wait for its next boot. But nobody has to wait for
// its confirmation about the VMs of others.
type ProveOff struct {
	Proof haven.Proof `json:"proof"`
	// Unregistered says that it is about a boot that never registered, of a host whose
	// registered one is over. An operator's confirmation will do for that.
	Unregistered bool `json:"unregistered,omitempty" level:"2"`
}

// OffBootsLevel is the level from which on the ledger keeps [Host.OffBoots].
const OffBootsLevel = 2

func (ProveOff) kind() string { return "prove-off" }

// Over says whether nothing of the boot that the ledger knows can run a VM any more: it
// is confirmed off, or it shut down and is confirmed off.
func (h *Host) Over() bool { return h.ProvedDead() || h.Off != nil && h.Off.Boot == h.Boot }

func (c ProveOff) apply(s *State, _ Position) error {
	p := c.Proof
	h := s.Hosts[p.Host]
	switch {
	case h == nil:
		return notRegistered(p.Host)
	case c.Unregistered && s.Level >= OffBootsLevel:
		return h.endUnregistered(p)
	case h.Boot != p.Boot:
		return reject("host %s is registered with boot %s, not %s", p.Host, h.Boot, p.Boot)
	case p.Kind != haven.ProofPowerOff || p.By == "":
		return reject("that host %s is off is proved by %q in the name of %q", p.Host, p.Kind, p.By)
	case h.Over():
		return nil
	}
	p.Evidence = p.Evidence[:min(len(p.Evidence), MaxEvidence)]
	h.Off = &p
	return nil
}

// Unregistered says whether a boot is none that the ledger knows to have registered.
func (h *Host) Unregistered(boot haven.BootID) bool {
	return boot != "" && boot != h.Boot && !slices.Contains(h.PastBoots, boot)
}

func (h *Host) endUnregistered(p haven.Proof) error {
	switch {
	case !h.Over() || !h.Unregistered(p.Boot):
		return reject("host %s has registered, with boot %s", p.Host, h.Boot)
	case p.Kind != haven.ProofPowerOff && p.Kind != haven.ProofOperator || p.By == "":
		return reject("that host %s is off is proved by %q in the name of %q", p.Host, p.Kind, p.By)
	case !slices.Contains(h.OffBoots, p.Boot):
		h.OffBoots = keepLast(append(h.OffBoots, p.Boot), MaxPastBoots)
	}
	return nil
}
