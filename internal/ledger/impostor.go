package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Impostor is a boot that used a host's name and was refused.
type Impostor struct {
	Boot haven.BootID `json:"boot"`
	// Concurrent is set if it ran at the same time as the registered boot. It is then another
	// machine, whatever identity it shows.
	Concurrent bool `json:"concurrent,omitempty"`
}

// RefuseBoot records an impostor. It changes nothing else about the host.
type RefuseBoot struct {
	Host     haven.HostID `json:"host"`
	Impostor Impostor     `json:"impostor"`
	Why      string       `json:"why"`
	At       time.Time    `json:"at"`
}

func (RefuseBoot) kind() string { return "refuse-boot" }
func (RefuseBoot) since() int   { return impostorLevel }

func (c RefuseBoot) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return notRegistered(c.Host)
	case !h.Unregistered(c.Impostor.Boot):
		return reject("host %s has registered, with boot %s", c.Host, h.Boot)
	case !h.HasImpostor(c.Impostor):
		h.forgetImpostor(c.Impostor.Boot)
		h.Impostors = keepLast(append(h.Impostors, c.Impostor), MaxPastBoots)
	}
	return nil
}

func (c RefuseBoot) events(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || h.HasImpostor(Impostor{Boot: c.Impostor.Boot}) {
		return nil
	}
	return singleEvent(Event{Kind: "host-impostor", At: c.At, Host: c.Host, Text: fmt.Sprintf("%s: another machine uses this name and was refused: %s", c.Host, c.Why)})
}

// HasImpostor reports whether i.Boot is recorded as an impostor. If i.Concurrent is set, it must be set in
// the record too.
func (h *Host) HasImpostor(i Impostor) bool {
	return slices.ContainsFunc(h.Impostors, func(o Impostor) bool { return o.Boot == i.Boot && (o.Concurrent || !i.Concurrent) })
}

func (h *Host) forgetImpostor(boot haven.BootID) {
	if h.Impostors = slices.DeleteFunc(h.Impostors, func(i Impostor) bool { return i.Boot == boot }); len(h.Impostors) == 0 {
		h.Impostors = nil
	}
}

// WouldEndLiveBoot reports whether registering boot would replace a boot of h that may still be running. h may be nil.
func (s *State) WouldEndLiveBoot(h *Host, boot haven.BootID) bool {
	return h != nil && h.Boot != "" && h.Unregistered(boot) && !h.ConfirmedOff() && !s.releasedAfterRestore(h)
}

// fromAnotherMachine reports whether a registration would end the boot of a different machine (P2).
// A witness runs no VMs and is never confirmed off, so any machine may replace it.
func (s *State) fromAnotherMachine(h *Host, c RegisterHost) bool {
	switch {
	case s.Level < impostorLevel || !s.WouldEndLiveBoot(h, c.Boot) || h.Role == haven.RoleWitness:
		return false
	case h.HasImpostor(Impostor{Boot: c.Boot, Concurrent: true}):
		return true
	case h.UUID != "" && c.UUID != "":
		return h.UUID != c.UUID
	}
	return h.State != c.State
}
