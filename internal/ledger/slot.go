package ledger

import (
	"fmt"

	"github.com/haven-ha/haven"
)

// assignSlot assigns a hypervisor the number of its heartbeat slot on raw devices, starting at 1. A
// number is reused only after its host has left the settings, so two members never share one.
func (s *State) assignSlot(h *Host) {
	if h.Slot != 0 || h.Role == haven.RoleWitness {
		return
	}
	if h.Slot = s.reuseSlot(h.ID); h.Slot == 0 {
		s.LastSlot++
		h.Slot = s.LastSlot
	}
}

// checkSlots returns an error if two hosts share a slot, or a slot in use could be assigned again.
func (s *State) checkSlots() error {
	owner := map[uint16]haven.HostID{}
	for id, h := range s.Hosts {
		switch other, taken := owner[h.Slot]; {
		case h.Slot == 0:
		case taken:
			return fmt.Errorf("hosts %s and %s have slot %d", id, other, h.Slot)
		case h.Slot > s.LastSlot:
			return fmt.Errorf("host %s has slot %d, %d were given", id, h.Slot, s.LastSlot)
		default:
			owner[h.Slot] = id
		}
	}
	return nil
}
