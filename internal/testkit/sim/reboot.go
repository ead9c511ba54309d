package sim

// BeginReboot is ShutDown for a reboot. The machine stays in its firmware until PowerOn.
func (h *Host) BeginReboot() {
	h.noteReboot()
	h.ShutDown()
}

// noteReboot tells the agent what havend learns from systemd.
func (h *Host) noteReboot() {
	if a := h.Agent(); a != nil {
		a.NoteReboot()
	}
}
