package ledger

import (
	"fmt"

	"github.com/haven-ha/haven"
)

// giveSlot numbers a host that may write heartbeats: 1 for the first that registered, and so on.
// Raw devices have a numbered place for each host. A number is given again only after its host has
// left the settings, so it never means two members.
func (s *State) giveSlot(h *Host) {
	if h.Slot != 0 || h.Role == haven.RoleWitness {
		return
	}
	if h.Slot = s.reuseSlot(h.ID); h.Slot == 0 {
		s.LastSlot++
		h.Slot = s.LastSlot
	}
}

// checkSlots refuses a state in which one number means two hosts, or will.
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
