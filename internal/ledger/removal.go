package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Removal is an operator's request to remove a host that is alive. The master carries it out once
// the host has no VMs, and [RemoveHost] ends it.
type Removal struct {
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
	// ForgetStoppedVMs allows it to forget the VMs that are shut off on the host.
	ForgetStoppedVMs bool `json:"stopped,omitempty"`
	// WasInMaintenance says that the host's maintenance began before the removal.
	WasInMaintenance bool `json:"was_in_maintenance,omitempty"`
}

// SetRemoval begins, changes or cancels the removal of a host. The host is in maintenance
// meanwhile, so that it gets no VMs.
type SetRemoval struct {
	Host haven.HostID `json:"host"`
	On   bool         `json:"on,omitempty"`
	// Drain has the host's VMs migrated to other hosts.
	Drain            bool      `json:"drain,omitempty"`
	ForgetStoppedVMs bool      `json:"stopped,omitempty"`
	By               string    `json:"by"`
	Reason           string    `json:"reason,omitempty"`
	At               time.Time `json:"at"`
}

func (SetRemoval) kind() string { return "set-removal" }
func (SetRemoval) since() int   { return removalLevel }

func (c SetRemoval) apply(s *State, at Position) error {
	h := s.Hosts[c.Host]
	maintenance := SetMaintenance{Host: c.Host, On: c.On, By: c.By, Reason: c.Reason, At: c.At}
	switch other := s.HostBeingRemoved(); {
	case h == nil:
		return notRegistered(c.Host)
	case c.By == "":
		return reject("no operator is named")
	case s.checkMaintenanceFree(h) != nil:
		return s.checkMaintenanceFree(h)
	case !c.On:
		was := h.Removal
		if h.Removal = nil; was == nil || was.WasInMaintenance {
			return nil
		}
		return maintenance.apply(s, at)
	case other != nil && other != h:
		return reject("host %s is being removed: wait for that, or run 'haven host remove %[1]s --cancel'", other.ID)
	}
	next := Removal{By: c.By, Reason: c.Reason, At: c.At, WasInMaintenance: h.Maintenance != nil}
	if h.Removal != nil {
		next = *h.Removal
	}
	next.ForgetStoppedVMs = next.ForgetStoppedVMs || c.ForgetStoppedVMs
	h.Removal = &next
	if c.Drain {
		maintenance.VMs = MaintenanceMigrate
	} else if h.Maintenance != nil {
		return nil
	}
	return maintenance.apply(s, at)
}

func (c SetRemoval) events(s *State) []Event {
	switch h := s.Hosts[c.Host]; {
	case h == nil || c.On == (h.Removal != nil):
		return nil
	case c.On:
		return operatorEvent(c.At, c.Host, "", c.Reason, "%s began to remove %s", c.By, c.Host)
	}
	return operatorEvent(c.At, c.Host, "", c.Reason, "%s cancelled the removal of %s", c.By, c.Host)
}

// HostBeingRemoved returns the host that is being removed, or nil.
func (s *State) HostBeingRemoved() (first *Host) {
	for _, h := range s.Hosts {
		if h.Removal != nil && (first == nil || h.ID < first.ID) { // A restore can bring a second one.
			first = h
		}
	}
	return first
}

// CheckEmpty returns an error while a host has VMs that its removal would lose. With stopped, those
// that their users shut off do not count.
func (s *State) CheckEmpty(h *Host, stopped bool) error {
	if h.Incident != "" {
		return rejectReworded(oldIncidentOpen, "incident %s is still open; wait until the VMs of %s have restarted", h.Incident, h.ID)
	}
	left, err := s.stoppedVMsLeftOn(h.ID)
	left = append(left, s.RecordedAtRisk(h)...)
	if err == nil && len(left) > 0 && !stopped {
		return rejectReworded(oldStoppedVMs, "these stopped VMs on %s would be lost with their definitions: %s", h.ID, s.namesOf(left))
	}
	return err
}

// Drained reports whether a host is being removed and has no VMs left. It then gives up its vote and
// disarms its watchdog. The host may be nil.
func (s *State) Drained(h *Host) bool {
	return h != nil && h.Removal != nil && !h.HasCutOrStaleCopies() && s.CheckEmpty(h, h.Removal.ForgetStoppedVMs) == nil
}

// FreeSlot is the heartbeat slot of a removed host, which another host may reuse.
type FreeSlot struct {
	Host haven.HostID `json:"host"`
	Slot uint16       `json:"slot"`
}

// reuseSlot takes a heartbeat slot from FreeSlots, or returns 0. A returning host gets its previous slot,
// because a store keeps using the slot that has the host's old records.
func (s *State) reuseSlot(host haven.HostID) uint16 {
	if len(s.FreeSlots) == 0 {
		return 0
	}
	held := map[uint16]bool{}
	for _, h := range s.Hosts { // A restore can bring a removed host back.
		held[h.Slot] = true
	}
	free := slices.DeleteFunc(slices.Clone(s.FreeSlots), func(f FreeSlot) bool { return held[f.Slot] })
	if len(free) == 0 {
		return 0
	}
	i := max(0, slices.IndexFunc(free, func(f FreeSlot) bool { return f.Host == host }))
	slot := free[i].Slot
	if s.FreeSlots = slices.Delete(free, i, i+1); len(s.FreeSlots) == 0 {
		s.FreeSlots = nil
	}
	return slot
}
