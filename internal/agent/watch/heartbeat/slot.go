package heartbeat

// slotted is a store with one numbered slot per host. The ledger assigns the slots.
type slotted interface {
	// SetSlot sets this host's slot. It does not block.
	SetSlot(slot uint16)
}

// UseSlot passes this host's slot to all stores. A store that the host has written to before finds the
// slot by itself, so that after a cold start there are heartbeats before there is a master.
func (hb *Stores) UseSlot(slot uint16) {
	if slot == 0 {
		return // a witness, or a master that does not assign slots
	}
	for _, s := range hb.set.Stores() {
		if d, ok := s.Device.(slotted); ok {
			d.SetSlot(slot)
		}
	}
}
